package raftfsm

import (
	"slices"
	"testing"
)

const financeAgent = "FinanceAgent"

func agentSuspension(id, agent string) *Revoke {
	return &Revoke{Time: 90, Revocation: Revocation{ID: id, Kind: SuspendAgent, Subject: agent}}
}

func (r *replica) wantsSuspendedAgents(want ...string) {
	r.t.Helper()
	v := r.Read()
	if got := slices.Collect(v.SuspendedAgents()); !slices.Equal(got, want) {
		r.t.Errorf("the suspended agents are %q, want %q", got, want)
	}
	for _, name := range []string{financeAgent, AgentInteractive} {
		if got := v.IsAgentSuspended(name); got != slices.Contains(want, name) {
			r.t.Errorf("IsAgentSuspended(%s) = %t, want only %q suspended", name, got, want)
		}
	}
}

func TestSuspendingAnAgentRevokesNothing(t *testing.T) {
	r := populated(t)
	r.must(token("kept", financeAgent, 2), agentSuspension("s1", financeAgent), agentSuspension("s2", AgentInteractive))
	r.wantsSuspendedAgents(financeAgent, AgentInteractive)
	v := r.Read()
	if !usable(v, "kept") || v.AgentOrEmpty(financeAgent).IsBlocked() || v.RecordedRevocationTime(RevokeAgent, financeAgent) != 0 {
		t.Error("the suspension counts as a revocation of the agent")
	}
	if _, isStopped := v.Stopped("crm"); isStopped {
		t.Error("the suspension has stopped an upstream")
	}
	if got := v.AgentSuspensionTime(financeAgent); got != 90 {
		t.Errorf("the agent is suspended since %d, want 90", got)
	}
	r.refuses(ErrNotFound, agentSuspension("s3", "Nobody"))
	r.must(&Admit{Kind: SuspendAgent, Subject: financeAgent})
	r.wantsSuspendedAgents(AgentInteractive)
	r.refuses(ErrNotFound, &Admit{Kind: SuspendAgent, Subject: financeAgent})
}

func TestOnlyAnAdmissionLiftsTheSuspensionOfAnAgent(t *testing.T) {
	agent := Agent{Name: financeAgent}
	for name, commands := range map[string][]Command{
		"edit":                  {&PutAgent{Agent: agent}},
		"deletion":              {&DeleteAgent{Name: financeAgent, RevocationID: "d"}},
		"new agent of the name": {&DeleteAgent{Name: financeAgent, RevocationID: "d"}, &PutAgent{Agent: agent}},
		"revocation":            {revocationAt(95, RevokeAgent, financeAgent), &PutAgent{Agent: agent, Admit: true}},
		"purge":                 {&Purge{RecordedBefore: 1000}},
		"end of another stop":   {revocationAt(95, RevokeEverything, Everything), &Admit{Kind: RevokeEverything, Subject: Everything}},
	} {
		t.Run(name, func(t *testing.T) {
			r := populated(t)
			r.must(agentSuspension("s", financeAgent))
			r.must(commands...)
			r.wantsSuspendedAgents(financeAgent)
			r.must(&Admit{Kind: SuspendAgent, Subject: financeAgent})
			r.wantsSuspendedAgents()
		})
	}
}

func TestRestoreKeepsTheSuspensionOfAnAgent(t *testing.T) {
	r := populated(t)
	r.must(token("kept", financeAgent, 2))
	older := snapshotOf(t, r.State)
	r.must(agentSuspension("s", financeAgent))
	newer := snapshotOf(t, r.State)

	restore(t, r, older, false).wantsSuspendedAgents(financeAgent)
	restore(t, newCluster(t), newer, true).wantsSuspendedAgents(financeAgent)
	if !usable(restore(t, r, older, true).Read(), "kept") {
		t.Error("the restore took the suspension for a revocation of the agent's tokens")
	}
	r.must(&Admit{Time: 100, Kind: SuspendAgent, Subject: financeAgent})
	restore(t, r, newer, true).wantsSuspendedAgents()
}

func TestRestoreLeavesASuspendedAgentItsClients(t *testing.T) {
	r := populated(t)
	setClients := func(name string, clients ...string) {
		r.must(&PutAgent{Time: 50, Agent: Agent{Name: name, Clients: clients}})
	}
	setClients("Old", "kept")
	r.must(&PutIdentityProvider{Time: 50, Provider: IdentityProvider{Name: "ci", Issuer: "https://ci.example"}})
	setClients("Other", "moved", "stays", "ci#repo:acme/web:*")
	older := snapshotOf(t, r.State)
	setClients("Other", "stays")
	setClients("Old", "kept", "added", "ci#repo:acme/*")
	setClients("New", "moved", "fresh")
	r.must(agentSuspension("s1", "Old"))
	r.must(agentSuspension("s2", "New"))

	restored := restore(t, r, older, false).Read()
	for client, want := range map[string]string{"kept": "Old", "added": "Old", "moved": "New", "fresh": "New", "stays": "Other"} {
		if agent, ok := restored.AgentOfClient(client); !ok || agent.Name != want {
			t.Errorf("client %s belongs to %+v, want agent %s", client, agent, want)
		}
	}
	if got := restored.AgentOrEmpty("Other").Clients; !slices.Equal(got, []string{"stays"}) {
		t.Errorf("the other agent has the clients %q, want only its own", got)
	}
}

func TestDelayedSuspensionOfAnAgentYieldsOnlyToALaterAdmission(t *testing.T) {
	r := populated(t)
	delayed := agentSuspension("delayed", financeAgent)
	delayed.Revocation.OriginIndex = r.Applied()
	r.must(agentSuspension("s", financeAgent), &Admit{Kind: SuspendAgent, Subject: financeAgent}, delayed)
	r.wantsSuspendedAgents()

	delayed = agentSuspension("delayed again", financeAgent)
	delayed.Revocation.OriginIndex = r.Applied()
	r.must(revocationAt(95, RevokeAgent, financeAgent), token("new", financeAgent, 2), delayed)
	r.wantsSuspendedAgents(financeAgent)
}

func TestPendingSuspensionOfAnAgentIsEnforced(t *testing.T) {
	v := populated(t).Read().With(&PendingSubjects{{SuspendAgent, financeAgent}: {}})
	if !v.IsAgentSuspended(financeAgent) || v.Revoked(RevokeAgent, financeAgent, Now) {
		t.Error("a pending suspension must stop the agent, and not revoke it")
	}
}
