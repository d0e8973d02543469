package policy

import (
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSharedEvaluationsChangeNoOutlook(t *testing.T) {
	aboutCallers := rapid.SampledFrom([]string{
		"", `principal.email like "ann*"`, `context.onBehalfOf == User::"corp#ann"`, `principal in Role::"one"`, `principal is Agent`,
		`principal in Provider::"corp"`, `principal != Agent::"A"`, `context has onBehalfOf`, `context.workload.hasTag("ref")`,
		`if context.arguments has n then principal is User else context.era == "modern"`,
	})
	user := func(id string, facts person.Facts) Request {
		return Request{Agent: raftfsm.AgentInteractive, User: id, Facts: facts}
	}
	callers := []Request{
		{Agent: "A"},
		{Agent: "B"},
		{Agent: "C", Roles: []string{"one"}, mayBeWorkload: true},
		{Agent: "A", User: "corp#bob"},
		{Agent: "B", Hints: Hints{IsSet: true, ReadOnly: true}},
		user("corp#ann", person.Facts{Email: "ann@corp.example", Groups: []string{"corp#staff"}}),
		user("corp#bob", person.Facts{Groups: []string{"corp#staff"}}),
		user("corp#eve", person.Facts{GroupsUnknown: "too old"}),
		user("other#ann", person.Facts{}),
	}
	rapid.Check(t, func(t *rapid.T) {
		texts := rapid.SliceOfN(rapid.Custom(drawPolicy), 1, 4).Draw(t, "policies")
		if condition := aboutCallers.Draw(t, "condition"); condition != "" {
			texts = append(texts, "forbid (principal, action, resource) when { "+condition+" };")
		}
		s := newStore(t, map[string]string{"p": strings.Join(texts, "\n") + permitAll})
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "one", Agents: []string{"A"}, Groups: []string{"corp#staff"}}})
		version, _ := New(s).Current()
		shared := Evaluations{}
		for _, r := range rapid.Permutation(callers).Draw(t, "callers") {
			sharing, alone := version.Survey(r), version.Survey(r)
			sharing.Share(shared)
			for _, upstream := range []string{"crm", "eng-a"} {
				for _, item := range []string{"", "get", "put"} {
					got, want := sharing.Outlook(actionCallTool, upstream, item), alone.Outlook(actionCallTool, upstream, item)
					if !reflect.DeepEqual(got, want) {
						t.Fatalf("%+v at %s/%s: got %+v, want %+v", r, upstream, item, got, want)
					}
				}
			}
		}
	})
}

func TestStatementIsEvaluatedOnceForAllItsHolders(t *testing.T) {
	s := newStore(t, map[string]string{"p": `permit (principal in Role::"desk", action, resource) when { context.arguments.n < 5 };`})
	version, _ := New(s).Current()
	cost := func(shared Evaluations) float64 {
		return testing.AllocsPerRun(10, func() {
			survey := version.Survey(Request{Agent: "A", Roles: []string{"desk"}})
			survey.Share(shared)
			for _, tool := range []string{"get", "put", "list"} {
				if got := survey.Outlook(actionCallTool, "crm", tool).Verdict; got != policytext.Conditional {
					t.Fatalf("the outlook is %s, want %s", got, policytext.Conditional)
				}
			}
		})
	}
	if sharing, alone := cost(Evaluations{}), cost(nil); sharing > alone/3 {
		t.Errorf("a further holder makes %v allocations, and %v without sharing: want at most a third", sharing, alone)
	}
}
