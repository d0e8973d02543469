package people

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// checkPolicy returns the outcome that `policy check` predicts for a call at the upstream "wiki".
func (w *world) checkPolicy(question object) string {
	question["upstream"] = "wiki"
	r := w.admin("policy/check", question)
	r.expect(true)
	var decision wire.PolicyDecision
	if r.decode(&decision); decision.Allowed {
		return allowed
	}
	return denied
}

func TestParentGroupRestrictsItsSubgroupsAndGivesThemNothing(t *testing.T) {
	prepare(t)
	d := newRunner(t, slog.DiscardHandler).inNewWorld(func(w *world) {
		rule := func(field, name, tool string) object {
			return object{field: []string{name}, "tools": []string{"wiki/" + tool}}
		}
		w.admin("changes", object{"documents": []object{
			document("Role", "outsiders", object{"groups": []string{"corp#/temps"}}),
			document("Policy", "temps", object{"allow": []object{rule("groups", "corp#/temps", "permit_temps")}}),
			document("Policy", "no-temps", object{"deny": []object{rule("groups", "corp#/temps", "a"), rule("roles", "outsiders", "b")}}),
		}}).expect(true)
		for _, c := range []struct{ who, group, allowed string }{
			{"ada", "/temps", "permit_temps"},
			{"bob", "/temps/acme/berlin", ""},
			{"cy", "/temps-alumni/acme", "a b"},
		} {
			s := step{arguments: map[string]string{"who": c.who, "groups": c.group}}
			before := len(w.tokens)
			for _, issue := range []func(step) bool{w.approveEditor, w.createToken, w.issue, w.present, w.trade} {
				issue(s)
			}
			for _, tool := range []string{"a", "b", "permit_temps"} {
				got := []string{
					w.checkPolicy(object{"agent": builtInAgent, "user": "corp#" + c.who, "item": tool}),
					w.checkPolicy(object{"agent": builtInAgent, "user": "corp#" + c.who, "groups": []string{c.group}, "item": tool}),
				}
				for _, token := range w.tokens[before:] {
					outcome, _ := w.call(token, "wiki", tool)
					got = append(got, outcome)
				}
				want := denied
				if slices.Contains(strings.Fields(c.allowed), tool) {
					want = allowed
				}
				if !slices.Equal(got, slices.Repeat([]string{want}, 7)) {
					panic(difference{summary: fmt.Sprintf("for %s, two checks and five tokens get %q at %s, want %s", c.group, got, tool, want)})
				}
			}
		}
	})
	if d != nil {
		t.Fatalf("%s\n%s", d.summary, d.detail)
	}
}
