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

// briefLifetime makes a token expire before the response to a slow call becomes an event stream. From then on the status is 200, so the
// test could not catch a status that makes the client repeat the call.
const briefLifetime = 3 * time.Second

// callStage is the point at which the test pauses a call to inject a disturbance.
type callStage string

const (
	beforeSending  callStage = "before sending"
	whileRunning   callStage = "while the tool runs"
	duringResponse callStage = "during the response"
)

// verdict classifies the final outcome of a call, as the client reports it to its language model.
type verdict string

const (
	succeeded verdict = "a result"
	warned    verdict = "a warning that the call may have run"
	refused   verdict = "a failure without a warning"
)

// disturbance is an event that the test injects during a call, with the expected outcomes.
type disturbance struct {
	name   string
	happen func(*refund)
	// before and after are the expected verdicts if the disturbance occurs before or after the call is sent.
	before, after verdict
	// endsForward is set if the forwarding node may abandon the call before the serving node reports that the call was not sent.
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

// verdictOf reads only what frameworks show to a model, which excludes an error's data.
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

// refundDesk is a client that repeats requests as the SDKs do, and a tool that counts its runs.
type refundDesk struct {
	caller
	server  *server
	mint    *mint
	kind    tokenKind
	params  string
	subject raftfsm.Subject // subject identifies the client's token in a revocation.
	current atomic.Pointer[refund]
}

// refund is one call that the model makes at a refundDesk.
type refund struct {
	*refundDesk
	stage   callStage
	runs    atomic.Int32
	proceed chan struct{}
	link    context.Context // Cancelling link closes the connections between the nodes.
	cutLink context.CancelFunc

	// The tool reads the following fields only after proceed is closed.
	isSessionLost bool
	memory        *budget.Hold // If memory is set, the tool returns a large result.
}

func newRefundDesk(s *server, c caller, kind tokenKind, params string, isForwarded bool) *refundDesk {
	d := &refundDesk{caller: c, server: s, mint: c.newMint(), kind: kind, params: params}
	c.gateway.node.Memory = budget.New(budget.Small)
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

// try makes a call, pauses it at stage while happen runs, and returns the client's last response and the tool's number of runs.
func (d *refundDesk) try(stage callStage, happen func(*refund)) (reply string, runs int32) {
	d.renewToken()
	d.renewSession()
	d.ask("tools/call", d.params).wants(`"result"`, "!isError") // A warm-up call ensures that the refund is the first request to wait.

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
