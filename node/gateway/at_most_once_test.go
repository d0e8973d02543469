package gateway

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// briefLifetime is the lifetime of the tokens in these tests. A token must expire before the gateway starts sending keep-alives
// for a slow call, because that fixes the HTTP status at 200. The tests could then not detect a wrong status, such as 401, that
// makes clients repeat the call.
const briefLifetime = 3 * time.Second

// callStage is the point at which a test pauses a call to inject a fault, such as the expiry of the token.
type callStage string

const (
	beforeSending  callStage = "before sending"
	whileRunning   callStage = "while the tool runs"
	duringResponse callStage = "during the response"
)

// verdict classifies what a client finally learns about its call: it succeeded, it was refused, or it failed but may have run.
type verdict string

const (
	succeeded verdict = "a result"
	warned    verdict = "a warning that the call may have run"
	refused   verdict = "a failure without a warning"
)

// disturbance is a fault that a test injects during a call, such as a revocation, together with the call's expected outcomes.
type disturbance struct {
	name   string
	happen func(*refund)
	// The field before is the call's expected outcome if the fault occurs before the call is sent upstream. The field after
	// applies if it occurs later.
	before, after verdict
	// endsForward is true if the fault can make a node abandon a call that it has forwarded to another node. The first node then cannot know
	// that the call was never sent upstream, so it may warn that the call may have run.
	endsForward bool
}

func (d disturbance) verdicts(stage callStage, isForwarded bool) []verdict {
	switch {
	case stage != beforeSending:
		return []verdict{d.after}
	case isForwarded && d.endsForward:
		return []verdict{d.before, d.after}
	}
	return []verdict{d.before}
}

func disturbances(isForwarded bool) []disturbance {
	all := []disturbance{
		{"expiry", (*refund).expire, succeeded, succeeded, false},
		{"revocation", (*refund).revokeToken, succeeded, warned, true},
		{"revocation after expiry", func(r *refund) { r.expire(); r.revokeToken() }, succeeded, warned, true},
		{"staleness", func(r *refund) { r.stale.Store(true); time.Sleep(time.Second) }, refused, warned, false},
		{"shutdown", func(r *refund) { r.monitor.Stop() }, refused, warned, true},
		{"overload", (*refund).exhaustMemory, warned, warned, false},
		{"lost upstream session", (*refund).loseSession, succeeded, warned, false},
	}
	if isForwarded {
		all = append(all, disturbance{"failed forward", func(r *refund) { r.cutLink() }, warned, warned, true})
	}
	return all
}

func TestACallRunsAtMostOnce(t *testing.T) {
	t.Parallel()
	disturbCalls(t, func(kind string) bool { return kind == "signed-in" })
}

func TestACallRunsAtMostOnceForCallersWhoAreNotSignedIn_Long(t *testing.T) {
	t.Parallel()
	disturbCalls(t, func(kind string) bool { return kind != "signed-in" })
}

func disturbCalls(t *testing.T, usesToken func(kind string) bool) {
	for name, kind := range tokenKinds() {
		if !usesToken(name) {
			continue
		}
		for place, isForwarded := range map[string]bool{"local": false, "forwarded": true} {
			t.Run(name+" token, "+place, func(t *testing.T) {
				eachRoute(t, func(t *testing.T, s *server, c caller, params func(tool, arguments string) string) {
					desk := newRefundDesk(s, c, kind, params("t", "{}"), isForwarded)
					for _, d := range disturbances(isForwarded) {
						for _, stage := range []callStage{beforeSending, whileRunning, duringResponse} {
							reply, runs := desk.try(stage, d.happen)
							got, want := verdictOf(reply), d.verdicts(stage, isForwarded)
							if !slices.Contains(want, got) || runs > 1 || (got == succeeded && runs == 0) || (got == refused && runs > 0) {
								t.Errorf("%s %s: the tool ran %d times and the model got %s, want %q: %.300s", d.name, stage, runs, got, want, reply)
							}
						}
					}
				})
			})
		}
	}
}

func TestAnApprovalRunsOneCallAndOnlyWithAValidToken(t *testing.T) {
	for name, kind := range tokenKinds() {
		for event, happen := range map[string]func(*refund){"expiry": (*refund).expire, "revocation": (*refund).revokeToken} {
			t.Run(name+" token, "+event, func(t *testing.T) {
				eachWay(t, func(t *testing.T, s *server, c caller) {
					approvals := withApprovals(c.rig)
					d := &refundDesk{caller: c, server: s, mint: c.newMint(), kind: kind}
					approveIfAsked := func() {
						if len(approvals.pending()) > 0 {
							approvals.decide(true, "")
						}
					}
					d.renewToken()
					d.renewSession()
					call := d.call("t", largeRefund)
					if got := len(approvals.pending()); got != 1 {
						t.Fatalf("%d requests are pending, want 1: %s", got, call.read())
					}
					happen(&refund{refundDesk: d})
					synctest.Wait()
					approveIfAsked()
					if reply := readAll(call); !invitesRepeat(call, reply) || strings.Contains(reply, mcp.MayHaveRun) {
						t.Errorf("the waiting call got %d %s, want a refusal at which clients get a new token", call.status.Load(), reply)
					}
					wantCalls(t, s, 0)

					d.renewToken()
					d.renewSession()
					call = d.call("t", largeRefund)
					approveIfAsked()
					call.wants("acme", "!isError")
					wantCalls(t, s, 1)
				})
			})
		}
	}
}

// verdictOf classifies a response as a success, a refusal, or a warning that the call may have run. It ignores the "data" of an error,
// because agent frameworks do not show that field to the model.
func verdictOf(reply string) verdict {
	m, err := mcp.ParseLenient([]byte(reply[max(strings.Index(reply, "{"), 0):]))
	switch {
	case err != nil:
		return "no response"
	case strings.Contains(string(m.Result), "refunded"):
		return succeeded
	case strings.Contains(pipeline.ParseReplyError(m.Error).Message, "the call may have run"):
		return warned
	}
	return refused
}

// refundDesk is a fixture for detecting calls that run twice. Its client retries requests as the MCP SDKs do, and its upstream counts
// the runs of a refund tool.
type refundDesk struct {
	caller
	server *server
	mint   *mint
	kind   tokenKind
	params string
	// subject is the value to put in a revocation in order to revoke the client's current token.
	subject raftfsm.Subject
	current atomic.Pointer[refund]
}

// refund is the state of one tool call under test, including how often the upstream has run it.
type refund struct {
	*refundDesk
	stage   callStage
	runs    atomic.Int32
	proceed chan struct{}
	// The context link is cancelled to simulate a broken connection between the forwarding node and the serving node.
	link    context.Context
	cutLink context.CancelFunc

	// The following fields need no lock, because the fake tool reads them only after the channel proceed is closed.
	isSessionLost bool
	// memory is a reservation with which the test fills the node's memory budget. If it is set, the tool returns a large result.
	memory *budget.Hold
}

func newRefundDesk(s *server, c caller, kind tokenKind, params string, isForwarded bool) *refundDesk {
	d := &refundDesk{caller: c, server: s, mint: c.newMint(), kind: kind, params: params}
	c.gateway.node.Memory = budget.New(budget.Small)
	c.declareNoSessionState() // so that the gateway repeats the calls that it may
	s.intercept = func(w http.ResponseWriter, request *http.Request, m serverMessage) bool {
		r := d.current.Load()
		isRun := r != nil && m.Method == "tools/call" && s.knows(request.Header.Get(mcp.HeaderSession))
		if isRun {
			r.run(w, m)
		}
		return isRun
	}
	if isForwarded {
		c.moveToAnotherRegion()
		forward := c.peer
		c.peer = func(request *http.Request) (*http.Response, error) {
			ctx, cancel := context.WithCancel(request.Context())
			context.AfterFunc(c.t.Context(), cancel)
			if r := d.current.Load(); r != nil {
				context.AfterFunc(r.link, cancel)
			}
			resp, _ := forward(request.WithContext(ctx))
			return resp, ctx.Err()
		}
	}
	return d
}

// try makes a tool call, pauses it at the given stage, and calls the function happen to inject a fault. It returns the client's final
// response and how often the tool ran.
func (d *refundDesk) try(stage callStage, happen func(*refund)) (reply string, runs int32) {
	d.renewToken()
	d.renewSession()
	// A first call completes the gateway's handshake with the upstream, so that the request which the test pauses
	// next is the tool call itself.
	d.ask("tools/call", d.params).wants(`"result"`, "!isError")

	r := &refund{refundDesk: d, stage: stage, proceed: make(chan struct{})}
	r.link, r.cutLink = context.WithCancel(d.t.Context())
	d.current.Store(r)
	defer d.current.Store(nil)
	if stage == beforeSending {
		d.connectionGate.lock()
	}
	call := d.ask("tools/call", d.params)
	happen(r)
	synctest.Wait()
	close(r.proceed)
	d.connectionGate.unlock()
	reply = readAll(call)
	r.memory.Release()
	d.stale.Store(false)

	if invitesRepeat(call, reply) {
		d.renewToken()
		d.renewSession()
		reply = readAll(d.ask("tools/call", d.params))
	}
	return reply, r.runs.Load()
}

// invitesRepeat reports whether a response would make the official SDKs, mcp-remote or a proxy send the request again.
func invitesRepeat(call *received, reply string) bool {
	return call.status.Load() != http.StatusOK || call.header.Get("WWW-Authenticate") != "" || strings.Contains(reply, "input_required") ||
		slices.ContainsFunc([]int{mcp.CodeHeaderMismatch, mcp.CodeElicitationNeeded}, func(code int) bool {
			return strings.Contains(reply, fmt.Sprintf(`"code":%d`, code))
		})
}

func readAll(call *received) string {
	reply := call.read()
	for deadline := time.Now().Add(2 * time.Minute); !call.ended.Load() && time.Now().Before(deadline); {
		reply += call.read()
	}
	return reply
}

func (d *refundDesk) renewToken() { d.token, d.subject = d.kind(d.mint, time.Now().Add(briefLifetime)) }

func (d *refundDesk) renewSession() {
	if d.session != "" {
		d.send(http.MethodDelete, "", http.Header{})
		d.caller = d.initialize()
	}
}

func (r *refund) run(w http.ResponseWriter, m serverMessage) {
	r.runs.Add(1)
	w.Header().Set("Content-Type", "application/json")
	if r.stage != duringResponse {
		<-r.proceed
		if r.isSessionLost {
			writeSessionLost(w, m)
			return
		}
	}
	fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"complete","content":[{"type":"text","text":"`, m.ID)
	<-r.proceed
	if r.memory != nil {
		_, _ = io.WriteString(w, strings.Repeat(" ", 2*budget.Small))
	}
	if !r.isSessionLost {
		_, _ = io.WriteString(w, `refunded"}]}}`)
	}
}

func writeSessionLost(w http.ResponseWriter, m serverMessage) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusNotFound)
	fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32001,"message":"Session not found"}}`, m.ID)
}

func (*refund) expire() { time.Sleep(briefLifetime) }

func (r *refund) revokeToken() {
	r.pushed.Store(&raftfsm.PendingSubjects{r.subject: {}})
	r.onPush()
}

func (r *refund) loseSession() {
	r.server.restart()
	r.isSessionLost = r.stage != beforeSending
}

func (r *refund) exhaustMemory() {
	var err error
	r.memory, err = r.gateway.Memory().Payer("another agent", "").Await(r.t.Context(), budget.Small, 2)
	if err != nil {
		r.t.Fatal(err)
	}
}
