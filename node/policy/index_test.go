package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cedar-policy/cedar-go"
	"github.com/cedar-policy/cedar-go/types"
	"github.com/go-json-experiment/json/jsontext"
	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// drawCondition generates a random Cedar condition. It mixes expressions by which the engine can index a policy, expressions that it cannot
// index, and expressions whose evaluation fails.
func drawCondition(t *rapid.T, depth int) string {
	kind := rapid.IntRange(0, 7).Draw(t, "kind")
	switch {
	case depth == 0 || kind < 2:
		return rapid.SampledFrom([]string{
			`resource == Tool::"crm/get"`, `Tool::"eng-a/put" == resource`, `resource == Upstream::"crm"`, `resource in Upstream::"eng-a"`,
			`resource in [Upstream::"crm", Label::"team=eng"]`, `resource in Label::"team=eng"`, `resource is Tool in Upstream::"crm"`,
			`resource is Prompt`, `resource.upstream like "eng-*"`, `resource.upstream == "eng-b"`, `["crm", "new"].contains(resource.upstream)`,
			`[Tool::"crm/put"].contains(resource)`, `resource.name like "g*"`, `resource in []`, `resource in [Upstream::"crm", 1]`,
			`resource.upstream in "crm"`, `"crm".contains(resource.upstream)`, `resource.nothing == 1`, `principal in Group::"corp#staff"`,
			`principal is User`, `principal in 1`, `context in Role::"one"`, `action == Action::"prompts/get"`, `context.arguments has n`,
			`context.arguments.n < 5`, `context has onBehalfOf`, `context.readOnly`, `context.time > datetime("2030-01-01")`,
			`Headers::"request".getTag("Tool") == resource.name`, `User::"corp#ann" in Group::"corp#staff"`, `true`, `1`,
		}).Draw(t, "test")
	case kind == 2:
		return "!(" + drawCondition(t, depth-1) + ")"
	case kind == 3:
		return fmt.Sprintf("(if %s then %s else %s)", drawCondition(t, depth-1), drawCondition(t, depth-1), drawCondition(t, depth-1))
	case kind < 6:
		return "(" + drawCondition(t, depth-1) + " || " + drawCondition(t, depth-1) + ")"
	}
	return "(" + drawCondition(t, depth-1) + " && " + drawCondition(t, depth-1) + ")"
}

func drawPolicy(t *rapid.T) string {
	pick := func(options ...string) string { return rapid.SampledFrom(options).Draw(t, "part") }
	if rapid.IntRange(0, 3).Draw(t, "rule") == 0 {
		tools := rapid.SliceOfN(rapid.SampledFrom([]string{"crm/get", "crm/p*", "eng-a/*", "eng-*/get", "*/put", "new/get"}), 1, 3)
		r := raftfsm.PolicyRule{Roles: []string{"one"}, Groups: []string{"corp#staff"}, Tools: tools.Draw(t, "tools")}
		if rapid.Bool().Draw(t, "limited") {
			r.Arguments = []raftfsm.PolicyArgument{{Name: "n", Max: new(int64(5))}}
		}
		return RulesToCedar([]raftfsm.PolicyRule{r})
	}
	text := fmt.Sprintf("%s (principal%s, action%s, resource%s)", pick("permit", "permit", "forbid"),
		pick("", "", ` == Agent::"A"`, ` in Role::"one"`, ` in Group::"corp#staff"`, ` is User`, ` is User in Role::"one"`),
		pick("", "", ` == Action::"tools/call"`, ` in [Action::"tools/call", Action::"prompts/get"]`, ` in Action::"prompts/get"`),
		pick("", "", "", ` in Upstream::"crm"`, ` in Label::"team=eng"`, ` is Tool`, ` is Tool in Upstream::"crm"`, ` == Tool::"crm/get"`,
			` == Upstream::"crm"`))
	for range rapid.IntRange(0, 2).Draw(t, "clauses") {
		text += pick(" when", " when", " unless") + " { " + drawCondition(t, 2) + " }"
	}
	return text + ";"
}

// decideWithoutIndex computes the expected decision by having the Cedar library evaluate all policies. It builds Cedar's inputs itself, so
// that it shares no code with the engine under test.
func decideWithoutIndex(all *cedar.PolicySet, r Request, n int) (isAllowed bool, reasons []string) {
	uid := func(kind types.EntityType, id string) types.EntityUID {
		return types.NewEntityUID(kind, types.String(id))
	}
	agent, user, upstream := uid("Agent", r.Agent), uid("User", r.User), uid("Upstream", r.Upstream)
	staff, one, headers := uid("Group", "corp#staff"), uid("Role", "one"), uid("Headers", "request")
	item := uid(map[string]types.EntityType{"tools/call": "Tool", "prompts/get": "Prompt"}[r.Action], r.Upstream+"/"+r.Item)
	entities := types.EntityMap{
		uid("Agent", "A"): {Parents: types.NewEntityUIDSet(one)}, staff: {Parents: types.NewEntityUIDSet(one)},
		uid("Upstream", "eng-a"): {Parents: types.NewEntityUIDSet(uid("Label", "team=eng"))},
		headers:                  {Tags: types.NewRecord(types.RecordMap{"Tool": types.String(r.Headers["Tool"])})},
		item: {
			Parents:    types.NewEntityUIDSet(upstream),
			Attributes: types.NewRecord(types.RecordMap{"name": types.String(r.Item), "upstream": types.String(r.Upstream)}),
		},
	}
	if len(r.Groups) > 0 {
		entities[user] = types.Entity{Parents: types.NewEntityUIDSet(staff)}
	}
	arguments := types.RecordMap{}
	if n >= 0 {
		arguments["n"] = types.Long(n)
	}
	context := types.RecordMap{
		"arguments": types.NewRecord(arguments), "time": types.NewDatetime(r.Time),
		"readOnly": types.Boolean(r.Hints.ReadOnly || r.Action != "tools/call"),
	}
	who := []types.EntityUID{agent}
	if r.User != "" {
		who, context["onBehalfOf"] = append(who, user), user
	}
	for _, principal := range who {
		verdict, diagnostic := cedar.Authorize(all, entities, cedar.Request{
			Principal: principal, Action: uid("Action", r.Action), Resource: item, Context: types.NewRecord(context),
		})
		isForbid := func(e cedar.DiagnosticError) bool { return all.Get(e.PolicyID).Effect() == cedar.Forbid }
		if verdict != cedar.Allow || slices.ContainsFunc(diagnostic.Errors, isForbid) {
			return false, nil
		}
		for _, reason := range diagnostic.Reasons {
			reasons = append(reasons, string(reason.PolicyID))
		}
	}
	return true, sortedSet(reasons)
}

// The requests share one engine, so that the test also detects wrongly cached results.
func TestPolicyIndexGivesTheSameDecisionsAsEvaluatingEveryPolicy(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, all := newStore(t, nil), cedar.NewPolicySet()
		for name, labels := range map[string]map[string]string{"crm": nil, "eng-a": {"team": "eng"}, "eng-b": nil} {
			s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, Labels: labels, Grant: raftfsm.GrantNone}})
		}
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "one", Agents: []string{"A"}, Groups: []string{"corp#staff"}}})
		texts := rapid.SliceOfN(rapid.Custom(drawPolicy), 1, 5).Draw(t, "policies")
		// Sometimes add a policy that permits everything. Otherwise most calls would be denied by default, which would hide
		// errors in forbid policies.
		if rapid.Bool().Draw(t, "everything") {
			texts = append(texts, "permit (principal, action, resource);")
		}
		texts = append(texts, "permit (principal, action, resource) when { false };")
		s.put("p", strings.Join(texts, "\n"))
		list, err := cedar.NewPolicyListFromBytes("p", []byte(strings.Join(texts, "\n")))
		if err != nil {
			t.Fatal(err)
		}
		for i, one := range list {
			all.Add(cedar.PolicyID(fmt.Sprint("p#", i+1)), one)
		}
		e := New(s)
		pick := func(options ...string) string { return rapid.SampledFrom(options).Draw(t, "part") }
		for range 12 {
			r := Request{
				Agent: pick("A", "B"), AgentIndex: 1, User: pick("", "corp#ann"), Action: pick("tools/call", "tools/call", "prompts/get"),
				Upstream: pick("crm", "eng-a", "eng-b", "new"), Item: pick("get", "put"),
			}
			for range 3 {
				n := rapid.IntRange(-1, 7).Draw(t, "n")
				r.Arguments = jsontext.Value(`{}`)
				if n >= 0 {
					r.Arguments = jsontext.Value(fmt.Sprintf(`{"n":%d}`, n))
				}
				r.Groups = nil
				if r.User != "" && rapid.Bool().Draw(t, "member") {
					r.Groups = []string{"corp#staff"}
				}
				r.Time = time.Date(rapid.IntRange(2029, 2030).Draw(t, "year"), 6, 1, 0, 0, 0, 0, time.UTC)
				r.Headers, r.Hints = map[string]string{"Tool": pick("get", "put")}, Hints{IsSet: true, ReadOnly: rapid.Bool().Draw(t, "readOnly")}
				want, reasons := decideWithoutIndex(all, r, n)
				got := e.Check(r)
				if got.Allowed != want || (want && !slices.Equal(sortedSet(slices.Clone(got.Policies)), reasons)) {
					t.Fatalf("Check(%+v) = %+v, want allowed = %v by %v", r, got, want, reasons)
				}
				if mayList, mayUse := e.MayList(r), e.MayUse(r); want && !(mayList && mayUse) {
					t.Fatalf("%+v is allowed, but MayList = %v and MayUse = %v", r, mayList, mayUse)
				}
			}
		}
	})
}

// Each case has a policy that checks the argument "id" of certain tools. That policy must have no effect on calls to a
// tool that it does not cover.
func TestPolicyAboutOtherToolsDoesNotAffectACall(t *testing.T) {
	rule := func(tools ...string) string {
		return RulesToCedar([]raftfsm.PolicyRule{{
			Agents: []string{"A"}, Tools: tools, Arguments: []raftfsm.PolicyArgument{{Name: "id", Max: new(int64(5))}},
			Approval: &raftfsm.PolicyApproval{By: "leads"},
		}})
	}
	const tooLarge = `context.arguments has id && context.arguments.id > 5`
	for name, c := range map[string]struct{ cedar, sparedTool string }{
		"a rule with two tools":   {rule("eng/a", "eng/b"), "eng/c"},
		"a rule with a pattern":   {rule("eng/a*"), "eng/c"},
		"a pattern of upstreams":  {rule("eng*/*"), "crm/a"},
		"a type and an upstream":  {`forbid (principal, action, resource is Tool in Upstream::"eng") when { ` + tooLarge + ` };`, "crm/a"},
		"an upstream tested last": {`permit (principal, action, resource) when { ` + tooLarge + ` && resource.upstream == "eng" };`, "crm/a"},
		"an exception":            {`forbid (principal, action, resource) unless { resource.name != "a" } when { ` + tooLarge + ` };`, "eng/c"},
	} {
		t.Run(name, func(t *testing.T) {
			e := New(newStore(t, map[string]string{"all": `permit (principal, action, resource);`, "other": c.cedar}))
			r := Request{Agent: "A", Action: "tools/call", Upstream: "eng", Item: "a", Arguments: jsontext.Value(`{"ID":9}`)}
			if d := e.Check(r); d.Allowed || !strings.Contains(d.Reason(), "differs only in case") {
				t.Errorf("eng/a with the argument ID: got %+v, want a refusal of its case", d)
			}
			for _, r.Upstream = range []string{"crm", strings.Split(c.sparedTool, "/")[0]} {
				r.Item = strings.Split(c.sparedTool, "/")[1]
				if !e.Check(r).Allowed {
					t.Errorf("%s/%s is denied: %s", r.Upstream, r.Item, e.Check(r).Reason())
				}
			}
		})
	}
}

func TestUserWithUnknownGroupsIsDeniedOnlyAtUpstreamsThatForbidAGroup(t *testing.T) {
	e := New(newStore(t, map[string]string{"p": `permit (principal, action, resource);
		forbid (principal, action, resource) when { principal in Group::"corp#guests" && resource in Upstream::"eng" };`}))
	for upstream, want := range map[string]bool{"eng": false, "crm": true} {
		r := Request{
			Agent: "A", User: "corp#ann", Facts: person.Facts{GroupsUnknown: "the directory is down"},
			Action: "tools/call", Upstream: upstream, Item: "a",
		}
		if d := e.Check(r); d.Allowed != want {
			t.Errorf("%s: got %+v, want allowed = %v", upstream, d, want)
		}
	}
}

func TestToolHintsAreNeededOnlyIfAPolicyReadsThem(t *testing.T) {
	e := New(newStore(t, map[string]string{"p": `permit (principal, action, resource in Upstream::"eng") when { context.readOnly };`}))
	if eng, crm := e.ReadsHints(Version{}, "eng"), e.ReadsHints(Version{}, "crm"); !eng || crm {
		t.Errorf("ReadsHints is %v at eng and %v at crm, want true and false", eng, crm)
	}
}

// The test measures cost in allocations, because they do not depend on the load of the machine.
func TestCostOfAPolicyDecisionDoesNotDependOnRulesAboutOtherUpstreams(t *testing.T) {
	r := Request{
		Agent: raftfsm.AgentInteractive, User: "corp#ann", Action: "tools/call", Upstream: "u0", Item: "a", Arguments: jsontext.Value(`{"n":1}`),
	}
	for i := range 20 {
		r.Groups = append(r.Groups, fmt.Sprint("corp#g", i))
	}
	engine := func(rules int) *Engine {
		s := newStore(t, nil)
		s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u0", Grant: raftfsm.GrantNone}})
		for i := range rules {
			u := fmt.Sprint("u", i)
			s.put(u, RulesToCedar([]raftfsm.PolicyRule{{
				Groups: []string{r.Groups[i%20]}, Tools: []string{u + "/a", u + "/b*", u + "-*/c"},
				Arguments: []raftfsm.PolicyArgument{{Name: "n", Max: new(int64(5))}},
			}}))
		}
		s.put("headers", `forbid (principal, action, resource in Upstream::"u1") when { context.headers.hasTag("X") };`)
		return New(s)
	}
	few, many := engine(2), engine(200)
	for name, ask := range map[string]func(*Engine, Request) bool{
		"Check": func(e *Engine, r Request) bool { return e.Check(r).Allowed }, "MayList": (*Engine).MayList, "MayUse": (*Engine).MayUse,
	} {
		cost := func(e *Engine, r Request) float64 {
			return testing.AllocsPerRun(20, func() {
				if !ask(e, r) {
					t.Fatalf("%s is false, want true", name)
				}
			})
		}
		cold := cost(few, r)
		if got := cost(many, r); got > cold*1.1 {
			t.Errorf("%s makes %v allocations among 200 rules, want about %v as among 2", name, got, cold)
		}
		stored := r
		stored.AgentIndex = 1
		if got := cost(many, stored); name != "Check" && got > cold/10 {
			t.Errorf("%s makes %v allocations when it is repeated, and %v at first: want a cached result", name, got, cold)
		}
	}
}
