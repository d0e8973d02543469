package policy

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	forAgent = `permit (principal == Agent::"A", action, resource in Upstream::"crm");`
	forStaff = `permit (principal in Group::"corp#staff", action, resource in Upstream::"crm");`
	forRole  = `permit (principal in Role::"support", action, resource in Upstream::"crm");`
	noGuests = `forbid (principal in Group::"corp#guests", action == Action::"tools/call", resource);`
)

func TestAgentAndUserMustBothBePermitted(t *testing.T) {
	staff := []string{"corp#staff"}
	for _, c := range []struct {
		name             string
		policies         []string
		agent, user      string
		groups           []string
		unknown          string
		allowed          bool
		says, suggestion string
	}{
		{"agent alone", []string{forAgent}, "A", "", nil, "", true, "", ""},
		{"agent may, user may not", []string{forAgent}, "A", "corp#ann", nil, "", false, "to user corp#ann", `principal == User::"corp#ann"`},
		{"user may, agent may not", []string{forStaff}, "A", "corp#ann", staff, "", false, "to agent A", `principal == Agent::"A"`},
		{"both may", []string{forAgent, forStaff}, "A", "corp#ann", staff, "", true, "", ""},
		{
			"a group of another provider",
			[]string{forAgent, forStaff},
			"A", "other#ann",
			[]string{"other#staff"},
			"", false, "to user other#ann",
			"User",
		},
		{
			"a user named like an agent",
			[]string{`permit (principal == Agent::"corp#ann", action, resource);`, forAgent},
			"A", "corp#ann", nil, "",
			false, "to user corp#ann", "User",
		},
		{
			"user forbidden",
			[]string{forAgent, forStaff, noGuests},
			"A", "corp#ann", append(staff, "corp#guests"), "", false,
			"forbidden by policy", "",
		},
		{"by the role of a group", []string{forRole}, "B", "corp#ann", staff, "", true, "", ""},
		{"clients that nobody registered", []string{forStaff}, raftfsm.AgentInteractive, "corp#ann", staff, "", true, "", ""},
		{
			"clients that nobody registered, forbidden",
			[]string{forStaff, `forbid (principal == Agent::"interactive", action, resource);`},
			raftfsm.AgentInteractive, "corp#ann", staff, "", false, "forbidden by policy", "",
		},
		{
			"clients that nobody registered, for a user who may not",
			[]string{forAgent},
			raftfsm.AgentInteractive, "corp#ann", staff, "", false,
			"to user corp#ann", "User",
		},
		{
			"groups not known, needed by a permit",
			[]string{forAgent, forStaff},
			"A", "corp#ann", nil, "too many", false,
			"whose groups are not known: too many", "User",
		},
		{
			"groups not known, needed by a forbid",
			[]string{forAgent, `permit (principal == User::"corp#ann", action, resource);`, noGuests},
			"A",
			"corp#ann", nil, "too many", false, "are not known: too many", "",
		},
		{
			"groups not known, needed through a role",
			[]string{forRole, `forbid (principal in Role::"support", action, resource);`, `permit (principal, action, resource);`},
			"A", "corp#ann",
			nil, "too many", false, "are not known: too many", "",
		},
		{
			"groups not known, of another provider",
			[]string{forAgent, `permit (principal == User::"other#ann", action, resource);`, noGuests},
			"A",
			"other#ann", nil, "too many", true, "", "",
		},
		{
			"groups not known, of a role that has both by name",
			[]string{`permit (principal in Role::"named", action, resource);`},
			"A", "corp#ann",
			nil, "too many", true, "", "",
		},
		{
			"groups not known, excepted by a permit",
			[]string{forAgent, `permit (principal is User, action, resource) unless { principal in Group::"corp#guests" };`},
			"A", "corp#ann", nil,
			"too many", false, "whose groups are not known: too many", "User",
		},
		{
			"groups not known, asked for of the agent's user",
			[]string{
				forAgent, `permit (principal is User, action, resource);`,
				`forbid (principal == Agent::"A", action, resource) when { context has onBehalfOf && context.onBehalfOf in Group::"corp#guests" };`,
			},
			"A", "corp#ann", nil, "too many", false, "are not known: too many", "",
		},
		{
			"groups not known, asked for of another agent's user",
			[]string{
				forAgent, `permit (principal is User, action, resource);`,
				`forbid (principal == Agent::"B", action, resource) when { context has onBehalfOf && context.onBehalfOf in Group::"corp#guests" };`,
			},
			"A", "corp#ann", nil, "too many", true, "", "",
		},
		{
			"groups not known and not needed",
			[]string{forAgent, `permit (principal == User::"corp#ann", action, resource);`},
			"A", "corp#ann", nil,
			"too many", true, "", "",
		},
	} {
		s := newStore(t, nil)
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "support", Agents: []string{"B"}, Groups: []string{"corp#staff"}}})
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{
			Name: "named", Agents: []string{"A"}, Users: []string{"corp#ann"}, Groups: []string{"corp#staff"},
		}})
		for i, text := range c.policies {
			s.put(string(rune('a'+i)), text)
		}
		r := Request{
			Agent: c.agent, User: c.user, Facts: person.Facts{Groups: c.groups, GroupsUnknown: c.unknown},
			Action: "tools/call", Upstream: "crm", Item: "get",
		}
		e := New(s)
		d := e.Check(r)
		if d.Allowed != c.allowed || (!c.allowed && !strings.Contains(d.Reason(), c.says)) || !strings.Contains(d.SuggestedPolicy, c.suggestion) {
			t.Errorf("%s: got %+v (%s), want Allowed = %t, reason %q, suggestion %q", c.name, d, d.Reason(), c.allowed, c.says, c.suggestion)
		}
		if e.MayList(r) != c.allowed {
			t.Errorf("%s: MayList = %v, want the opposite", c.name, !c.allowed)
		}
		if c.allowed && !e.MayUse(r) {
			t.Errorf("%s: MayUse = false for an allowed call", c.name)
		}
	}
}

func TestRolesTakeEffectAtOnce(t *testing.T) {
	s := newStore(t, map[string]string{"r": forRole})
	e := New(s)
	r := Request{Agent: "B", Action: "tools/call", Upstream: "crm", Item: "get"}
	if e.Check(r).Allowed || e.MayUse(r) {
		t.Fatal("the call is allowed without the role")
	}
	s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "support", Agents: []string{"B"}}})
	if !e.Check(r).Allowed || !e.MayUse(r) {
		t.Error("the call is denied after the role was added")
	}
	s.apply(&raftfsm.DeleteRole{Name: "support"})
	if e.Check(r).Allowed {
		t.Error("the call is still allowed after the role was removed")
	}
}
