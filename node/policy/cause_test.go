package policy

import (
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func callOf(upstream, tool, arguments string) Request {
	return Request{Agent: "A", Action: "tools/call", Upstream: upstream, Item: tool, Arguments: jsontext.Value(arguments)}
}

func TestDenialsNameTheirCause(t *testing.T) {
	one, hundred := int64(1), int64(100)
	rule := func(tool string, a raftfsm.PolicyArgument) raftfsm.PolicyRule {
		a.Name = "n"
		return raftfsm.PolicyRule{Agents: []string{"A"}, Tools: []string{"u/" + tool}, Arguments: []raftfsm.PolicyArgument{a}}
	}
	text := RulesToCedar([]raftfsm.PolicyRule{
		rule("whole", raftfsm.PolicyArgument{Min: &one, Max: &hundred}),
		rule("money", raftfsm.PolicyArgument{Min: &one, MaxDecimal: "99.50"}),
		rule("debt", raftfsm.PolicyArgument{MinDecimal: "-0.5"}),
		rule("word", raftfsm.PolicyArgument{OneOf: []string{"ab", "c"}, Like: "a*"}),
	}) + `permit (principal, action, resource == Tool::"u/guarded");
		forbid (principal, action, resource == Tool::"u/guarded") when { context.arguments.a.b > 5 };
		permit (principal, action, resource == Tool::"u/secret") when { principal.hasTag("x") || context.arguments.n < 3 };`
	s := newStore(t, map[string]string{"p": text})
	if _, err := Validate(s.Read(), "p", text); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	e := New(s)
	const allowed = "allowed"
	for _, c := range []struct{ tool, arguments, want string }{
		{"whole", `{"n":100}`, allowed},
		{"whole", `{"n":101}`, "n is over the limit of 100"},
		{"whole", `{"n":0}`, "n is under the minimum of 1"},
		{"whole", `{"n":10.5}`, "n must be a whole number, not a fraction"},
		{"whole", `{"n":"10"}`, "n must be a whole number, not a string"},
		{"whole", `{"n":null}`, "n must be a whole number, not null"},
		{"whole", `{}`, "n is missing"},
		{"whole", ``, "n is missing"},
		{"money", `{"n":99.5}`, allowed},
		{"money", `{"n":9950e-2}`, allowed},
		{"money", `{"n":99.49999999}`, allowed},
		{"money", `{"n":1}`, allowed},
		{"money", `{"n":99.500000000000001}`, "n is over the limit of 99.50"},
		{"money", `{"n":1e30}`, "n is over the limit of 99.50"},
		{"money", `{"n":0.99999}`, "n is under the minimum of 1.0"},
		{"money", `{"n":"5"}`, "n must be a number, not a string"},
		{"money", `{"n":{"floor":1}}`, "n must be a number, not an object"},
		{"money", `{}`, "n is missing"},
		{"money", `{"n":5,"N":500}`, ""},
		{"debt", `{"n":-0.49999}`, allowed},
		{"debt", `{"n":-0.50001}`, "n is under the minimum of -0.5"},
		{"debt", `{"n":-1e30}`, "n is under the minimum of -0.5"},
		{"word", `{"n":"x"}`, "n is not a permitted value"},
		{"word", `{"n":"c"}`, "n does not match the permitted pattern"},
		{"word", `{"n":1}`, "n must be a string, not a whole number"},
		{"guarded", `{"a":{}}`, "a.b is missing"},
		{"guarded", `{"a":{"b":[]}}`, "a.b must be a whole number, not a list"},
		{"secret", `{"n":"5"}`, ""},
	} {
		d := e.Check(callOf("u", c.tool, c.arguments))
		got := strings.TrimPrefix(strings.Join(d.Causes, "; "), "the argument ")
		if !strings.HasSuffix(d.Reason(), got) {
			t.Errorf("%s %s: the reason %q lacks the cause %q", c.tool, c.arguments, d.Reason(), got)
		}
		if d.Allowed {
			got = allowed
		}
		if got != c.want {
			t.Errorf("%s %s: got %q (%s), want %q", c.tool, c.arguments, got, d.Reason(), c.want)
		}
	}
	if r := callOf("u", "money", `{}`); !e.MayList(r) || !strings.Contains(e.Check(r).Reason(), "n >= 1.0 && n <= 99.50") {
		t.Errorf("got MayList %t and the reason %q, want true and the bounds", e.MayList(r), e.Check(r).Reason())
	}
}

func TestCallerIsToldNoUserIDAndNoNeedlessCedar(t *testing.T) {
	e := New(newStore(t, map[string]string{
		"a": `permit (principal == Agent::"A", action, resource);`,
		"n": `permit (principal, action, resource == Tool::"u/number") when { context.arguments.n <= 5 };`,
		"w": `permit (principal, action, resource == Tool::"u/word") when { context.arguments.w == "a" };`,
		"l": `permit (principal, action, resource == Tool::"u/list") when { ["x", "y"].contains(context.arguments.w) };`,
		"p": `permit (principal, action, resource == Tool::"u/path") when { context.arguments.w like "docs/*" };`,
		"s": `permit (principal, action, resource == Tool::"u/same") when { context.arguments.w == context.arguments.n };`,
	}))
	for _, c := range []struct{ agent, user, tool, want string }{
		{"B", "", "other", ""},
		{"B", "corp#ann", "other", " to agent B"},
		{"A", "corp#ann", "other", " to the user"},
		{raftfsm.AgentInteractive, "corp#ann", "other", ""},
		{"A", "corp#ann", "number", " to the user, because the argument n is over the limit of 5 (policy n)"},
		{"B", "", "word", `, because the argument w is not "a" (policy w)`},
		{"B", "", "list", `, because the argument w is not "x" or "y" (policy l)`},
		{"B", "", "path", `, because the argument w does not match "docs/*" (policy p)`},
		{"B", "", "same", `: the conditions of s do not hold (when { w == n }): the argument w is not a permitted value`},
	} {
		r := callOf("u", c.tool, `{"n":6,"w":"b"}`)
		r.Agent, r.User = c.agent, c.user
		if got, want := e.Check(r).ReasonForCaller(r), "no policy permits it"+c.want; got != want {
			t.Errorf("%s calls %s for %q: the reason is %q, want %q", c.agent, c.tool, c.user, got, want)
		}
	}
}

func TestRulesAcceptPatternsForUpstreams(t *testing.T) {
	for _, tools := range [][]string{{"crm-*/get"}, {"crm-*/get", "docs/*"}} {
		text := RulesToCedar([]raftfsm.PolicyRule{{Agents: []string{"A"}, Tools: tools}})
		s := newStore(t, map[string]string{"p": text})
		if _, err := Validate(s.Read(), "p", text); err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		e := New(s)
		for _, c := range []struct {
			upstream, tool   string
			allowed, reaches bool
		}{{"crm-eu", "get", true, true}, {"crm-eu", "put", false, true}, {"mail", "get", false, false}} {
			r := callOf(c.upstream, c.tool, "")
			if allowed, reaches := e.Check(r).Allowed, e.MayUse(r); allowed != c.allowed || reaches != c.reaches {
				t.Errorf("%v: got Allowed %t and MayUse %t, want %+v", tools, allowed, reaches, c)
			}
		}
	}
}
