package policy

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func surveyOf(s *store, r Request) *Survey {
	version, _ := New(s).Current()
	return version.Survey(r)
}

func TestToolAccessReportIncludesTheVerdictAndItsConditions(t *testing.T) {
	rule := raftfsm.PolicyRule{Roles: []string{"desk"}, Tools: []string{"crm/other", "crm/get"}}
	const unlessDesk = ` unless { principal in Role::"desk" };`
	limited, approved := rule, rule
	limited.Arguments = []raftfsm.PolicyArgument{{Name: "n", Max: new(int64(5))}}
	approved.Approval = &raftfsm.PolicyApproval{By: "leads", Unless: limited.Arguments}
	for _, c := range []struct{ name, text, want string }{
		{"another tool", `permit (principal, action, resource == Tool::"crm/other");`, "denied"},
		{"the upstream itself", `permit (principal, action, resource == Upstream::"crm");`, "denied"},
		{"a list of tools", RulesToCedar([]raftfsm.PolicyRule{rule}), "allowed [role desk: ]"},
		{"a limit", RulesToCedar([]raftfsm.PolicyRule{limited}), "conditional [role desk: when { n <= 5 }]"},
		{
			"an approval above a limit", RulesToCedar([]raftfsm.PolicyRule{approved}),
			"conditional [role desk: ] [role desk: needs approval by role leads unless { n <= 5.0 }]",
		},
		{
			"an approval", permitAll + `@approval("user") forbid (principal is Agent, action, resource);`,
			"approval [every agent: needs confirmation by the user] [everyone: ]",
		},
		{"a forbid", permitAll + `forbid (principal == Agent::"A", action, resource);`, "denied [agent A: forbidden] [everyone: ]"},
		{"a forbid for others", permitAll + `forbid (principal, action, resource) when { context.readOnly };`, "allowed [everyone: ]"},
		{
			"a type error before an exception", permitAll + `forbid (principal, action, resource) when { context in Role::"a" }` + unlessDesk,
			`conditional [everyone: ] [everyone: forbidden if this cannot be evaluated: when { context in Role::"a" }]`,
		},
		{
			"an argument before an exception", permitAll + `forbid (principal, action, resource) when { context.arguments.n > 5 }` + unlessDesk,
			"conditional [everyone: ] [everyone: forbidden if this cannot be evaluated: when { n > 5 }]",
		},
		{
			"a guarded comparison before an exception", permitAll + `forbid (principal, action, resource)
				when { context.arguments has env && context.arguments.env == "prod" }` + unlessDesk, "allowed [everyone: ]",
		},
		{
			"a guarded argument of any type before an exception", permitAll + `forbid (principal, action, resource)
				when { context.arguments has n && context.arguments.n > 5 }` + unlessDesk,
			"conditional [everyone: ] [everyone: forbidden if this cannot be evaluated: when { n > 5 }]",
		},
		{
			"tests that cannot fail before an exception", permitAll + `forbid (principal, action, resource) when { context.arguments has n ||
				!context.network.isLoopback() || context.time.toTime() > duration("18h") }` + unlessDesk, "allowed [everyone: ]",
		},
		{
			"a confidential condition", `permit (principal, action, resource) when { context.network.isInRange(ip("10.0.0.0/8")) };`,
			`conditional [everyone: when { context.network.isInRange(ip("10.0.0.0/8")) }]`,
		},
	} {
		s := newStore(t, map[string]string{"p": c.text})
		o := surveyOf(s, Request{Agent: "A", Roles: []string{"desk"}}).Outlook("tools/call", "crm", "get")
		got := o.Verdict
		for _, clause := range o.Clauses {
			got += fmt.Sprintf(" [%s: %s]", clause.Holder, clause.Terms())
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestToolAccessReportIsConsistentWithActualPolicyDecisions(t *testing.T) {
	statement := rapid.Custom(func(t *rapid.T) string {
		pick := func(of ...string) string { return rapid.SampledFrom(of).Draw(t, "part") }
		test := func() string {
			return pick("true", "context.arguments.n > 5", "context.arguments has n", `resource.name like "g*"`, `resource in Upstream::"crm"`,
				`resource == Tool::"crm/get"`, "context.destructive", `context.era == "legacy"`, "context has onBehalfOf", `principal in Group::"i#g"`,
				`context.network.isInRange(ip("10.0.0.0/8"))`, `Headers::"request".hasTag("x")`, `context.headers.hasTag("x")`)
		}
		return fmt.Sprintf("%s (principal%s, action%s, resource%s) %s { %s %s %s };\n",
			pick("permit", "permit", "forbid", `@approval("leads") forbid`), pick("", "", ` in Role::"desk"`, " is User", ` in Group::"i#g"`),
			pick("", ` == Action::"tools/call"`), pick("", ` in Upstream::"crm"`, ` == Tool::"crm/get"`, ` is Tool in Upstream::"crm"`),
			pick("when", "when", "unless"), test(), pick("&&", "||"), test())
	})
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOfN(statement, 1, 3).Draw(t, "statements"), "")
		text += rapid.SampledFrom([]string{"", permitAll}).Draw(t, "rest")
		s := newStore(t, map[string]string{"p": text})
		engine := New(s)
		for _, r := range []Request{
			{Agent: "A", Roles: []string{"desk"}},
			{Agent: raftfsm.AgentInteractive, User: "i#u", Facts: person.Facts{Groups: []string{"i#g"}}},
			{Agent: raftfsm.AgentInteractive, User: "i#u", Facts: person.Facts{GroupsUnknown: "too old"}},
		} {
			survey := surveyOf(s, r)
			for _, target := range []string{"tools/call crm get", "tools/call crm put", "tools/call hr get", "prompts/get crm get"} {
				fmt.Sscan(target, &r.Action, &r.Upstream, &r.Item)
				for _, arguments := range []string{`{}`, `{"n":1}`, `{"n":9}`} {
					r.Arguments = []byte(arguments)
					r.Era = "modern"
					r.Network = netip.Addr{}
					r.Headers = nil
					r.Time = time.Unix(0, 0)
					other := r
					other.Era = "legacy"
					other.Network = netip.MustParseAddr("10.0.0.1")
					other.Headers = map[string]string{"x": "1"}
					checkOutlook(t, survey, r, engine.Check(r))
					checkOutlook(t, survey, other, engine.Check(other))
				}
			}
		}
	})
}

func checkOutlook(t *rapid.T, survey *Survey, r Request, d Decision) {
	passes := d.Allowed || d.NeedsApproval()
	if passes && !survey.MayConcern(r.Upstream) {
		t.Fatalf("MayConcern is false, but %+v passes", r)
	}
	for _, item := range []string{r.Item, ""} {
		verdict := survey.Outlook(r.Action, r.Upstream, item).Verdict
		if (verdict == policytext.Allowed && !d.Allowed) || (verdict == policytext.Denied && passes) ||
			(verdict == policytext.AfterApproval && d.Allowed) {
			t.Fatalf("the outlook of %q is %s, but %+v is decided as %+v", item, verdict, r, d)
		}
	}
}
