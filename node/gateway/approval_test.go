package gateway

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	largeRefund = `"arguments":{"amount":900,"to":"acme"}`
	approverID  = "corp#lee"
)

// approvalDesk adds the leader's approval service to the test gateway, so that a test can approve and deny calls.
type approvalDesk struct {
	*rig
	service     *approval.Service
	store       *storetest.Store
	hasNoLeader atomic.Bool
}

func newApprovalDesk(r *rig) *approvalDesk {
	return &approvalDesk{rig: r, store: &storetest.Store{State: r.state}}
}

// withApprovals adds a policy under which tool calls with an argument "amount" above 500 need the approval of the user "lee".
func withApprovals(r *rig) *approvalDesk {
	d := newApprovalDesk(r)
	d.service = approval.New(approval.Config{
		Store: d, Control: r.config.Keyring, Authenticate: r.config.Authenticator.Authenticate, Audit: r.Append, Logger: r.config.Logger,
		Askers: r.gateway.policies.Askers,
	}, nil)
	r.approvals.Approvals = d.service
	r.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://gw.example"}})
	r.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: mintProvider, ClientID: "c"}})
	r.apply(&raftfsm.PutUser{User: raftfsm.User{ID: approverID, IdP: "corp", Subject: "lee"}})
	r.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "leads", Users: []string{approverID}}})
	r.policy("large", `@approval("leads") forbid (principal, action == Action::"tools/call", resource)
		when { context has arguments && context.arguments has amount && context.arguments.amount > 500 };`)
	return d
}

func (d *approvalDesk) Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	if d.stale.Load() || d.hasNoLeader.Load() {
		return raftfsm.Result{}, cluster.ErrNoLeader
	}
	return d.store.Apply(ctx, c)
}

func (d *approvalDesk) pending() []*raftfsm.Approval {
	return slices.DeleteFunc(slices.Collect(d.Read().Approvals()), func(a *raftfsm.Approval) bool {
		return approval.StatusOf(d.Read(), a, time.Now()) != approval.Pending
	})
}

// decide approves or denies the only pending approval request, and returns its id.
func (d *approvalDesk) decide(approve bool, reason string) string {
	d.t.Helper()
	pending := d.pending()
	if len(pending) != 1 {
		d.t.Fatalf("%d requests are pending, want 1", len(pending))
	}
	if err := d.service.Decide(d.t.Context(), pending[0].ID, approverID, approve, reason); err != nil {
		d.t.Fatal(err)
	}
	return pending[0].ID
}

// approveAfterWait makes a call that needs approval, and waits until the gateway tells the client to try again later. It then approves the
// request, so that the next identical call can run, and returns the request's id.
func (d *approvalDesk) approveAfterWait(c caller, tool string) string {
	d.t.Helper()
	call := c.call(tool, largeRefund)
	time.Sleep(20 * time.Second)
	call.wants(`"isError":true`, "approval is pending at https://gw.example/approvals/", "repeat the same call")
	return d.decide(true, "")
}

func wantCalls(t *testing.T, s *server, want int) {
	t.Helper()
	if got := s.count("tools/call"); got != want {
		t.Errorf("the upstream received %d calls, want %d", got, want)
	}
}

func TestAWaitingCallContinuesWhenItIsApproved(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		d := withApprovals(c.rig)
		c.call("t", `"arguments":{"amount":5}`).wants(`"result"`, "!isError")
		call := c.call("t", largeRefund)
		call.wants("!result")
		wantCalls(t, s, 1)
		id := d.decide(true, "")
		call.wants("acme", "!isError")
		wantCalls(t, s, 2)

		var got []string
		for _, r := range d.records {
			if r.Approval == id {
				got = append(got, string(r.Kind)+" "+r.Decision+r.Change+" "+r.By)
			}
		}
		slices.Sort(got)
		if want := []string{"approval approve " + approverID, "use allowed " + approverID, "use asked "}; !slices.Equal(got, want) {
			t.Errorf("the audit records of the approval are %q, want %q", got, want)
		}
	})
}

func TestOneApprovalLetsOneCallThrough(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		d := withApprovals(c.rig)
		calls := []*received{c.call("t", largeRefund), c.call("t", largeRefund), c.call("t", `"arguments":{ "to":"acme", "amount":900 }`)}
		d.decide(true, "")
		refused := 0
		for _, call := range calls {
			refused += strings.Count(call.read(), "The call was not made")
		}
		if pending := len(d.pending()); refused != 2 || pending != 0 {
			t.Errorf("%d calls were refused and %d requests are pending, want 2 and 0", refused, pending)
		}
		c.call("t", largeRefund).wants("!result")
		wantCalls(t, s, 1)
	})
}

func TestDenialReturnsItsReasonAndAnImmediateRetryRequestsNoNewApproval(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		d := withApprovals(c.rig)
		call := c.call("t", largeRefund)
		d.decide(false, "already refunded")
		call.wants(`"isError":true`, "already refunded")
		c.call("t", largeRefund).wants("already refunded")
		wantCalls(t, s, 0)
	})
}

func TestApprovalsAreEnforcedAtEveryEndpoint(t *testing.T) {
	eachEndpoint(t, func(t *testing.T, s *server, r *rig, call func(string) *received) {
		d := withApprovals(r)
		r.policy("large", `@approval("leads") forbid (principal, action, resource == Tool::"u/t");`)
		waiting := call("acme")
		waiting.wants("!result")
		wantCalls(t, s, 0)
		d.decide(true, "")
		waiting.wants("acme", "!isError")
		call("acme").wants("!result")
		wantCalls(t, s, 1)
	})
}

// lostResponses is an approval service that simulates lost responses from the leader. It commits each write, and then returns the error
// from the function lose, if any.
type lostResponses struct {
	*approval.Service
	lose func(context.Context) error
}

func (l lostResponses) Request(ctx context.Context, r approval.Request) (string, error) {
	id, err := l.Service.Request(ctx, r)
	return id, cmp.Or(err, l.lose(ctx))
}

func (l lostResponses) Use(ctx context.Context, u approval.Use) error {
	return cmp.Or(l.Service.Use(ctx, u), l.lose(ctx))
}

func TestTheAuditLogNamesTheApprovalIfTheAgentHangsUp(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		d := withApprovals(r)
		var hangUp context.CancelFunc
		c.prepare = func(request *http.Request) {
			var ctx context.Context
			ctx, hangUp = context.WithCancel(request.Context())
			*request = *request.WithContext(ctx)
		}
		r.approvals.Approvals = lostResponses{d.service, func(ctx context.Context) error { hangUp(); return ctx.Err() }}
		c.call("t", largeRefund)
		id := d.decide(true, "")
		c.call("t", largeRefund)
		wantCalls(t, s, 0)

		var got []string
		for _, record := range r.recorded(auditrecord.KindUse, "tools/call") {
			got = append(got, record.Decision+" "+record.Approval)
		}
		if want := []string{"asked " + id, "allowed " + id, "denied " + id}; !slices.Equal(got, want) {
			t.Errorf("the audit records are %q, want %q", got, want)
		}
	})
}

func TestApprovalIsInvalidAfterTheCallOrItsConfigurationChanges(t *testing.T) {
	same := func(change func(d *approvalDesk, c caller)) func(*approvalDesk, caller) *received {
		return func(d *approvalDesk, c caller) *received {
			change(d, c)
			return d.agentToken("A", "u").call("t", largeRefund)
		}
	}
	for name, tt := range map[string]struct {
		repeat func(*approvalDesk, caller) *received
		calls  int
	}{
		"nothing but the token": {same(func(*approvalDesk, caller) {}), 1},
		"nothing but the description": {same(func(d *approvalDesk, _ caller) {
			u, _ := d.Read().Upstream("u")
			d.apply(&raftfsm.PutUpstream{Upstream: *u, Relabel: true})
		}), 1},
		"other arguments": {repeat: func(_ *approvalDesk, c caller) *received {
			return c.call("t", `"arguments":{"amount":901,"to":"acme"}`)
		}},
		"a further member of params": {repeat: func(_ *approvalDesk, c caller) *received { return c.call("t", largeRefund, `"force":true`) }},
		"other tool":                 {repeat: func(_ *approvalDesk, c caller) *received { return c.call("t2", largeRefund) }},
		"other agent":                {repeat: func(d *approvalDesk, _ caller) *received { return d.agent("B", "u").call("t", largeRefund) }},
		"other forwarded header": {repeat: func(_ *approvalDesk, c caller) *received {
			c.tenant = "other"
			return c.call("t", largeRefund)
		}},
		"edited upstream":  {repeat: same(func(d *approvalDesk, _ caller) { d.edit(func(u *raftfsm.Upstream) { u.URL += "2" }) })},
		"expiry":           {repeat: same(func(*approvalDesk, caller) { time.Sleep(30 * time.Minute) })},
		"revoked token":    {repeat: same(func(d *approvalDesk, c caller) { d.revoke(raftfsm.RevokeToken, c.tokenID) })},
		"revoked agent":    {repeat: same(func(d *approvalDesk, _ caller) { d.revoke(raftfsm.RevokeAgent, "A") })},
		"revoked approver": {repeat: same(func(d *approvalDesk, _ caller) { d.revoke(raftfsm.RevokeUser, approverID) })},
		"approver lost the role": {repeat: same(func(d *approvalDesk, _ caller) {
			d.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "leads", Users: []string{"corp#other"}}})
		})},
		"plain forbid": {repeat: same(func(d *approvalDesk, _ caller) { d.policy("no", `forbid (principal, action, resource);`) })},
		"no leader":    {repeat: same(func(d *approvalDesk, _ caller) { d.stale.Store(true) })},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s := r.upstream("u", &server{modern: true})
				c := r.agent("A", "u")
				d := withApprovals(r)
				r.edit(func(u *raftfsm.Upstream) { u.PassHeaders = []string{"X-Tenant"} })
				d.approveAfterWait(c, "t")
				tt.repeat(d, c).read()
				wantCalls(t, s, tt.calls)
			})
		})
	}
}

func TestPoliciesAreEvaluatedAgainAfterWaitingForApproval(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		d := withApprovals(r)
		call := c.call("t", largeRefund)
		r.policy("no", `forbid (principal, action, resource);`)
		d.decide(true, "")
		call.wants("not allowed")
		wantCalls(t, s, 0)
	})
}

func TestAFailedCallNeedsANewApproval(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		d := withApprovals(r)
		d.approveAfterWait(c, "t")
		s.transportError.Store(new(fmt.Errorf("connection reset")))
		c.call("t", largeRefund).wants("may have run")
		s.transportError.Store(nil)
		c.call("t", largeRefund).wants("!result")
		if wantCalls(t, s, 0); len(d.pending()) != 1 {
			t.Errorf("%d requests are pending, want a new one", len(d.pending()))
		}
	})
}

func TestApprovedCallThatAsksForInputCanBeContinuedOnlyOnce(t *testing.T) {
	const input = `"inputResponses":{"q":{"action":"accept"},"upstream":{"action":"accept"}}`
	for _, upstream := range []string{"u", ""} {
		for name, state := range map[string]string{"with state": `,"requestState":"step-2"`, "without state": ""} {
			t.Run(name+" at mcp "+upstream, func(t *testing.T) {
				withRig(t, func(t *testing.T, r *rig) {
					s := r.upstream("u", &server{modern: true})
					c := r.agent("A", upstream)
					d := withApprovals(r)
					s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
						if m.Method != "tools/call" || strings.Contains(string(m.Params), "inputResponses") {
							return false
						}
						w.Header().Set("Content-Type", "application/json")
						fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"input_required","inputRequests":{}%s}}`, m.ID, state)
						return true
					}
					d.approveAfterWait(c, "t")
					sealed := `"requestState":"` + c.call("t", largeRefund).member("requestState") + `"`
					c.call("t", `"arguments":{"amount":1}`, sealed, input).wants("The call was not made")
					retry := c.call("t", largeRefund, sealed, input).read()
					if !strings.Contains(retry, "acme") || strings.Contains(retry, "step-2") != (state != "") {
						t.Errorf("the retry received %s, want the result, and the upstream's own state sent back", retry)
					}
					c.call("t", largeRefund, sealed, input).wants("The call was not made")
					wantCalls(t, s, 2)
				})
			})
		}
	}
	t.Run("suspended at a legacy upstream", func(t *testing.T) {
		withRig(t, func(t *testing.T, r *rig) {
			s := r.upstream("u", &server{})
			c := r.agent("A", "u")
			d := withApprovals(r)
			d.approveAfterWait(c, "streaming")
			call := c.call("streaming", largeRefund)
			s.send("running", question)
			retry := c.call("streaming", largeRefund, `"requestState":"`+call.member("requestState")+`"`, input)
			s.send("running", "done")
			retry.wants("done", "!isError")
			wantCalls(t, s, 1)
		})
	})
}

func TestACancelledCallDoesNotRunWhenItIsApproved(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		if c.session == "" {
			// Skip stateless clients, because they cancel by closing the connection instead of sending notifications/cancelled.
			return
		}
		d, tool := withApprovals(c.rig), "t"
		if c.upstream == "" {
			tool = "u__t"
		}
		params := `{"name":"` + tool + `","_meta":{"progressToken":3},` + largeRefund + `}`
		c.send(http.MethodPost, `{"jsonrpc":"2.0","id":7,"method":"tools/call","params":`+params+`}`, http.Header{}).
			wants("notifications/progress", "https://gw.example/approvals/")
		c.send(http.MethodPost, `{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":7}}`, http.Header{})
		d.decide(true, "")
		time.Sleep(time.Second)
		wantCalls(t, s, 0)
		c.call("t", largeRefund).wants("acme")
	})
}

func TestAnAgentCannotFloodApprovers(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c, d := r.agent("A", "u"), withApprovals(r)
		before := r.state.Applied()
		for i := range 100 {
			c.call("t", fmt.Sprintf(`"arguments":{"amount":%d}`, 1000+i))
		}
		c.call("t", largeRefund).wants("5 are already pending")
		if all := r.recorded(auditrecord.KindUse, "tools/call"); !strings.Contains(all[len(all)-1].Reason, "5 are already pending") {
			t.Errorf("the last record is %+v, want the refusal", all[len(all)-1])
		}
		c.call("t", `"arguments":{"amount":900,"note":"`+strings.Repeat("x", approval.MaxArguments)+`"}`).wants("too long to show")
		c.call(strings.Repeat("t", 2000), largeRefund).wants("name is too long to show")
		if writes, asked := r.state.Applied()-before, len(r.recorded(auditrecord.KindUse, "tools/call")); writes != 5 || len(d.pending()) != 5 {
			t.Errorf("103 calls made %d writes, %d requests and %d records, want 5 writes and requests", writes, len(d.pending()), asked)
		}
	})
}

func TestACallThatNobodyCanApproveIsRefusedAtOnce(t *testing.T) {
	for approver, want := range map[string]string{"user": "acts for no user", "nobody": "role nobody has no users or groups"} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", &server{modern: true})
			withApprovals(r)
			r.policy("large", `@approval("`+approver+`") forbid (principal, action == Action::"tools/call", resource);`)
			r.agent("A", "u").call("t").wants(want)
		})
	}
}
