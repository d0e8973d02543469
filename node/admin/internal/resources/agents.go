package resources

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (a *API) agents() resource[manifest.Agent] {
	return resource[manifest.Agent]{
		kind:    manifest.KindAgent,
		writers: route.Operators,
		list: func(v raftfsm.View, p route.SearchPage) *wire.List[manifest.Agent] {
			agents := raftfsm.From[raftfsm.Agent](v, p.After)
			return route.SearchOf(p, agents, lookup.NameOfAgent, func(r *raftfsm.Agent) *manifest.Agent { return agentOf(v, r) })
		},
		find: func(v raftfsm.View, name string) (*manifest.Agent, uint64, bool) {
			r, ok := v.Agent(name)
			if !ok {
				return nil, 0, false
			}
			return agentOf(v, r), r.ModifyIndex, true
		},
		check: func(v raftfsm.View, d *manifest.Agent) error {
			return cmp.Or(checkClientPatterns(v, d), checkSuspendedClientsStay(v, d))
		},
		warnings: func(v raftfsm.View, d *manifest.Agent) (warnings []string) {
			next := d.Record()
			old, exists := v.Agent(next.Name)
			if exists && old.IsBlocked() && len(next.Clients) > 0 {
				warnings = append(warnings, "the agent has been revoked: its clients stay blocked until `sallyport admit agent "+next.Name+"`")
			}
			if !exists && v.IsAgentSuspended(next.Name) { // a warning at every apply would fail strict pipelines for the whole pause
				warnings = append(warnings, "the agent is suspended: its calls are refused until `sallyport admit agent "+next.Name+"`")
			}
			warnings = append(warnings, releasedClientWarnings(v, &next)...)
			warnings = append(warnings, ownerWarnings(v, &next)...)
			warnings = append(warnings, a.selfServiceWarnings(v, &next)...)
			if !exists {
				warnings = append(warnings, a.adviseSearch(v, &next)...)
			}
			if protectedAgent(v, &next) != "" {
				warnings = append(warnings, a.earlierAccessWarnings(v, next.Name)...)
			}
			return warnings
		},
		delete: func(name, by string) raftfsm.Command {
			return &raftfsm.DeleteAgent{Time: a.Now(), Name: name, RevocationID: route.NewID("rv"), By: by}
		},
		checkDelete: func(v raftfsm.View, name string) error {
			switch {
			case len(v.AgentOrEmpty(name).Clients) == 0:
				return nil
			case v.IsAgentSuspended(name):
				return huma.Error409Conflict("agent " + name + " is suspended, and deleting it would let its clients call again: " +
					"first run `sallyport admit agent " + name + "`, and unset spec.clients")
			}
			return huma.Error409Conflict("deleting agent " + name + " would let its clients act with the full rights of their users: " +
				"to block them, run `sallyport set agent " + name + " --unset roles`; to release them, unset spec.clients first")
		},
	}
}

func checkClientPatterns(v raftfsm.View, d *manifest.Agent) error {
	if problems := d.ClientProblems(v); len(problems) > 0 {
		return problems
	}
	added := missingFrom(v.AgentOrEmpty(d.Metadata.Name).Clients, d.Spec.Clients)
	if !v.Has(raftfsm.FeatureWorkloads) && slices.ContainsFunc(added, raftfsm.IsClientPattern) {
		return needsUpgrade(raftfsm.FeatureWorkloads, "a pattern in clients")
	}
	return nil
}

// agentOf converts a stored agent to a document, including its status.
func agentOf(v raftfsm.View, r *raftfsm.Agent) *manifest.Agent {
	agent := manifest.AgentOf(r)
	agent.Status.OwnerLeft = wire.Time(v.OwnerLeft(r))
	agent.Status.Today = lookup.DailyUse(v, raftfsm.CapAgent, r.Name)
	agent.Status.Suspended = wire.Time(v.AgentSuspensionTime(r.Name))
	if r.IsBlocked() {
		agent.Status.Revoked = wire.Time(r.RevokedTime)
	}
	return agent
}

// selfServiceWarnings warns if the agent's selfService has no effect yet, or permanently shortens the tokens that people have.
func (a *API) selfServiceWarnings(v raftfsm.View, next *raftfsm.Agent) []string {
	if next.SelfServiceMillis == 0 {
		return nil
	}
	if v.AgentOrEmpty(next.Name).IsBlocked() {
		return []string{"the agent has been revoked: people cannot create tokens until `sallyport admit agent " + next.Name + "`"}
	}
	if v.Has(raftfsm.FeatureKeptOwnTokens) {
		return nil // the edit can be undone: see noteOwnTokens
	}
	isShortened := func(t *raftfsm.GatewayToken) bool { return t.Outlasts(next) && v.CheckGatewayToken(t, a.Now()) == nil }
	if n := lookup.CountIf(v.GatewayTokensOf(next.Name), isShortened); n > 0 {
		return []string{"the new selfService permanently shortens " + wire.Count(n, "token") + " that people have created"}
	}
	return nil
}

// noteOwnTokens says how a change of selfService affects the tokens that people have created.
func (e *edit) noteOwnTokens(before, after raftfsm.View, now int64) {
	if e.Kind != manifest.KindAgent || !after.Has(raftfsm.FeatureKeptOwnTokens) {
		return
	}
	var paused, resumed, shortened int
	for t := range after.GatewayTokensOf(e.Name) {
		worked := before.CheckGatewayToken(t, now) == nil
		works := after.CheckGatewayToken(t, now) == nil
		switch {
		case !after.IsGatewayTokenLive(t, now):
		case worked && !works:
			paused++
		case works && !worked:
			resumed++
		case works && after.GatewayTokenExpiry(t, now) < before.GatewayTokenExpiry(t, now):
			shortened++
		}
	}
	tokens := func(n int) string { return wire.Count(n, "token") + " that people have created" }
	if paused > 0 {
		e.addNotes("the change pauses " + tokens(paused) + ", until it is undone: `sallyport revoke agent " + e.Name +
			"` revokes all of the agent's tokens permanently")
	}
	if shortened > 0 {
		e.addNotes("the change shortens " + tokens(shortened) + ", until it is undone")
	}
	if resumed > 0 {
		e.addNotes("the change brings back " + tokens(resumed))
	}
}

// releasedClientWarnings warns if an edit takes clients from a revoked agent, because only its spec.clients keeps them out.
func releasedClientWarnings(v raftfsm.View, next *raftfsm.Agent) []string {
	old := v.AgentOrEmpty(next.Name)
	released := missingFrom(next.Clients, old.Clients)
	if !old.IsBlocked() || len(released) == 0 {
		return nil
	}
	return []string{"the agent has been revoked, and this unblocks " + wire.ShortList(released) +
		", through which people can then call with their full rights: keep the entries, or first run `sallyport admit agent " + next.Name + "`"}
}

// checkSuspendedClientsStay refuses to take clients from a suspended agent, by removing its entries or by giving another agent better
// matches, because they would go on as the built-in agent or as the other.
func checkSuspendedClientsStay(v raftfsm.View, d *manifest.Agent) error {
	name := d.Metadata.Name
	listed := v.AgentOrEmpty(name).Clients
	for _, added := range missingFrom(listed, d.Spec.Clients) {
		if holder, isSuspended := v.SuspendedHolderOf(added); isSuspended && holder != name {
			return huma.Error409Conflict("agent " + holder + " is suspended, and this would let " + added +
				" call again: leave that entry out of spec.clients, or first run `sallyport admit agent " + holder + "`")
		}
	}
	released := missingFrom(d.Spec.Clients, listed)
	if len(released) == 0 || !v.IsAgentSuspended(name) {
		return nil
	}
	return huma.Error409Conflict("agent " + name + " is suspended, and this would let " + wire.ShortList(released) +
		" call again: keep those entries in spec.clients, or first run `sallyport admit agent " + name + "`")
}

// missingFrom returns the entries that a list lacks.
func missingFrom(list, entries []string) []string {
	return slices.DeleteFunc(slices.Clone(entries), func(entry string) bool { return slices.Contains(list, entry) })
}

// ownerWarnings warns if the agent's owner has left.
func ownerWarnings(v raftfsm.View, agent *raftfsm.Agent) []string {
	if v.OwnerLeft(agent) != 0 {
		return []string{fmt.Sprintf("the agent's owner %s has left: name another in spec.owner", agent.Owner)}
	}
	return nil
}
