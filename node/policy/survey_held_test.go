package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSurveyFindsTheStatementsOfLabelsAndPatternsThatCallsMeet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newStore(t, nil)
		upstreams := []string{"crm", "eng-a", "eng-b"}
		for _, name := range upstreams {
			labels := map[string]map[string]string{"eng-a": {"team": "eng"}}[name]
			s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, Labels: labels, Grant: raftfsm.GrantNone}})
		}
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "one", Agents: []string{"A"}, Groups: []string{"corp#staff"}}})
		texts := rapid.SliceOfN(rapid.Custom(drawPolicy), 1, 5).Draw(t, "policies")
		s.put("p", strings.Join(texts, "\n")+rapid.SampledFrom([]string{"", permitAll}).Draw(t, "rest"))
		engine := New(s)
		for _, r := range []Request{
			{Agent: "A"},
			{Agent: "B"},
			{Agent: raftfsm.AgentInteractive, User: "corp#ann", Facts: person.Facts{Groups: []string{"corp#staff"}}},
		} {
			r.Action, r.Arguments, r.Time = actionCallTool, []byte(`{"n":1}`), time.Unix(0, 0)
			survey := surveyOf(s, r)
			for _, r.Item = range []string{"get", "put"} {
				for _, r.Upstream = range upstreams {
					checkOutlook(t, survey, r, engine.Check(r))
					if survey.MayConcern(r.Upstream) && !slices.Contains(survey.Upstreams(), r.Upstream) {
						t.Fatalf("Upstreams is %q, but MayConcern is true for %+v", survey.Upstreams(), r)
					}
				}
			}
		}
	})
}

func TestCostOfASurveyDoesNotDependOnRulesAboutOtherUpstreams(t *testing.T) {
	cost := func(others int) float64 {
		s := newStore(t, map[string]string{"own": `permit (principal == Agent::"A", action, resource in Upstream::"crm");`})
		s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", Grant: raftfsm.GrantNone}})
		for i := range others {
			u := fmt.Sprint("u", i)
			s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: u, Grant: raftfsm.GrantNone}})
			s.put(u, RulesToCedar([]raftfsm.PolicyRule{
				{Deny: true, Everyone: true, Tools: []string{u + "/a"}}, {Deny: true, Everyone: true, Tools: []string{u + "-*/b"}},
			}))
		}
		version, _ := New(s).Current()
		return testing.AllocsPerRun(5, func() {
			survey := version.Survey(Request{Agent: "A"})
			if got := survey.Upstreams(); !slices.Equal(got, []string{"crm"}) || survey.MayConcern("u0") {
				t.Fatalf("Upstreams is %q, and MayConcern at u0 is %t; want only crm, and false", got, survey.MayConcern("u0"))
			}
			if got := survey.Outlook(actionCallTool, "crm", "get").Verdict; got != policytext.Allowed {
				t.Fatalf("the outlook is %s, want %s", got, policytext.Allowed)
			}
		})
	}
	if few, many := cost(2), cost(200); many > few*1.1 {
		t.Errorf("a survey makes %v allocations among 200 upstreams, want about %v as among 2", many, few)
	}
}
