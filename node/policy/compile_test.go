package policy

import (
	"fmt"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOnlyPoliciesWithANewTextAreParsedAgain(t *testing.T) {
	const text = `permit (principal, action, resource);`
	s := newStore(t, map[string]string{"kept": text, "changed": text})
	e := New(s)
	e.Current()
	before := e.parsed()[policyText{"kept", text}]
	s.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "kept", Cedar: text, Labels: map[string]string{"team": "eng"}}})
	s.put("changed", `forbid (principal, action, resource);`)
	if d := e.Check(Request{Agent: "A", Action: "tools/call", Upstream: "crm", Item: "get"}); d.Allowed {
		t.Errorf("got %+v, want a denial by the changed policy", d)
	}
	if after := e.parsed()[policyText{"kept", text}]; after[0] != before[0] || len(e.parsed()) != 2 {
		t.Errorf("%d policies are cached, want 2, and the statement of the relabelled one reused", len(e.parsed()))
	}
}

// BenchmarkCompile compiles 2 MiB of policies, the maximum for one team. The time matters because calls wait for the
// compilation after a policy change.
func BenchmarkCompile(b *testing.B) {
	s := newStore(b, nil)
	for i := range 40 {
		var rules []raftfsm.PolicyRule
		for j := range 400 {
			group, tool := fmt.Sprint("corp#group-", j), fmt.Sprint("ledger/tool_number_", i)
			rules = append(rules, raftfsm.PolicyRule{Groups: []string{group}, Tools: []string{tool}})
		}
		s.put(fmt.Sprint("p", i), RulesToCedar(rules))
	}
	for name, before := range map[string]parsed{"new": nil, "unchanged": compile(s.Read(), nil).parsed} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if c := compile(s.Read(), before); c.broken != nil {
					b.Fatal(c.broken)
				}
			}
		})
	}
}
