package raftfsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// membership lists the members of a role, from the role's record and from the agents' records.
func membership(v View, role string) string {
	var who []string
	for a := range v.Agents() {
		if slices.Contains(a.Roles, role) {
			who = append(who, a.Name)
		}
	}
	if r, ok := v.Role(role); ok {
		who = slices.Concat(who, r.Agents, r.Users, r.Groups)
	}
	slices.Sort(who)
	return strings.Join(slices.Compact(who), " ")
}

// A role can be assigned in two places. In the backup, the record of the agent "A" names the role "r", while the role's record names the
// agent "B", a user, a group and the built-in agent.
func TestRestoreDoesNotBringBackRemovedRoleAssignments(t *testing.T) {
	agent := func(name string, roles ...string) Command { return &PutAgent{Agent: Agent{Name: name, Roles: roles}} }
	role := func(r Role) Command { r.Name = "r"; return &PutRole{Role: r} }
	whole := Role{Agents: []string{"B", AgentInteractive}, Users: []string{ann}, Groups: []string{"corp#staff"}}
	withoutB, noAgents := whole, whole
	withoutB.Agents, noAgents.Agents = []string{AgentInteractive}, nil
	const all = "A B corp#ann corp#staff interactive"
	gone := func(name string) Command { return &DeleteAgent{Name: name, RevocationID: "gone-" + name} }
	for _, c := range []struct {
		name  string
		since []Command
		want  string
	}{
		{"nothing", nil, all},
		{"changed otherwise", []Command{agent("A", "r", "s")}, all},
		{"taken from an agent", []Command{agent("A")}, "B corp#ann corp#staff interactive"},
		{"taken from an agent, and given back", []Command{agent("A"), agent("A", "r")}, all},
		{"said by the other side since", []Command{agent("A"), agent("B", "r"), role(Role{
			Agents: []string{"A", AgentInteractive}, Users: whole.Users, Groups: whole.Groups,
		})}, all},
		{"agent taken from the role", []Command{role(withoutB)}, "A corp#ann corp#staff interactive"},
		{"user taken from the role", []Command{role(Role{Agents: whole.Agents, Groups: whole.Groups})}, "A B corp#staff interactive"},
		{"group taken from the role", []Command{role(Role{Agents: whole.Agents, Users: whole.Users})}, "A B corp#ann interactive"},
		// The agent "A" keeps the deleted role, because the assignment is stored in the agent's own record.
		{"role deleted", []Command{&DeleteRole{Name: "r"}}, "A"},
		{"role deleted and made again", []Command{&DeleteRole{Name: "r"}, role(Role{Agents: []string{"B"}})}, "A B"},
		// Deleted agents get their roles back. That is safe, because a restore brings such agents back blocked.
		{"agents deleted", []Command{gone("A"), gone("B")}, all},
		{"agent deleted and made again", []Command{gone("A"), agent("A")}, "B corp#ann corp#staff interactive"},
		{"agent taken from the role, then deleted", []Command{role(noAgents), gone("B")}, "A corp#ann corp#staff"},
		{"all deleted", []Command{&DeleteRole{Name: "r"}, gone("A"), gone("B")}, "A B"},
	} {
		for _, keepTokens := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, ", keep tokens ", keepTokens), func(t *testing.T) {
				r := connected(t)
				r.must(agent("A", "r"), agent("B"), role(whole))
				archive := snapshotOf(t, r.State)
				r.must(c.since...)
				if got := membership(restore(t, r, archive, keepTokens).Read(), "r"); got != c.want {
					t.Errorf("the role has %q, want %q", got, c.want)
				}
				fresh, other := newReplica(t), founding()
				other.Cluster.ID = "c2"
				fresh.must(other)
				if got := membership(restore(t, fresh, archive, keepTokens).Read(), "r"); got != all {
					t.Errorf("in a new cluster the role has %q, want %q", got, all)
				}
			})
		}
	}
}
