package policy

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A caller must be kept away from an upstream unless some tool, prompt or resource there is permitted, however the policies are written.
func TestCallerMayUseAnUpstreamOnlyIfSomeItemIsPermitted(t *testing.T) {
	rules := RulesToCedar([]raftfsm.PolicyRule{{
		Agents: []string{"a"}, Tools: []string{"crm/get_customer", "crm/search_*"}, Resources: []string{"files/x"},
	}})
	const all, to = `permit (principal, action, resource); `, `permit (principal == Agent::"a", action, resource)`
	for name, c := range map[string]struct {
		cedar string
		// uses lists which of the upstreams "crm", "files" and "mail" the caller must be allowed to use.
		uses []string
	}{
		"rules for several tools": {rules, []string{"crm", "files"}},
		"one tool":                {`permit (principal, action, resource == Tool::"crm/get");`, []string{"crm"}},
		"tools by name":           {to + ` when { resource == Tool::"crm/get" || Tool::"mail/send" == resource };`, []string{"crm", "mail"}},
		"a name of another kind": {
			`permit (principal, action == Action::"tools/call", resource) when { resource == Prompt::"crm/get" };`, nil,
		},
		"upstreams":                   {to + ` when { resource in [Upstream::"crm", Upstream::"files"] };`, []string{"crm", "files"}},
		"all but one upstream":        {to + ` unless { resource in Upstream::"crm" };`, []string{"files", "mail"}},
		"a label":                     {to + ` when { resource in Label::"team=finance" };`, []string{"mail"}},
		"names in an upstream":        {to + ` when { resource is Tool in Upstream::"crm" && resource.name like "get*" };`, []string{"crm"}},
		"the upstream itself":         {to + ` when { resource == Upstream::"crm" };`, nil},
		"everything but one upstream": {all + `forbid (principal, action, resource in Upstream::"crm");`, []string{"files", "mail"}},
		"one tool is forbidden":       {all + `forbid (principal, action, resource == Tool::"crm/get");`, []string{"crm", "files", "mail"}},
		"one kind is forbidden":       {all + `forbid (principal, action, resource is Tool);`, []string{"crm", "files", "mail"}},
		"one kind is forbidden at one upstream": {
			all + `forbid (principal, action, resource is Tool in Upstream::"crm");`, []string{"crm", "files", "mail"},
		},
		"tools that write": {to + ` when { !context.readOnly && resource.upstream == "crm" };`, []string{"crm"}},
		"forbidden with any arguments": {
			all + `forbid (principal, action, resource) when { resource in Upstream::"crm" };`, []string{"files", "mail"},
		},
		"forbidden with some": {
			all + `forbid (principal, action, resource) when { context.arguments has x };`, []string{"crm", "files", "mail"},
		},
		"forbidden to others": {all + `forbid (principal == Agent::"b", action, resource);`, []string{"crm", "files", "mail"}},
		"nothing":             {`permit (principal == Agent::"b", action, resource);`, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, map[string]string{"p": c.cedar})
			s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
				Name: "mail", Grant: raftfsm.GrantNone, Labels: map[string]string{"team": "finance"},
			}})
			e := New(s)
			uses := map[string]bool{}
			for _, upstream := range c.uses {
				uses[upstream] = true
			}
			for _, upstream := range []string{"crm", "files", "mail"} {
				if got := e.MayUse(Request{Agent: "a", Upstream: upstream}); got != uses[upstream] {
					t.Errorf("%s: %v, want %v", upstream, got, uses[upstream])
				}
			}
		})
	}
}

func TestMayUseSoonIsTrueIfPoliciesCouldAllowARequestWithinAWeek(t *testing.T) {
	const permit, office = `permit (principal is User, action, resource)`, `{ context.network.isInRange(ip("10.0.0.0/8")) };`
	const forbid = permit + `; forbid (principal, action, resource)`
	for cedar, want := range map[string]bool{
		permit + ` when ` + office:                    true,
		forbid + ` unless ` + office:                  true,
		permit + ` when { context.era == "legacy" };`: true,
		permit + ` when { context.headers.hasTag("X-Tenant") && context.headers.getTag("X-Tenant") == "a" };`: true,
		permit + ` when { context.time.toTime() >= duration("8h") };`:                                         true,
		forbid + ` when { context.time < datetime("2030-01-04") };`:                                           true,
		permit + ` when { context.time < datetime("2029-12-31") };`:                                           false,
		permit + ` when { context.time > datetime("2030-02-01") };`:                                           false,
		permit + ` when { principal.subject == "bob" } when ` + office:                                        false,
		forbid + `;`: false,
	} {
		r := Request{Agent: raftfsm.AgentInteractive, User: "corp#ada", Upstream: "crm", Time: time.Date(2030, 1, 1, 2, 0, 0, 0, time.UTC)}
		if got := New(newStore(t, map[string]string{"p": cedar})).MayUseSoon(r); got != want {
			t.Errorf("MayUseSoon = %v, want %v, under %s", got, want, cedar)
		}
	}
}

// UserMayUseSoon reports whether the policies could let a user use an upstream within the next week.
func TestUserMayUseSoonIgnoresTheAgentsPermissions(t *testing.T) {
	e := New(newStore(t, map[string]string{"p": `permit (principal == User::"corp#ada", action, resource);`}))
	for user, want := range map[string]bool{"corp#ada": true, "corp#bob": false} {
		r := Request{Agent: "Unpermitted", User: user, Upstream: "crm", Time: time.Now()}
		if got := e.UserMayUseSoon(r); got != want || e.MayUseSoon(r) {
			t.Errorf("%s: UserMayUseSoon = %v and MayUseSoon = %v, want %v and false", user, got, e.MayUseSoon(r), want)
		}
	}
}
