package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// rule is a random policy in a structured form, which the reference implementation can evaluate without parsing Cedar.
type rule struct {
	forbid bool
	// who is the policy's principal: an agent, a user, a role or a group, or empty for any principal.
	who    string
	action string // the action, or empty for any action
	// what is the policy's resource: an upstream, a label, a tool or a prompt, or empty for any resource.
	what  string
	known string // a condition that does not depend on the call's arguments
	// asks is a Cedar condition on the call's arguments, or empty for none.
	asks string
}

type verdict int

const (
	no verdict = iota
	yes
	failed
)

var (
	someWho    = []string{"", "Agent::A", "Agent::B", "User::corp#ann", "User::corp#bob", "Role::one", "Role::two", "Group::corp#staff"}
	someWhat   = []string{"", "Upstream::crm", "Upstream::docs", "Label::team=sales", "Tool::crm/get", "Tool::docs/get", "Prompt::crm/get"}
	someKnown  = []string{"", `context.era == "modern"`, `principal.nothing == 1`, `resource.name == "get"`}
	someAsks   = []string{"", "context.arguments has n", "context.arguments.n <= 5", `context.arguments.n == "x"`}
	someAction = []string{"", "tools/call", "prompts/get"}
)

func (r rule) cedar() string {
	scope := func(variable, of string) string {
		kind, id, ok := strings.Cut(of, "::")
		if !ok {
			return variable
		}
		relation := "in"
		if slices.Contains([]string{"Agent", "User", "Tool", "Prompt"}, kind) {
			relation = "=="
		}
		return fmt.Sprintf(`%s %s %s::%q`, variable, relation, kind, id)
	}
	text := "permit"
	if r.forbid {
		text = "forbid"
	}
	action := "action"
	if r.action != "" {
		action = fmt.Sprintf(`action == Action::%q`, r.action)
	}
	text += fmt.Sprintf(" (%s, %s, %s)", scope("principal", r.who), action, scope("resource", r.what))
	for _, condition := range []string{r.known, r.asks} {
		if condition != "" {
			text += " when { " + condition + " }"
		}
	}
	return text + ";"
}

// concerns reports whether the rule's principal, action and resource match the request q. The parameter who is the agent or user to match.
func (r rule) concerns(q Request, who string) bool {
	holders := map[string][]string{
		"Agent::A": {"", "Agent::A", "Role::one"}, "Agent::B": {"", "Agent::B", "Role::two"},
		"User::corp#ann": {"", "User::corp#ann", "Group::corp#staff", "Role::two"}, "User::corp#bob": {"", "User::corp#bob", "Role::one"},
	}[who]
	kind := map[string]string{"tools/call": "Tool", "prompts/get": "Prompt"}[q.Action]
	places := []string{"", "Upstream::" + q.Upstream, kind + "::" + q.Upstream + "/" + q.Item}
	if q.Upstream == "crm" {
		places = append(places, "Label::team=sales")
	}
	return slices.Contains(holders, r.who) && (r.action == "" || r.action == q.Action) && slices.Contains(places, r.what)
}

func (r rule) knows(q Request) verdict {
	switch {
	case r.known == someKnown[2]:
		return failed
	case r.known == someKnown[1] && q.Era != "modern", r.known == someKnown[3] && q.Item != "get":
		return no
	}
	return yes
}

// judges evaluates the rule's conditions for a call with one argument, whose value is n. Two values are special: -1 stands for a missing
// argument, and -2 for a string instead of a number.
func (r rule) judges(q Request, n int) verdict {
	if known := r.knows(q); known != yes {
		return known
	}
	holds := map[string]bool{someAsks[0]: true, someAsks[1]: n != -1, someAsks[2]: n >= 0 && n <= 5, someAsks[3]: n == -2}[r.asks]
	switch {
	case r.asks == someAsks[2] && n < 0, r.asks == someAsks[3] && n == -1:
		return failed
	case holds:
		return yes
	}
	return no
}

// reference computes whether the request q should be allowed, by evaluating the policies one by one without the engine under test.
func reference(rules []rule, q Request, outcome func(rule) (counts, stops bool)) bool {
	who := []string{"Agent::" + q.Agent}
	if q.User != "" {
		who = append(who, "User::"+q.User)
	}
	for _, one := range who {
		permitted := false
		for _, r := range rules {
			if !r.concerns(q, one) {
				continue
			}
			counts, stops := outcome(r)
			if r.forbid && stops {
				return false
			}
			permitted = permitted || (!r.forbid && counts)
		}
		if !permitted {
			return false
		}
	}
	return true
}

// The test changes random policies between random requests. The engine must always agree with a simple reference implementation on which
// calls are allowed and which tools and prompts are listed.
func TestDecisionsAndListsMatchTheReferenceImplementation(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newStore(t, nil)
		s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
			Name: "crm", Labels: map[string]string{"team": "sales"}, Grant: raftfsm.GrantNone,
		}})
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "one", Agents: []string{"A"}, Users: []string{"corp#bob"}}})
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "two", Groups: []string{"corp#staff"}}})
		e, rules := New(s), map[string]rule{}
		for range 6 {
			for range rapid.IntRange(0, 4).Draw(t, "changes") {
				r := rule{
					rapid.IntRange(0, 3).Draw(t, "forbid") == 0, rapid.SampledFrom(someWho).Draw(t, "who"),
					rapid.SampledFrom(someAction).Draw(t, "action"),
					rapid.SampledFrom(someWhat).Draw(t, "what"), rapid.SampledFrom(someKnown).Draw(t, "known"),
					rapid.SampledFrom(someAsks).Draw(t, "asks"),
				}
				name := rapid.SampledFrom([]string{"p1", "p2", "p3", "p4", "p5"}).Draw(t, "name")
				rules[name] = r
				s.put(name, r.cedar())
			}
			var list []rule
			for _, r := range rules {
				list = append(list, r)
			}
			for range 8 {
				compare(t, e, list)
			}
		}
	})
}

func compare(t *rapid.T, e *Engine, rules []rule) {
	q := Request{
		Agent: rapid.SampledFrom([]string{"A", "B"}).Draw(t, "agent"), AgentIndex: 1,
		User:   rapid.SampledFrom([]string{"", "corp#ann", "corp#bob"}).Draw(t, "user"),
		Action: rapid.SampledFrom(someAction[1:]).Draw(t, "method"), Upstream: rapid.SampledFrom([]string{"crm", "docs"}).Draw(t, "upstream"),
		Item: rapid.SampledFrom([]string{"get", "put"}).Draw(t, "item"), Era: rapid.SampledFrom([]string{"modern", "legacy"}).Draw(t, "era"),
	}
	if q.Agent == "B" {
		q.Roles = []string{"two"}
	}
	if q.User == "corp#ann" {
		q.Groups = []string{"corp#staff"}
	}
	n := rapid.IntRange(-2, 9).Draw(t, "n")
	q.Arguments = jsontext.Value(map[int]string{-1: `{}`, -2: `{"n":"x"}`}[n])
	if n >= 0 {
		q.Arguments = jsontext.Value(fmt.Sprintf(`{"n":%d}`, n))
	}
	// A tool's arguments are not known when tools are listed. So a permit policy that depends on arguments shows the tool, and a forbid policy
	// that depends on arguments does not hide it.
	listed := reference(rules, q, func(r rule) (counts, stops bool) {
		v := r.knows(q)
		return v == yes, v == failed || (v == yes && r.asks == "")
	})
	if got := e.MayList(q); got != listed {
		t.Fatalf("%+v is listed: %v, the reference says %v\n%+v", q, got, listed, rules)
	}
	want := reference(rules, q, func(r rule) (counts, stops bool) { v := r.judges(q, n); return v == yes, v != no })
	if got := e.Check(q); got.Allowed != want {
		t.Fatalf("%+v with %s: %+v, the reference says %v\n%+v", q, q.Arguments, got, want, rules)
	}
	if want && !e.MayUse(q) {
		t.Fatalf("%+v is allowed although MayUse is false for its upstream\n%+v", q, rules)
	}
}
