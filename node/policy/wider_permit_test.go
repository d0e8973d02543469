package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json/jsontext"
	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func permitOfGet(limits []raftfsm.PolicyArgument, until string) raftfsm.PolicyRule {
	return raftfsm.PolicyRule{Agents: []string{"A"}, Tools: []string{"crm/get", "crm/find_*"}, Arguments: limits, Until: until}
}

func TestOutlookShowsOnlyTheTermsThatBindTheCaller(t *testing.T) {
	const early, late, earlyEnd = "2030-01-01", "2031-01-01", "2030-01-02T00:00:00Z"
	oneOf := func(values ...string) []raftfsm.PolicyArgument {
		return []raftfsm.PolicyArgument{{Name: "n", OneOf: values}}
	}
	like := func(pattern string) []raftfsm.PolicyArgument {
		return []raftfsm.PolicyArgument{{Name: "n", Like: pattern}}
	}
	between := func(low, high int64) []raftfsm.PolicyArgument {
		return []raftfsm.PolicyArgument{{Name: "n", Min: &low, Max: &high}}
	}
	fractions := []raftfsm.PolicyArgument{{Name: "n", MaxDecimal: "500.5"}}
	for _, c := range []struct {
		first, second raftfsm.PolicyRule
		want          string
		isDefeated    bool // the second permit is wider than the terms of the first
	}{
		{permitOfGet(atMostOf(100), ""), permitOfGet(nil, ""), "", true},
		{permitOfGet(atMostOf(100), ""), permitOfGet(atMostOf(500), ""), "when { n <= 500 }", true},
		{permitOfGet(atMostOf(100), ""), permitOfGet(fractions, ""), "when { n <= 500.5 }", true},
		{permitOfGet(atMostOf(500), ""), permitOfGet(atMostOf(100), ""), "when { n <= 500 }", false},
		{permitOfGet(atMostOf(100), ""), permitOfGet(atMostOf(100), ""), "when { n <= 100 }", false},
		{permitOfGet(atMostOf(100), ""), permitOfGet(atMostOf(100), early), "when { n <= 100 }", false},
		{permitOfGet(atMostOf(100), ""), permitOfGet(nil, early), "from " + earlyEnd + " when { n <= 100 }; or until " + earlyEnd, true},
		{permitOfGet(atMostOf(100), ""), permitOfGet(between(1, 500), ""), "when { n <= 100 }; or when { n >= 1 && n <= 500 }", true},
		{permitOfGet(atMostOf(100), ""), permitOfGet(between(101, 500), ""), "when { n <= 100 }; or when { n >= 101 && n <= 500 }", false},
		{permitOfGet(nil, early), permitOfGet(nil, ""), "", true},
		{permitOfGet(nil, late), permitOfGet(nil, early), "until 2031-01-02T00:00:00Z", false},
		{permitOfGet(oneOf("a"), ""), permitOfGet(oneOf("b"), ""), `when { ["a"].contains(n) }; or when { ["b"].contains(n) }`, false},
		{permitOfGet(oneOf("a"), ""), permitOfGet(oneOf("b", "a"), ""), `when { ["b", "a"].contains(n) }`, true},
		{permitOfGet(oneOf("a/x"), ""), permitOfGet(like("a/*"), ""), `when { n like "a/*" }`, true},
		{permitOfGet(like("a/x*"), ""), permitOfGet(like("a/*"), ""), `when { n like "a/*" }`, true},
	} {
		s := newStore(t, nil)
		s.putRules("first", c.first)
		s.putRules("second", c.second)
		survey := surveyOf(s, Request{Agent: "A", Time: time.Date(2029, 1, 1, 0, 0, 0, 0, time.UTC)})
		var terms []string
		for _, clause := range survey.Outlook(actionCallTool, "crm", "get").Clauses {
			if text := clause.Terms(); text != "" {
				terms = append(terms, text)
			}
		}
		_, isDefeated := survey.WiderPermit("crm", "get", NewTerms(c.first))
		if got := strings.Join(terms, "; "); got != c.want || isDefeated != c.isDefeated {
			t.Errorf("got the terms %q (defeated: %t), want %q (%t), for\n%s", got, isDefeated, c.want, c.isDefeated,
				RulesToCedar([]raftfsm.PolicyRule{c.first, c.second}))
		}
	}
}

func TestPermitsWithVoidTermsChangeNoDecision(t *testing.T) {
	limits := [][]raftfsm.PolicyArgument{
		nil, atMostOf(5), atMostOf(50),
		{{Name: "n", Min: new(int64(-3))}},
		{{Name: "n", MaxDecimal: "50.0"}},
		{{Name: "n", MinDecimal: "-0.5"}},
		{{Name: "n", OneOf: []string{"ab"}}},
		{{Name: "n", OneOf: []string{"ab", "c*"}}},
		{{Name: "n", Like: "a*"}},
		{{Name: "n", Like: "c*"}},
		{{Name: "m", Max: new(int64(5))}, {Name: "n", Max: new(int64(5))}},
	}
	start := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	rapid.Check(t, func(t *rapid.T) {
		all := newStore(t, nil)
		rules := map[string]raftfsm.PolicyRule{}
		for i := range rapid.IntRange(2, 4).Draw(t, "permits") {
			name := fmt.Sprint("p", i)
			until := rapid.SampledFrom([]string{"", "2030-01-01", "2030-01-02"}).Draw(t, "until")
			rules[name] = permitOfGet(rapid.SampledFrom(limits).Draw(t, "limits"), until)
			all.putRules(name, rules[name])
		}
		clauses := surveyOf(all, Request{Agent: "A", Time: start}).Outlook(actionCallTool, "crm", "get").Clauses
		for day := range 3 {
			now := start.AddDate(0, 0, day)
			shown := newStore(t, nil)
			for _, c := range slices.DeleteFunc(slices.Clone(clauses),
				func(c policytext.Clause) bool { return c.OverriddenBy != "" || now.Before(c.From) }) {
				shown.putRules(c.Policy, rules[c.Policy])
			}
			engines := [2]*Engine{New(all), New(shown)}
			for _, value := range strings.Fields(`-9 -1 1 1.5 1,"m":1 20 99 "ab" "ax" "cx" "c*" "z"`) {
				r := Request{Agent: "A", Action: actionCallTool, Upstream: "crm", Item: "get", Time: now}
				r.Arguments = jsontext.Value(`{"n":` + value + `}`)
				if got, want := engines[1].Check(r).Allowed, engines[0].Check(r).Allowed; got != want {
					t.Fatalf("on day %d, the terms %+v allow %s: %t, want %t", day, clauses, r.Arguments, got, want)
				}
			}
		}
	})
}

func TestPreviewKnowsThatALimitBesideAWiderPermitChangesNothing(t *testing.T) {
	s := newStore(t, nil)
	s.putRules("wide", permitOfGet(nil, ""))
	before := s.Read()
	r := Request{Agent: "A", Action: actionCallTool, Upstream: "crm", Item: "get"}
	s.putRules("cap", permitOfGet(atMostOf(100), ""))
	if _, then := New(s).Preview(before, s.Read()).Compare(r, r, false); then != policytext.Allowed {
		t.Errorf("with a limit in a permit, the call %s, want it allowed", then)
	}
	s.putRules("cap", raftfsm.PolicyRule{Deny: true, Everyone: true, Tools: []string{"crm/get"}, Unless: atMostOf(100)})
	if _, then := New(s).Preview(before, s.Read()).Compare(r, r, false); then != policytext.Depends+"the arguments" {
		t.Errorf("with a limit in a deny rule, the call is %s, want it to depend on the arguments", then)
	}
}
