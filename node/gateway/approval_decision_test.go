package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// wantSummary checks that exactly one approval request exists, and that it has the given status and outcome.
func (d *approvalDesk) wantSummary(status approval.Status, outcome approval.Outcome) {
	d.t.Helper()
	var got []string
	for a := range d.Read().Approvals() {
		s := approval.Summarize(d.Read(), a, time.Now())
		got = append(got, fmt.Sprint(s.Status, " ", s.Outcome))
	}
	if want := fmt.Sprint(status, " ", outcome); len(got) != 1 || got[0] != want {
		d.t.Errorf("the requests are %q, want one that is %q", got, want)
	}
}

func TestDeniedCallStaysDeniedAfterConfigurationChanges(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*approvalDesk){
		"nothing asks": func(d *approvalDesk) { d.apply(&raftfsm.DeletePolicy{Name: "large"}) },
		"another role is asked": func(d *approvalDesk) {
			d.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "legal", Users: []string{approverID}}})
			d.policy("large", `@approval("legal") forbid (principal, action, resource) when { context has arguments && context.arguments has to };`)
		},
		"the upstream and the redactions": func(d *approvalDesk) {
			d.apply(&raftfsm.DeletePolicy{Name: "large"})
			d.edit(func(u *raftfsm.Upstream) { u.TimeoutMillis = 90_000 })
			d.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
				Name: "mail", Classes: []string{"email"}, Action: raftfsm.RedactionMask, Arguments: true,
			}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				d := withApprovals(c.rig)
				const denied = `"arguments":{"amount":900,"to":"ann@example.com"}`
				c.call("t", denied)
				d.decide(false, "not this one")
				change(d)
				c.call("t", denied).wants("not this one")
				c.call("t", denied, `"padding":1`).wants("not this one")
				c.call("t", `"arguments":{"amount":900.0,"to":"ann@example.com"}`).wants("not this one")
				wantCalls(t, s, 0)
				c.call("t", `"arguments":{"amount":5}`).wants(`"result"`, "!isError")
				d.agent("B", "u").call("t", denied).wants("!not this one")
				time.Sleep(10 * time.Minute)
				d.agentToken("A", "u").call("t", denied).wants("!not this one")
			})
		})
	}
}

func TestApproverSeesAdditionalParamsOfTheCall(t *testing.T) {
	eachWay(t, func(t *testing.T, _ *server, c caller) {
		d := withApprovals(c.rig)
		call := c.call("t", largeRefund, `"force": true`)
		if details, err := d.service.Details(d.pending()[0]); err != nil || string(details.Members) != `{"force":true}` {
			t.Errorf("the request shows the members %s (error %v), want force", details.Members, err)
		}
		d.decide(true, "")
		call.wants("force", "!isError")
	})
}

// noVoter is an approval service that fails to look up earlier decisions, as on a node that cannot reach any Raft voter.
type noVoter struct{ *approval.Service }

func (noVoter) Match(
	context.Context, identity.ForwardedToken, identity.Caller, approval.Call, []*raftfsm.Approval,
) (*raftfsm.Approval, error) {
	return nil, errors.New("no voter responds")
}

func TestCallIsRefusedIfEarlierDenialsCannotBeChecked(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		d := withApprovals(r)
		c.call("t", largeRefund)
		d.decide(false, "")
		r.apply(&raftfsm.DeletePolicy{Name: "large"})
		r.approvals.Approvals = noVoter{d.service}
		c.call("t", largeRefund).wants("no voter can say")
		wantCalls(t, s, 0)
		c.call("other", largeRefund).wants("acme")
	})
}

func TestRefusedUpstreamConnectionDoesNotConsumeTheApproval(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		d := withApprovals(c.rig)
		c.call("t", `"arguments":{"amount":5}`).wants(`"result"`)
		d.approveAfterWait(c, "t")
		s.down.Store(true)
		c.call("t", largeRefund).wants("connection refused")
		d.wantSummary(approval.Approved, "")
		s.down.Store(false)
		c.call("t", largeRefund).wants("acme")
		d.wantSummary(approval.Used, approval.Succeeded)
	})
}

func TestResentCallConsumesItsApprovalOnce(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.declareNoSessionState()
		d := withApprovals(c.rig)
		c.call("t", `"arguments":{"amount":5}`).wants(`"result"`)
		d.approveAfterWait(c, "t")
		s.mu.Lock()
		s.sessions = nil
		s.mu.Unlock()
		c.call("t", largeRefund).wants("acme", "!isError")
		d.wantSummary(approval.Used, approval.Succeeded)
	})
}

func TestTheOutcomeOfAnApprovedCallIsRecorded(t *testing.T) {
	for name, tt := range map[string]struct {
		status int
		reply  string
		want   approval.Outcome
	}{
		"failed tool": {http.StatusOK, `"result":{"resultType":"complete","content":[],"isError":true}`, approval.Failed},
		"error":       {http.StatusOK, `"error":{"code":-32602,"message":"no"}`, approval.Failed},
		"unread":      {http.StatusForbidden, "", approval.NotSent},
		"no reply":    {http.StatusBadGateway, "", approval.Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				d := withApprovals(c.rig)
				s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
					if m.Method == "tools/call" && tt.reply == "" {
						w.WriteHeader(tt.status)
					} else if m.Method == "tools/call" {
						w.Header().Set("Content-Type", "application/json")
						fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,%s}`, m.ID, tt.reply)
					}
					return m.Method == "tools/call"
				}
				d.approveAfterWait(c, "t")
				c.call("t", largeRefund).read()
				d.wantSummary(approval.Used, tt.want)
			})
		})
	}
}

func TestRevocationWhileTheApprovalIsConsumedStopsTheCall(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		d := withApprovals(c.rig)
		d.approveAfterWait(c, "t")
		d.approvals.Approvals = lostResponses{d.service, func(context.Context) error { d.revoke(raftfsm.RevokeAgent, "A"); return nil }}
		c.call("t", largeRefund).wants("!acme")
		wantCalls(t, s, 0)
		d.wantSummary(approval.Used, approval.NotSent)
	})
}

func TestFailureToConsumeAnApprovalIsNotAnUpstreamFailure(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		d := withApprovals(c.rig)
		d.approveAfterWait(c, "t")
		d.hasNoLeader.Store(true)
		for range 6 {
			c.call("t", largeRefund).wants("leader could not record", "!may have run")
		}
		for _, r := range d.recorded(auditrecord.KindOutcome, "tools/call") {
			if r.Status != string(pipeline.Stale) {
				t.Errorf("a call has ended with the status %s, want stale", r.Status)
			}
		}
		d.hasNoLeader.Store(false)
		c.call("t", largeRefund).wants("acme")
		wantCalls(t, s, 1)
	})
}

func TestNoApprovalIsRequestedForACallThatWouldBeRefused(t *testing.T) {
	for want, call := range map[string]func(*server, caller) *received{
		"there is no tool": func(_ *server, c caller) *received {
			c.upstream, c.prepare = "", func(r *http.Request) { r.URL.RawQuery = "tools=search" }
			return c.ask("tools/call", `"name":"call_tool","arguments":{"name":"u__unlisted",`+largeRefund+`}`)
		},
		"requestState is not valid": func(_ *server, c caller) *received { return c.call("t", largeRefund, `"requestState":"made-up"`) },
		"needs a session": func(_ *server, c caller) *received {
			c.upstream = ""
			return c.send(http.MethodPost, `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"u__t",`+largeRefund+`}}`, http.Header{})
		},
		"has been unreachable": func(s *server, c caller) *received {
			s.down.Store(true)
			for range 5 {
				c.call("unchecked")
			}
			return c.call("t", largeRefund)
		},
	} {
		t.Run(want, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s := r.upstream("u", &server{modern: true})
				c := r.agent("A", "u")
				d := withApprovals(r)
				r.check(raftfsm.Check{Name: "scan", Tools: []string{"t", "unlisted"}})
				call(s, c).wants(want)
				if r.wantScanned("!amount"); len(d.pending()) != 0 {
					t.Error("an approver was asked")
				}
			})
		})
	}
}

// A client continues a call by sending back the encrypted requestState that it was given. Every node has the key for that value, so a value
// that decrypts correctly does not prove that the call was approved.
func TestForgedRequestStateCannotReuseAnApproval(t *testing.T) {
	for name, reply := range map[string]string{"finished": `"complete","content":[]`, "asking": `"input_required","inputRequests":{}`} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s := r.upstream("u", &server{modern: true})
				c := r.agent("A", "u")
				d := withApprovals(r)
				s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
					if m.Method == "tools/call" {
						w.Header().Set("Content-Type", "application/json")
						fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":%s}}`, m.ID, reply)
					}
					return m.Method == "tools/call"
				}
				id := d.approveAfterWait(c, "t")
				c.call("t", largeRefund).wants(`"resultType"`, "!isError")
				agent, _ := r.Read().Agent("A")
				u, _ := r.Read().Upstream("u")
				req, err := (&pipeline.Request{Node: &r.gateway.node, Caller: identity.Caller{Agent: agent}}).
					NewSubrequest(u, []byte("1"), "tools/call", mcp.Object{{Name: "name", Value: mcp.Quote("t")}})
				if err != nil {
					t.Fatal(err)
				}
				_, state, err := r.gateway.sealer.SealApproval(req, pipeline.ApprovalRound{ID: id, Round: 1},
					[]byte(`{"result":{"resultType":"input_required"}}`))
				if err != nil {
					t.Fatal(err)
				}
				c.call("t", largeRefund, `"requestState":"`+state+`"`).wants("the approval has been used")
				wantCalls(t, s, 1)
			})
		})
	}
}

// forUser returns a client that acts for the user "lee", and adds a policy that makes the user confirm each call of the tool "t".
func (d *approvalDesk) forUser(c caller, capabilities string) caller {
	d.t.Helper()
	d.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "r", Users: []string{approverID}}})
	d.policy("large", `@approval("user") forbid (principal, action, resource == Tool::"u/t");`)
	token, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		d.t.Fatal(err)
	}
	d.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "lee", Agent: "A", User: approverID, Hash: hash}})
	c.token, c.capabilities = token.ExposeString(), capabilities
	if c.session != "" {
		c.session = ""
		return c.initialize()
	}
	return c
}

func TestCallThatTheUserMustConfirmReturnsTheConfirmationLinkAtOnce(t *testing.T) {
	const link = "https://gw.example/approvals/"
	t.Run("as text", func(t *testing.T) {
		eachWay(t, func(t *testing.T, _ *server, c caller) {
			d := withApprovals(c.rig)
			c = d.forUser(c, `{"elicitation":{}}`)
			c.call("t", largeRefund).wants(`"isError":true`, link)
			d.decide(true, "")
			c.call("t", largeRefund).wants("acme")
		})
	})
	t.Run("as an elicitation", func(t *testing.T) {
		eachWay(t, func(t *testing.T, _ *server, c caller) {
			d := withApprovals(c.rig)
			c = d.forUser(c, `{"elicitation":{"url":{}}}`)
			if c.session != "" {
				c.listen()
				c.call("t", largeRefund).wants("-32042", `"url":"`+link)
				return
			}
			c.call("t", largeRefund).wants("input_required", "sallyport-confirm", `"url":"`+link)
			c.call("t", largeRefund, `"inputResponses":{"sallyport-confirm":{"action":"decline"}}`).wants(`"isError":true`, link)
			waiting := c.call("t", largeRefund, `"inputResponses":{"sallyport-confirm":{"action":"accept"}}`)
			waiting.wants("!result")
			d.decide(true, "")
			waiting.wants("acme", "!sallyport-confirm")
		})
	})
}

func TestApprovalWaitTimeIsConfigurable(t *testing.T) {
	for setting, want := range map[int64]time.Duration{0: 20 * time.Second, 50_000: 50 * time.Second} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", &server{modern: true})
			withApprovals(r)
			settings := raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://gw.example", ApprovalWaitMillis: setting}
			r.apply(&raftfsm.PutSettings{Settings: settings})
			call := r.agent("A", "u").call("t", largeRefund)
			time.Sleep(want - 2*time.Second)
			call.wants("!pending")
			call.wants("approval is pending")
		})
	}
}

func TestCallRunAsAnMCPTaskReportsPendingOrDeniedApprovalAsAnError(t *testing.T) {
	eachWay(t, func(t *testing.T, _ *server, c caller) {
		if c.session == "" {
			// Skip stateless clients, because MCP 2026-07-28 has no way for a client to ask that a call run as a task.
			return
		}
		d := withApprovals(c.rig)
		call := c.call("t", largeRefund, `"task":{}`)
		time.Sleep(20 * time.Second)
		call.wants(`"error"`, "https://gw.example/approvals/", `!"result"`)
		d.decide(false, "too much")
		c.call("t", largeRefund, `"task":{}`).wants(`"error"`, "too much", `!"result"`)
	})
}

func TestWaitingCallIsToldWhenItsApprovalRequestIsWithdrawn(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		d := withApprovals(r)
		call := c.call("t", largeRefund)
		withdrawn, err := approval.Withdrawal(r.Read(), *d.pending()[0], time.Now())
		if err != nil {
			t.Fatal(err)
		}
		r.apply(&raftfsm.PutApproval{Approval: withdrawn, Expect: withdrawn.ModifyIndex})
		call.wants("was withdrawn")
		wantCalls(t, s, 0)
	})
}

func TestLeaderRefusesApprovalRequestsThatMatchNoPolicyOrExternalCheck(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c, d := r.agent("A", "u"), withApprovals(r)
		r.policy("all", `permit (principal, action, resource) when { [Tool::"u/pay", Tool::"u/scanned", Tool::"u/free"].contains(resource) };`)
		r.policy("large", `@approval("leads") forbid (principal, action, resource)
			when { context.destructive } unless { resource == Tool::"u/free" };`)
		r.check(raftfsm.Check{Name: "scan", Approver: "legal", Tools: []string{"scanned", "invented"}})
		u, _ := r.Read().Upstream("u")
		for _, tt := range []struct {
			tool, approvers, askedBy string
			isFiled                  bool
		}{
			{"pay", "leads", "large", true},
			{"scanned", "leads legal", "check scan: why", true},
			{"invented", "leads", "large", false},
			{"invented", "legal", "check scan", false},
			{"free", "leads", "large", false},
			{"pay", "legal", "large", false},
			{"pay", "leads leads", "large", false},
			{"pay", "leads", "all", false},
			{"pay", "leads", "large#see evil.example", false},
		} {
			before := r.state.Applied()
			_, err := d.service.Request(t.Context(), approval.Request{
				Token:     identity.NewForwardedToken(http.Header{"Authorization": {"Bearer " + c.token}}, "/mcp/u"),
				Call:      approval.Call{Upstream: "u", UpstreamIndex: u.ModifyIndex, Tool: tt.tool, Arguments: "{}"},
				Approvers: strings.Fields(tt.approvers), Policies: []string{tt.askedBy},
			})
			if isFiled := r.state.Applied() > before; isFiled != tt.isFiled || errors.Is(err, approval.ErrInvalid) == tt.isFiled {
				t.Errorf("%+v: filed is %t with the error %v", tt, isFiled, err)
			}
		}
	})
}
