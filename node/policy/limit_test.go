package policy

import (
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (s *store) putRules(name string, rules ...raftfsm.PolicyRule) {
	s.t.Helper()
	s.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Rules: rules, Cedar: RulesToCedar(rules)}})
}

func atMostOf(n int64) []raftfsm.PolicyArgument {
	return []raftfsm.PolicyArgument{{Name: "n", Max: &n}}
}

func TestLimitDeniesWhateverElsePermitsAndSaysWhy(t *testing.T) {
	s := newStore(t, nil)
	s.putRules("all", raftfsm.PolicyRule{Agents: []string{"A"}, Tools: []string{"crm/*"}})
	s.putRules("asks", raftfsm.PolicyRule{Agents: []string{"Asks"}, Tools: []string{"crm/*"}, Approval: &raftfsm.PolicyApproval{By: "leads"}})
	s.putRules("cap", raftfsm.PolicyRule{Deny: true, Everyone: true, Tools: []string{"crm/get"}, Unless: atMostOf(100)})
	engine := New(s)
	for _, c := range []struct{ agent, tool, arguments, want string }{
		{"A", "get", `{"n":100}`, policytext.Allowed},
		{"A", "other", `{"n":5000}`, policytext.Allowed},
		{"A", "get", `{"n":101}`, "forbidden by policy cap, because the argument n is over the limit of 100"},
		{"A", "get", `{}`, "forbidden by policy cap, because the argument n is missing"},
		{"A", "get", ``, "forbidden by policy cap, because the argument n is missing"},
		{"A", "get", `{"n":"5"}`, "forbidden by policy cap, because the argument n must be a whole number, not a string"},
		{"A", "get", `{"n":null}`, "forbidden by policy cap, because the argument n must be a whole number, not null"},
		{"A", "get", `{"n":1,"N":5000}`, "differs only in case"},
		{"Asks", "get", `{"n":1}`, "requires approval by role leads"},
		{"Asks", "get", `{"n":101}`, "forbidden by policy cap"},
		{"Stranger", "get", `{"n":101}`, "no policy permits it"},
	} {
		r := Request{Agent: c.agent, Action: actionCallTool, Upstream: "crm", Item: c.tool, Arguments: jsontext.Value(c.arguments)}
		d := engine.Check(r)
		got := policytext.Allowed
		if !d.Allowed {
			got = d.ReasonForCaller(r)
		}
		if !strings.Contains(got, c.want) || d.IsToolOff(s.Read(), r) {
			t.Errorf("%s calls %s with %s: got %q (off: %t), want %q", c.agent, c.tool, c.arguments, got, d.IsToolOff(s.Read(), r), c.want)
		}
		if isListed := engine.MayList(r); isListed != (c.agent != "Stranger") {
			t.Errorf("%s is listed for %s: %t", c.tool, c.agent, isListed)
		}
	}
}
