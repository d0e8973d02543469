package policy

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEachRestrictionThatNamesAToolExactlyHoldsItsSuccessor(t *testing.T) {
	cedar := func(text string) raftfsm.Command {
		return &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Cedar: text}}
	}
	rule := func(r raftfsm.PolicyRule) *raftfsm.PutPolicy {
		r.Agents = []string{"A"}
		rules := []raftfsm.PolicyRule{r}
		return &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Rules: rules, Cedar: RulesToCedar(rules)}}
	}
	deny := func(tools ...string) *raftfsm.PutPolicy { return rule(raftfsm.PolicyRule{Deny: true, Tools: tools}) }
	after := func(earlier, later string) raftfsm.Command {
		trigger := &raftfsm.PolicyAfter{Tools: []string{earlier}, WithinMillis: 60_000}
		return rule(raftfsm.PolicyRule{Deny: true, Tools: []string{later}, After: trigger})
	}
	redact := func(upstreams []string, tool string) raftfsm.Command {
		return &raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "r", Upstreams: upstreams, Tools: []string{tool}}}
	}
	desk := raftfsm.Upstream{Name: "desk", URL: "https://desk.example", Grant: raftfsm.GrantNone}
	limited := desk
	limited.ToolLimits = map[string]raftfsm.Limits{"old": {PerDay: 1}}
	shadow := deny("desk/old")
	shadow.Policy.Shadow = true
	limit := []raftfsm.PolicyArgument{{Name: "n", Like: "a*"}}
	old := []string{"desk/old"}

	for name, test := range map[string]struct {
		restriction raftfsm.Command
		want        string
	}{
		"deny":                 {deny("desk/old"), "policy p"},
		"deny among others":    {deny("wiki/*", "desk/old"), "policy p"},
		"deny at all servers":  {deny("*/old"), "policy p"},
		"deny with unless":     {rule(raftfsm.PolicyRule{Deny: true, Tools: old, Unless: limit}), "policy p"},
		"approval":             {rule(raftfsm.PolicyRule{Tools: old, Approval: &raftfsm.PolicyApproval{By: "user"}}), "policy p"},
		"trigger":              {after("desk/old", "wiki/*"), "policy p"},
		"after a trigger":      {after("wiki/*", "desk/old"), "policy p"},
		"name in Cedar":        {cedar(`forbid (principal, action, resource) when { ["old"].contains(resource.name) };`), "policy p"},
		"double negation":      {cedar(`forbid (principal, action, resource) unless { "old" != resource.name };`), "policy p"},
		"spared by a permit":   {cedar(`permit (principal, action, resource) unless { resource == Tool::"desk/old" };`), "policy p"},
		"redaction":            {redact(nil, "old"), "redaction r"},
		"redaction as at /mcp": {redact(nil, "desk__old"), "redaction r"},
		"check":                {&raftfsm.PutCheck{Check: raftfsm.Check{Name: "c", Tools: old}}, "check c"},
		"tool limit":           {&raftfsm.PutUpstream{Upstream: limited}, "toolLimits of server desk"},
		"permit":               {rule(raftfsm.PolicyRule{Tools: old}), ""},
		"pattern":              {deny("desk/ol*"), ""},
		"another server":       {deny("wi*/old"), ""},
		"both names":           {deny("desk/old", "desk/new"), ""},
		"shadow":               {shadow, ""},
		"ended":                {rule(raftfsm.PolicyRule{Deny: true, Tools: old, Until: "2001-01-01"}), ""},
		"prompt":               {rule(raftfsm.PolicyRule{Deny: true, Prompts: []string{"*/old"}}), ""},
		"spared by a forbid":   {cedar(`forbid (principal, action, resource) unless { resource == Tool::"desk/old" };`), ""},
		"redaction elsewhere":  {redact([]string{"wiki"}, "old"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			state := statetest.New(t, "")
			state.Must(&raftfsm.PutUpstream{Upstream: desk})
			engine := New(state)
			tool := &raftfsm.Tool{Upstream: "desk", Name: "new", ListedWithout: []string{"old"}}
			if holds := engine.HoldsOf(tool, time.Now()); len(holds) > 0 {
				t.Fatalf("without a restriction, got the holds %v, want none", holds)
			}
			state.Must(test.restriction)
			got := ""
			for _, hold := range engine.HoldsOf(tool, time.Now()) {
				got += hold.Restriction
			}
			if got != test.want {
				t.Errorf("the tool is held by %q, want %q", got, test.want)
			}
		})
	}
}
