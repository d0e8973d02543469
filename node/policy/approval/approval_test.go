package approval

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// desk is a fixture with the approval service of a leader node. Calls come from the agent A on behalf of the user ann. The users ann and
// lee have the role "leads", and kim has the role "legal".
type desk struct {
	*Service
	t     *testing.T
	state *statetest.State
}

func withDesk(t *testing.T, test func(*testing.T, desk)) {
	synctest.Test(t, func(t *testing.T) {
		state := statetest.New(t, "https://gw.example")
		state.Must(
			&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://idp.example", ClientID: "c"}},
			&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}},
			&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u", URL: "https://u.example/mcp", Grant: raftfsm.GrantNone}},
			&raftfsm.PutRole{Role: raftfsm.Role{Name: "leads", Users: []string{"corp#ann", "corp#lee"}}},
			&raftfsm.PutRole{Role: raftfsm.Role{Name: "legal", Users: []string{"corp#kim"}}},
		)
		for _, name := range []string{"ann", "lee", "kim"} {
			state.Must(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#" + name, IdP: "corp", Subject: name}})
		}
		d := desk{t: t, state: state, Service: New(Config{
			Store: state, Control: state.Control, Logger: slog.New(slog.DiscardHandler),
			Audit:        func(context.Context, audit.Record) error { return nil },
			Authenticate: func(context.Context, http.Header, string) (identity.Caller, error) { return ann(), nil },
			Askers: func(identity.Caller, *raftfsm.Upstream, string) []Asker {
				return []Asker{{"check scan", 0, "leads"}, {"p", 1, "legal"}, {"p", 2, "user"}}
			},
		}, nil)}
		d.setLevel(raftfsm.Level)
		test(t, d)
	})
}

func ann() identity.Caller {
	return identity.Caller{Agent: &raftfsm.Agent{Name: "A"}, User: &raftfsm.User{ID: "corp#ann"}, Token: "jwt"}
}

func (d desk) setLevel(level uint16) {
	stored, _ := d.state.Read().Node("n1")
	n := *stored
	n.Level = level
	d.state.Must(&raftfsm.PutNode{Node: n})
}

func (d desk) putUpstream(u raftfsm.Upstream, relabel bool) {
	u.Name = "u"
	u.URL = "https://u.example/mcp"
	u.Grant = raftfsm.GrantNone
	d.state.Must(&raftfsm.PutUpstream{Upstream: u, Relabel: relabel})
}

func (d desk) requestFor(arguments string, approvers ...string) Request {
	u, _ := d.state.Read().Upstream("u")
	call := Call{Upstream: "u", UpstreamIndex: u.ConfigurationIndex(), Tool: "refund", Arguments: arguments}
	return Request{Call: call, Approvers: approvers}
}

func (d desk) ask(arguments string, approvers ...string) (string, error) {
	return d.Request(d.t.Context(), d.requestFor(arguments, approvers...))
}

// approved creates an approval request for a call with the given arguments, and has the user lee approve it. It returns the value to pass
// to Service.Use to consume the approval.
func (d desk) approved(arguments string) Use {
	d.t.Helper()
	id, err := d.ask(arguments, "leads")
	if err = errors.Join(err, d.Decide(d.t.Context(), id, "corp#lee", true, "")); err != nil {
		d.t.Fatal(err)
	}
	return Use{ID: id, Digest: d.requestFor(arguments).Call.Digest(ann()), Attempt: "first"}
}

func (d desk) status(id string) Status {
	a, _ := d.state.Read().Approval(id)
	return StatusOf(d.state.Read(), a, time.Now())
}

func TestUserWhoIsBlockedByNameCannotApprove(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		id, err := d.ask("{}", "leads")
		if err != nil {
			t.Fatal(err)
		}
		d.state.Must(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "inactive", IdP: "corp", UserName: "lee"}})
		if d.Decide(t.Context(), id, "corp#lee", true, "") == nil {
			t.Error("lee's approval was accepted, want it refused")
		}
	})
}

func TestOnlyTheRequiredApproversCanApproveARequest(t *testing.T) {
	for _, tt := range []struct {
		approvers, users string
		// The listed users try to approve the request in turn. wantErr is the error that the last of them must get.
		wantErr error
		want    Status
	}{
		{"leads", "lee", nil, Approved},
		{"leads", "ann", ErrNotApprover, Pending},
		{"leads", "kim", ErrNotApprover, Pending},
		{"leads", "stranger", ErrNotApprover, Pending},
		{"user", "ann", nil, Approved},
		{"user", "lee", ErrNotApprover, Pending},
		{"leads legal", "lee lee", nil, Pending},
		{"leads legal user", "kim ann lee", nil, Approved},
		{"leads", "lee kim", ErrNotOpen, Approved},
	} {
		t.Run(tt.approvers+" by "+tt.users, func(t *testing.T) {
			withDesk(t, func(t *testing.T, d desk) {
				id, err := d.ask("{}", strings.Fields(tt.approvers)...)
				for _, user := range strings.Fields(tt.users) {
					err = d.Decide(t.Context(), id, "corp#"+user, true, "")
				}
				if got := d.status(id); !errors.Is(err, tt.wantErr) || got != tt.want {
					t.Errorf("the request is %s after the error %v, want %s after %v", got, err, tt.want, tt.wantErr)
				}
			})
		})
	}
}

func TestUserCannotApproveTheirOwnCallUnderAnotherID(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		d.state.Must(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#lee", IdP: "corp", Subject: "lee", Sub: "ann"}})
		id, _ := d.ask("{}", "leads")
		if err := d.Decide(t.Context(), id, "corp#lee", true, ""); !errors.Is(err, ErrNotApprover) {
			t.Errorf("the approval returned %v, want ErrNotApprover", err)
		}
	})
}

func TestEdgeCannotApproveARequest(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		id, _ := d.ask("{}", "leads")
		_, err := d.record(t.Context(), cluster.Peer{Role: "edge"}, decision{ID: id, User: "corp#lee", Approve: true})
		if !errors.Is(err, ErrNotApprover) {
			t.Errorf("a decision from an edge returned %v, want ErrNotApprover", err)
		}
	})
}

func TestUsingAnApprovalIsIdempotentButASecondCallCannotReuseIt(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		use := d.approved("{}")
		approved, _ := d.state.Read().Approval(use.ID)
		for i, tt := range []struct {
			attempt string
			want    error
		}{{"a", nil}, {"a", nil}, {"b", ErrNotUsable}} {
			use.Attempt = tt.attempt
			if err := d.Use(t.Context(), use); !errors.Is(err, tt.want) {
				t.Errorf("use %d returned %v, want %v", i, err, tt.want)
			}
		}
		// Simulate a delayed write from a former leader that still sees the approval as unused. The write must fail, or the
		// approval could be used twice.
		late := &raftfsm.PutApproval{Approval: *approved, Expect: approved.ModifyIndex}
		if _, err := d.state.Apply(t.Context(), late); !errors.Is(err, raftfsm.ErrConflict) {
			t.Errorf("a write from an old version returned %v, want ErrConflict", err)
		}
	})
}

func TestSuspendingAnAgentInvalidatesItsApprovalRequestsPermanently(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		id, _ := d.ask("{}", "leads")
		asked, _ := d.state.Read().Approval(id)
		suspension := raftfsm.Revocation{ID: "r", Kind: raftfsm.SuspendAgent, Subject: asked.Agent}
		d.state.Must(&raftfsm.Revoke{Revocation: suspension}, &raftfsm.Admit{Kind: raftfsm.SuspendAgent, Subject: asked.Agent})
		if got := d.status(id); got != Void {
			t.Errorf("the request is %s, want void", got)
		}
	})
}

func TestStoppingAnUpstreamInvalidatesItsApprovalRequestsPermanently(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		id, _ := d.ask("{}", "leads")
		stop := raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUpstream, Subject: "u", OriginIndex: d.state.Applied()}
		d.state.Must(&raftfsm.Revoke{Revocation: stop}, &raftfsm.Admit{Kind: raftfsm.RevokeUpstream, Subject: "u"})
		if got := d.status(id); got != Void {
			t.Errorf("the request is %s, want void", got)
		}
	})
}

func TestVoidApprovalStaysVoidWhenItsApproverRegainsTheRole(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		go d.KeepVoid(t.Context())
		use := d.approved("{}")
		other, _ := d.ask(`{"n":1}`, "legal")
		for _, member := range []string{"corp#kim", "corp#lee"} {
			synctest.Wait()
			d.state.Must(&raftfsm.PutRole{Role: raftfsm.Role{Name: "leads", Users: []string{member}}})
		}
		if err := d.Use(t.Context(), use); d.status(use.ID) != Void || d.status(other) != Pending || !errors.Is(err, ErrNotUsable) {
			t.Errorf("the requests are %s and %s, and the use returned %v, want void, pending and ErrNotUsable",
				d.status(use.ID), d.status(other), err)
		}
	})
}

func TestUpstreamEditVoidsApprovalsUnlessItOnlyChangesLabels(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		id := d.approved("{}").ID
		for i, step := range []struct {
			relabel bool
			want    Status
		}{{true, Approved}, {true, Approved}, {false, Void}, {true, Void}} {
			stored, _ := d.state.Read().Upstream("u")
			if d.putUpstream(*stored, step.relabel); d.status(id) != step.want {
				t.Errorf("after edit %d the request is %s, want %s", i, d.status(id), step.want)
			}
		}
	})
}

func TestApprovalDecisionIsRefusedIfItCannotBeAudited(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		id, _ := d.ask("{}", "leads")
		d.cfg.Audit = func(context.Context, audit.Record) error { return errors.New("the disk is full") }
		for _, err := range []error{
			d.Decide(t.Context(), id, "corp#lee", true, ""), d.Decide(t.Context(), id, "corp#lee", false, ""),
			d.Withdraw(t.Context(), id, "corp#ann"),
		} {
			if !errors.Is(err, ErrNotAudited) || d.status(id) != Pending {
				t.Errorf("the request is %s after the error %v, want pending after ErrNotAudited", d.status(id), err)
			}
		}
	})
}

func TestOnlyOpenApprovalRequestsCanBeWithdrawn(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		use := d.approved("{}")
		denied, _ := d.ask(`{"n":1}`, "leads")
		for i, step := range []struct{ got, want error }{
			{d.Decide(t.Context(), denied, "corp#lee", false, ""), nil},
			{d.Withdraw(t.Context(), denied, "corp#ann"), ErrNotOpen},
			{d.Withdraw(t.Context(), use.ID, "corp#lee"), ErrNotApprover},
			{d.Withdraw(t.Context(), use.ID, "corp#ann"), nil},
			{d.Use(t.Context(), use), ErrNotUsable},
		} {
			if !errors.Is(step.got, step.want) {
				t.Errorf("step %d returned %v, want %v", i, step.got, step.want)
			}
		}
	})
}

func TestLookupOfDeniedApprovalRequestsAllocatesNothingIfThereAreNone(t *testing.T) {
	var denials Denials
	view, caller := statetest.New(t, "").Read(), ann()
	if n := testing.AllocsPerRun(100, func() { denials.Of(view, caller, "u", "refund") }); n != 0 {
		t.Errorf("a lookup makes %v allocations, want 0", n)
	}
}

func TestDeniedApprovalRequestsCountTowardsTheRequestLimitForAnHourAndAreThenPurged(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		for i := range maxHourlyOfCaller {
			id, err := d.ask(fmt.Sprintf(`{"n":%d}`, i), "leads")
			if err = errors.Join(err, d.Decide(t.Context(), id, "corp#lee", false, "no")); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := d.ask("{}", "leads"); !errors.Is(err, ErrTooMany) {
			t.Errorf("one more request returned %v, want ErrTooMany", err)
		}
		time.Sleep(denialLasts + time.Hour + time.Second)
		d.state.Must(&raftfsm.Purge{Time: time.Now().UnixMilli()})
		for s := range d.state.Read().Secrets() {
			t.Errorf("the secret %s is left after the purge", s.ID)
		}
		id, err := d.ask(`{"to":"acme"}`, "leads")
		if err != nil {
			t.Fatal(err)
		}
		a, _ := d.state.Read().Approval(id)
		if got, err := d.Details(a); err != nil || string(got.Arguments) != `{"to":"acme"}` {
			t.Errorf("the arguments are %q (error %v), want those of the request", got.Arguments, err)
		}
	})
}

func TestOtherUsersApprovalRequestsDoNotCountTowardsAUsersLimit(t *testing.T) {
	state, now := statetest.New(t, "https://gw.example"), time.Now()
	for i := range 600 {
		state.Must(&raftfsm.PutApproval{Time: now.UnixMilli(), Arguments: []byte("sealed"), Approval: raftfsm.Approval{
			ID: fmt.Sprint("r", i), Agent: raftfsm.AgentInteractive, User: fmt.Sprint("corp#", i/maxHourlyOfCaller), Upstream: "crm", Tool: "pay",
			Approvers: []string{"leads"}, State: raftfsm.ApprovalDenied, ExpireTime: now.Add(time.Hour).UnixMilli(),
		}})
	}
	if err := CheckLimits(state.Read(), raftfsm.AgentInteractive, "corp#new", now); err != nil {
		t.Errorf("a user's first request returned %v, want no error", err)
	}
	if err := CheckLimits(state.Read(), raftfsm.AgentInteractive, "corp#0", now); !errors.Is(err, ErrTooMany) {
		t.Errorf("the request of a user at the limit returned %v, want ErrTooMany", err)
	}
}

func TestCanonicalJSONPreservesDifferencesThatAServerCanObserve(t *testing.T) {
	for in, want := range map[string]string{
		`{ "b": [2, 1], "a": {"y": "\u0041", "x": null} }`: `{"a":{"x":null,"y":"A"},"b":[2,1]}`,
		`{"n":9007199254740993,"f":1.0}`:                   `{"f":1.0,"n":9007199254740993}`,
		`{"a":1,"a":2}`:                                    "",
	} {
		if got, err := Canonical(jsontext.Value(in)); got != want || err == nil != (want != "") {
			t.Errorf("Canonical(%s) = %s, %v, want %s", in, got, err, want)
		}
	}
}

func TestCallsDoNotWaitForTheAuditRecordOfAnApprovalDecision(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		id, _ := d.ask("{}", "leads")
		d.cfg.Audit = func(context.Context, audit.Record) error {
			if !d.writing.TryAcquire(1) {
				return errors.New("the writes of calls are blocked")
			}
			d.writing.Release(1)
			return nil
		}
		if err := d.Decide(t.Context(), id, "corp#lee", true, ""); err != nil {
			t.Errorf("Decide = %v, want nil", err)
		}
	})
}
