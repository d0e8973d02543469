package policy

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestToolsOfOneClassHaveTheSameOutlook(t *testing.T) {
	aboutTools := rapid.SampledFrom([]string{
		`false`, `resource.name == "list"`, `["list", "post"].contains(resource.name)`, `context.arguments.n == resource.name`,
		`context.destructive`, `context.readOnly && context.arguments.n < 5`, `resource in [Tool::"crm/list", Tool::"eng-a/post"]`,
		`Tool::"crm/list" == resource`, `Tool::"crm/list" has name`, `{a: Tool::"crm/list"}.a in Upstream::"crm"`,
		`context.arguments.n < 5 || resource.name like "*st"`, `if context.arguments has n then resource == Tool::"crm/list" else false`,
		`resource is Tool in Tool::"crm/post"`, `resource in context.arguments.n`, `resource.missing`, `resource.name like "l*" && 1`,
		`principal in Group::"corp#staff" && resource.name like "p*"`, `principal != Agent::"A" && resource == Tool::"crm/post"`,
	})
	callers := []Request{
		{Agent: "A"},
		{Agent: "B"},
		{Agent: "A", User: "corp#bob"},
		{Agent: raftfsm.AgentInteractive, User: "corp#ann", Facts: person.Facts{Groups: []string{"corp#staff"}}},
		{Agent: raftfsm.AgentInteractive, User: "corp#eve", Facts: person.Facts{GroupsUnknown: "too old"}},
	}
	tools := []raftfsm.Tool{
		{Name: "drop", Destructive: true},
		{Name: "find", ReadOnly: true},
		{Name: "get"},
		{Name: "list"},
		{Name: "make"},
		{Name: "post"},
		{Name: "put"},
		{Name: "send"},
	}
	for i := range tools {
		tools[i].Digest = []byte("d")
	}
	rapid.Check(t, func(t *rapid.T) {
		texts := rapid.SliceOfN(rapid.Custom(drawPolicy), 0, 3).Draw(t, "policies")
		effect := rapid.SampledFrom([]string{"permit", "forbid"}).Draw(t, "effect")
		texts = append(texts, effect+" (principal, action, resource) when { "+aboutTools.Draw(t, "condition")+" };")
		s := newStore(t, map[string]string{"p": strings.Join(texts, "\n") + permitAll})
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "one", Agents: []string{"A"}, Groups: []string{"corp#staff"}}})
		upstreams := []string{"crm", "eng-a"}
		for _, name := range upstreams {
			s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, URL: "https://u.example", Grant: raftfsm.GrantNone}})
			s.apply(&raftfsm.PutTools{Upstream: name, Tools: tools})
		}
		version, _ := New(s).Current()
		classes := version.ToolClasses()
		for _, r := range callers {
			for _, upstream := range upstreams {
				survey, outlooks := version.Survey(r), map[int]Outlook{}
				for _, tool := range tools {
					class, got := classes.Of(upstream, tool.Name), survey.Outlook(actionCallTool, upstream, tool.Name)
					if want, ok := outlooks[class]; ok && !reflect.DeepEqual(got, want) {
						t.Fatalf("%+v at %s/%s: got %+v, but another tool of the class has %+v", r, upstream, tool.Name, got, want)
					}
					outlooks[class] = got
				}
			}
		}
	})
}

func TestToolsThatRulesTreatAlikeShareAClass(t *testing.T) {
	s := newStore(t, map[string]string{"p": RulesToCedar([]raftfsm.PolicyRule{
		{Agents: []string{"A"}, Tools: []string{"crm/get*", "c*/put", "hr/*"}},
		{Agents: []string{"B"}, Tools: []string{"crm/*", "hr/list"}},
		{Deny: true, Everyone: true, Tools: []string{"crm/drop"}},
	})})
	version, _ := New(s).Current()
	classes := version.ToolClasses()
	var numbers []int
	for _, tool := range []string{"getA", "list", "getB", "put", "drop", "send"} {
		numbers = append(numbers, classes.Of("crm", tool))
	}
	if got, want := fmt.Sprint(numbers), "[0 1 0 2 3 1]"; got != want {
		t.Errorf("got the classes %s, want %s", got, want)
	}
}
