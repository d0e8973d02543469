package references

import (
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestExpiredPolicyRuleGetsAnInformationalNoteInsteadOfAWarning(t *testing.T) {
	policy := manifest.PolicyOf(&raftfsm.Policy{Name: "p", Rules: []raftfsm.PolicyRule{{Until: "2999-01-01"}, {Until: "2020-01-01"}}})
	found := Of(t.Context(), newState(t).Read(), policy)
	if len(found) != 1 || !slices.ContainsFunc(found, func(w Warning) bool { return w.IsNote && w.Pointer == "/spec/allow/1/until" }) {
		t.Errorf("got %v, want only a note about the second rule", found)
	}
}
