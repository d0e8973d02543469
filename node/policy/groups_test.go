package policy

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUnknownGroupMembershipIsReportedOnlyIfItAffectsThePolicyDecision(t *testing.T) {
	const (
		staff    = `permit (principal in Group::"corp#staff", action, resource in Upstream::"crm");`
		everyone = `permit (principal is User, action, resource);`
		guests   = `forbid (principal in Group::"corp#guests", action, resource);`
	)
	for name, c := range map[string]struct {
		agent, policy string
		want          bool
	}{
		"permit for a group":            {policy: staff, want: true},
		"permit for a role of a group":  {policy: `permit (principal in Role::"support", action, resource);`, want: true},
		"group in a condition":          {policy: `permit (principal, action, resource) when { principal in Group::"corp#staff" };`, want: true},
		"forbid for a group":            {policy: everyone + guests, want: true},
		"forbid, but nothing permitted": {policy: guests},
		"everything permitted anyway":   {policy: staff + everyone},
		"one tool permitted anyway":     {policy: staff + `permit (principal is User, action, resource == Tool::"crm/get");`, want: true},
		"everything forbidden anyway":   {policy: staff + `forbid (principal == User::"corp#ann", action, resource);`},
		"user has the role directly":    {policy: `permit (principal in Role::"named", action, resource == Tool::"crm/get");`},
		"group of another provider":     {policy: `permit (principal in Group::"other#staff", action, resource);`},
		"another upstream in the scope": {policy: `permit (principal in Group::"corp#staff", action, resource in Upstream::"hr");`},
		"another upstream in a condition": {
			policy: `permit (principal in Group::"corp#staff", action, resource) when { resource in Upstream::"hr" };`,
		},
		"agent without any permit": {agent: "A", policy: staff},
		"agent's permit needs a group": {
			agent: "A", want: true,
			policy: everyone + `permit (principal == Agent::"A", action, resource) when { context.onBehalfOf in Group::"corp#staff" };`,
		},
	} {
		s := newStore(t, map[string]string{"p": c.policy})
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "support", Groups: []string{"corp#staff"}}})
		s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "named", Users: []string{"corp#ann"}, Groups: []string{"corp#staff"}}})
		r := Request{Agent: raftfsm.AgentInteractive, User: "corp#ann", Facts: person.Facts{GroupsUnknown: "expired"}, Upstream: "crm"}
		if c.agent != "" {
			r.Agent = c.agent
		}
		if got := New(s).UnknownFacts(r); (got != "") != c.want {
			t.Errorf("%s: got the explanation %q, want one: %t", name, got, c.want)
		}
		r.GroupsUnknown = ""
		if got := New(s).UnknownFacts(r); got != "" {
			t.Errorf("%s: got %q for known groups, want no explanation", name, got)
		}
	}
}
