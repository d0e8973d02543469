package credential

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// failingRefreshes returns a token endpoint that refuses probes and invented tokens properly, and answers real refreshes with fail.
func failingRefreshes(fail http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if token := r.FormValue("refresh_token"); token == "" || token == inventedGrant {
			respondWith(http.StatusBadRequest, `{"error":"invalid_grant"}`)(w, r)
			return
		}
		fail(w, r)
	}
}

// failRefresh has the leader try to refresh an account, and checks that this fails.
func (f *fixture) failRefresh(c *raftfsm.Credential) {
	f.t.Helper()
	if err := f.refresh.Renew(f.t.Context(), c.ID, c.Generation); err == nil {
		f.t.Fatalf("the refresh of %s succeeded, want a failure", c.ID)
	}
	f.awaitReports()
}

// problemsAfterProbes lets a new leader, which has seen no refresh, probe the token endpoints. It returns the upstreams with a problem.
func (f *fixture) problemsAfterProbes() map[string]health.State {
	leader := &fixture{Manager: f.manager(relation{f})}
	h := NewHealth(leader.Manager)
	h.RecheckCredentials(f.t.Context(), nil)
	leader.awaitReports()
	problems := map[string]health.State{}
	for _, c := range h.Conditions() {
		if c.NeedsAttention() && c.State.Severity() > problems[c.Subject].Severity() {
			problems[c.Subject] = c.State
		}
	}
	return problems
}

func TestFailedRefreshIsReportedUntilTheEndpointIssuesAToken(t *testing.T) {
	for name, fail := range map[string]http.HandlerFunc{
		"a server error":       respondWith(http.StatusInternalServerError, `{}`),
		"a dropped connection": hangsUp,
		"an OAuth error":       respondWith(http.StatusBadRequest, `{"error":"invalid_request"}`),
		"a refused client":     respondWith(http.StatusBadRequest, `{"error":"unauthorized_client"}`),
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			u := f.setUpAccounts(a)
			account := f.connect()
			a.setTokenHandler(failingRefreshes(fail))
			f.failRefresh(account)
			for _, step := range []struct {
				name string
				do   func()
			}{
				{"a probe", func() {}},
				{"a day", func() { f.clock.Add(int64(day)) }},
				{"an edit", func() { f.putOAuthCRM(*u) }},
				{"the account's revocation", func() {
					f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeCredential, Subject: account.ID}})
				}},
			} {
				step.do()
				if got := f.problemsAfterProbes(); got["crm"] == "" {
					t.Errorf("after %s, the problems are %v, want one of crm", step.name, got)
				}
			}
			a.setTokenHandler(nil)
			f.connect()
			if got := f.problemsAfterProbes(); len(got) > 0 {
				t.Errorf("after a new token, the problems are %v, want none", got)
			}
		})
	}
}

func TestRepeatedlyFailedRefreshesStayAFailureAlthoughProbesPass(t *testing.T) {
	for _, level := range []uint16{raftfsm.FeatureRefreshFailures.Level() - 1, raftfsm.Level} {
		f, a := newFixtureAt(t, level), newAuthority(t)
		f.setUpAccounts(a)
		f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#bob", IdP: "corp", Subject: "bob"}})
		if err := f.finish(f.beginAs("corp#bob")); err != nil {
			t.Fatal(err)
		}
		bobs, _ := f.store.Read().Credential("crm:user/corp#bob")
		anns := f.connect()
		a.setTokenHandler(failingRefreshes(respondWith(http.StatusBadRequest, `{"error":"unauthorized_client"}`)))
		f.failRefresh(anns)
		f.failRefresh(bobs)
		got := f.problemsAfterProbes()
		u, _ := f.store.Read().Upstream("crm")
		if reason, _ := SharedFailure(f.store.Read(), u); got["crm"] != health.Failing || reason != raftfsm.FailureClient {
			t.Errorf("at level %d, the problems are %v with the reason %q, want crm to fail for its client", level, got, reason)
		}
	}
}

func TestOneUsersInvalidGrantIsNoProblemOfTheUpstream(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	account := f.connect()
	a.setTokenHandler(respondWith(http.StatusBadRequest, `{"error":"invalid_grant"}`))
	f.failRefresh(account)
	if got := f.problemsAfterProbes(); len(got) > 0 {
		t.Errorf("the problems are %v, want none", got)
	}
}

func TestUpstreamsAtOneTokenEndpointShareItsOutageButNotARefusal(t *testing.T) {
	for name, test := range map[string]struct {
		fail     http.HandlerFunc
		isShared bool
	}{
		"an outage": {hangsUp, true},
		"a refusal": {respondWith(http.StatusBadRequest, `{"error":"invalid_scope"}`), false},
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			registeringAuthority(a)
			f.setUpAccounts(a)
			f.putAtVendor("tracker", a)
			f.connectTo("tracker")
			account := f.connect()
			a.setTokenHandler(failingRefreshes(test.fail))
			f.failRefresh(account)
			if got := f.problemsAfterProbes(); (got["tracker"] != "") != test.isShared {
				t.Errorf("the problems are %v, want one of tracker: %v", got, test.isShared)
			}
			a.setTokenHandler(nil)
			f.connectTo("tracker")
			if got := f.problemsAfterProbes(); got["tracker"] != "" || (got["crm"] == "") != test.isShared {
				t.Errorf("after a token for tracker, the problems are %v, want none of tracker, and none of crm: %v", got, test.isShared)
			}
		})
	}
}

func TestNewUpstreamDoesNotInheritTheFailedRefreshOfADeletedOne(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	u := f.setUpAccounts(a)
	account := f.connect()
	a.setTokenHandler(hangsUp)
	f.failRefresh(account)
	f.apply(&raftfsm.DeleteUpstream{Name: "crm"})
	f.putOAuthCRM(*u)
	if got := f.problemsAfterProbes(); len(got) > 0 {
		t.Errorf("the problems are %v, want none", got)
	}
}
