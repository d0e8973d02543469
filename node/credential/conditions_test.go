package credential

import (
	"errors"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUpstreamHealthCountsOneUserWithSeveralAgentsAsOneCaller(t *testing.T) {
	f, u := newFixture(t), &raftfsm.Upstream{Name: "crm"}
	for name, test := range map[string]struct {
		calls []Call
		want  health.State
	}{
		"one person with two agents": {[]Call{{Agent: "A", User: "ann"}, {Agent: "B", User: "ann", UsesPresentedToken: true}}, health.OK},
		"two people with one agent":  {[]Call{{Agent: "A", User: "ann"}, {Agent: "A", User: "bob"}}, health.Failing},
		"two agents without a user":  {[]Call{{Agent: "A"}, {Agent: "B"}}, health.Failing},
	} {
		h := NewHealth(f.Manager)
		h.ObserveCall(u, Call{Agent: "A", Outcome: CallAnswered})
		for range 5 {
			for _, call := range test.calls {
				call.Outcome, call.Err = CallFailedForCaller, errors.New("no such issue")
				h.ObserveCall(u, call)
			}
		}
		if got := h.calls.Condition(u, f.Manager.now()).State; got != test.want {
			t.Errorf("after the errors of %s, the upstream is %s, want %s", name, got, test.want)
		}
	}
}

func TestFailedRefreshDoesNotSayThatNoCredentialWorks(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	c := f.connect()
	a.setTokenHandler(respondWith(503, ""))
	if _, failure := (endpoint{f.Manager}).Refresh(t.Context(), c, crypto.SecretString("r")); failure == nil {
		t.Fatal("Refresh succeeded although the token endpoint answers with 503")
	}
	f.waitForFailure("crm", raftfsm.FailureAnswer)
	var messages string
	for _, condition := range NewHealth(f.Manager).Conditions() {
		messages += condition.Message + "\n"
	}
	if !strings.Contains(messages, "the last attempt to get a token for crm failed") || strings.Contains(messages, "no working credential") {
		t.Errorf("the conditions say %q, want only that a token request has failed", messages)
	}
}
