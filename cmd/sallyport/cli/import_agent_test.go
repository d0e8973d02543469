package cli

import (
	"strings"
	"testing"
)

func TestExtendPolicyKeepsEarlierPermits(t *testing.T) {
	use := func(names ...string) (all []applyResult) {
		for _, name := range names {
			all = append(all, applyResult{Name: name})
		}
		return all
	}
	one := extendPolicy("", "Desk", use("b"))
	two := extendPolicy(one, "Desk", use("a", "b"))
	if want := `permit (principal == Agent::"Desk", action, resource)` + "\n" + `  when { resource in [Upstream::"a", Upstream::"b"] };` +
		"\n"; two != want {
		t.Errorf("extended policy = %s, want %s", two, want)
	}
	if again := extendPolicy(two, "Desk", use("a")); again != two {
		t.Errorf("extending the policy again = %s, want no change", again)
	}
	mine := strings.Replace(two, "action,", `action == Action::"tools/call",`, 1)
	if got := extendPolicy(mine, "Desk", use("a", "c")); !strings.HasPrefix(got, mine) ||
		!strings.Contains(got[len(mine):], `[Upstream::"c"]`) ||
		strings.Count(got, "permit") != 2 {
		t.Errorf("extending an edited policy = %s, want its text kept and one permit added for c", got)
	}
}
