package raftfsm

import (
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Agent is a workload that calls tools.
type Agent struct {
	Meta   `cbor:"1,keyasint" team:"free"`
	Name   string            `cbor:"2,keyasint" team:"own:agent"`
	Labels map[string]string `cbor:"3,keyasint,omitempty" team:"label"`
	Roles  []string          `cbor:"4,keyasint,omitempty" team:"own:role"`
	// RevokedIndex invalidates every gateway token and session of the agent that was created at or before this log index.
	RevokedIndex uint64 `cbor:"5,keyasint,omitempty" team:"free"`
	// Clients lists the OAuth client ids that also identify the agent. A client id belongs to at most one agent.
	// See IsClientPattern for the entries that end in a star.
	Clients []string `cbor:"6,keyasint,omitempty"`
	// RevokedTime invalidates tokens that identity providers issued to the agent's clients up to this time, in Unix milliseconds.
	RevokedTime int64  `cbor:"7,keyasint,omitempty" team:"free"`
	Limits      Limits `cbor:"8,keyasint,omitzero" team:"free"`
	// AdmitIndex is the log index at which an operator readmitted the agent's clients after a revocation.
	AdmitIndex uint64 `cbor:"9,keyasint,omitempty" team:"free"`
	// Owner is the id of the user who is responsible for the agent. See View.OwnerLeft.
	Owner string `cbor:"10,keyasint,omitempty" team:"free"`
	// RefusalsAsResults reports a refused tool call as a failed tool result, which the model can read, instead of as a JSON-RPC error.
	RefusalsAsResults bool `cbor:"11,keyasint,omitempty" team:"free"`
	// SearchTools shows the agent a search tool instead of the aggregated tool list. PinnedTools (UPSTREAM/TOOL) stay listed next to it.
	SearchTools bool     `cbor:"12,keyasint,omitempty" team:"free"`
	PinnedTools []string `cbor:"13,keyasint,omitempty" team:"free"`
	// ReturnURL is the page of the agent's app to which users return after they have connected an account.
	ReturnURL string `cbor:"14,keyasint,omitempty" since:"12"`
	// SelfServiceMillis is the longest lifetime of the tokens that users create for themselves. If it is 0, they cannot create any.
	SelfServiceMillis int64 `cbor:"15,keyasint,omitempty" since:"13"`
	// Description is free text for administrators.
	Description string `cbor:"60,keyasint,omitempty" team:"free"`
}

// IsBlocked reports whether the agent was revoked and not yet readmitted. Its OAuth clients stay blocked until then, because their keys or
// their identity provider could otherwise obtain new tokens.
func (a *Agent) IsBlocked() bool { return a.AdmitIndex < a.RevokedIndex }

// Limits are rate and concurrency limits on calls, per node. 0 means unlimited.
type Limits struct {
	PerMinute uint32 `cbor:"1,keyasint,omitempty"`
	AtOnce    uint32 `cbor:"2,keyasint,omitempty"`
	// ClusterWide applies PerMinute to the sum over all nodes.
	ClusterWide bool `cbor:"3,keyasint,omitempty"`
	// PerDay always applies to the whole cluster. See DailyCount.
	PerDay uint32 `cbor:"4,keyasint,omitempty" since:"10"`
}

// AgentInteractive is the built-in agent for unregistered MCP clients through which users sign in. It needs no record.
const AgentInteractive = "interactive"

// PutAgent creates or replaces an agent.
type PutAgent struct {
	Time   int64  `cbor:"1,keyasint"`
	Agent  Agent  `cbor:"2,keyasint"`
	Expect Expect `cbor:"3,keyasint,omitempty"`
	// Admit readmits the agent's clients after a revocation.
	Admit bool `cbor:"4,keyasint,omitempty"`
	// Block stores the agent as revoked. A rollback sets it for an agent that was revoked when it was deleted.
	Block bool `cbor:"5,keyasint,omitempty"`
}

// DeleteAgent removes an agent and its tokens, and records a revocation with the id RevocationID.
type DeleteAgent struct {
	Time         int64  `cbor:"1,keyasint"`
	Name         string `cbor:"2,keyasint"`
	RevocationID string `cbor:"3,keyasint"`
	By           string `cbor:"4,keyasint,omitempty"`
}

func (c *PutAgent) apply(tx *txn) (any, error) {
	if !isValidName(c.Agent.Name) {
		return nil, ErrInvalid
	}
	var before *Meta
	old, ok := store.Get(tx.db, tableAgents, c.Agent.Name)
	c.Agent.RevokedIndex = 0
	c.Agent.RevokedTime = 0
	c.Agent.AdmitIndex = 0
	if ok {
		before = &old.Meta
		c.Agent.RevokedIndex = old.RevokedIndex
		c.Agent.RevokedTime = old.RevokedTime
		c.Agent.AdmitIndex = old.AdmitIndex
	}
	if c.Block {
		c.Agent.RevokedIndex, c.Agent.RevokedTime = tx.index, c.Time
	}
	if c.Admit {
		c.Agent.AdmitIndex = tx.index
	}
	for _, id := range c.Agent.Clients {
		if other, ok := store.First(tx.db, agentsByClient, id); !isValidName(id) || (ok && other.Name != c.Agent.Name) {
			return nil, ErrExists
		}
	}
	if err := stamp(tx, c.Time, &c.Agent.Meta, before, c.Expect); err != nil {
		return nil, err
	}
	put(tx, tableAgents, &c.Agent)
	if ok && c.Agent.SelfServiceMillis < old.SelfServiceMillis {
		limitSelfIssued(tx, c.Time, &c.Agent)
	}
	return nil, nil
}

func (c *DeleteAgent) apply(tx *txn) (any, error) {
	a, ok := store.Get(tx.db, tableAgents, c.Name)
	if !ok {
		return nil, ErrNotFound
	}
	if !isValidName(c.RevocationID) {
		return nil, ErrInvalid
	}
	if _, ok := store.Get(tx.db, tableRevocations, c.RevocationID); ok {
		return nil, ErrExists
	}
	removeEach(tx, tableGatewayTokens, store.Lookup(tx.db, gatewayTokensByAgent, c.Name))
	remove(tx, tableAgents, a)
	r := Revocation{ID: c.RevocationID, Kind: RevokeAgent, Subject: c.Name, Reason: reasonAgentDeleted, By: c.By}
	return nil, putRevocation(tx, c.Time, r)
}

// Agent finds an agent by name.
func (v View) Agent(name string) (*Agent, bool) { return store.Get(v.db, tableAgents, name) }

// AgentOrEmpty returns the stored agent, or else a record that has only the name. The built-in agent, for example, need not be stored.
func (v View) AgentOrEmpty(name string) *Agent {
	if agent, ok := v.Agent(name); ok {
		return agent
	}
	return &Agent{Name: name}
}

// Agents lists all agents by name.
func (v View) Agents() iter.Seq[*Agent] { return store.All(v.db, tableAgents) }

// AgentsOwnedBy lists the agents for which a user is responsible.
func (v View) AgentsOwnedBy(user string) iter.Seq[*Agent] {
	return store.Lookup(v.db, agentsByOwner, user)
}

// WatchAgents fires when any agent changes.
func (v View) WatchAgents() Watch { return watchTable(v, tableAgents) }

// OwnerLeft returns when the agent's owner lost access, in Unix milliseconds. It returns 0 if there is no owner or the owner has access.
func (v View) OwnerLeft(a *Agent) int64 {
	if u, ok := v.User(a.Owner); ok && (u.HasOwnBlock() || u.RevokedIndex > u.GrantIndex) {
		return u.RevokedTime
	}
	return 0
}

// AgentOfClient finds the agent that an OAuth client id belongs to.
func (v View) AgentOfClient(id string) (*Agent, bool) {
	return store.First(v.db, agentsByClient, id)
}

// AgentListing returns the agent that has the first listed one of some entries in its Clients.
func (v View) AgentListing(entries []string) (*Agent, bool) {
	for _, entry := range entries {
		if agent, ok := v.AgentOfClient(entry); ok {
			return agent, true
		}
	}
	return nil, false
}

// agents restores the agents. Raising an agent's RevokedIndex invalidates its tokens and sessions from before the restore.
func (m *merge) agents() error {
	last := m.tx.index - 1 // every earlier record is at or below this, and merge.authorizations needs a later index
	for a := range m.archive.Agents() {
		next := *a
		next.Meta = m.restored(a.Meta)
		next.RevokedIndex = m.mapIndex(a.RevokedIndex)
		next.AdmitIndex = m.mapIndex(a.AdmitIndex)
		next.Roles = m.rolesOf(a)
		next.Clients = slices.DeleteFunc(slices.Clone(a.Clients), func(entry string) bool {
			holder, isSuspended := m.current.SuspendedHolderOf(entry)
			return isSuspended && holder != a.Name
		})
		ended := m.agentRevoked(a)
		if !m.opts.KeepTokens || ended {
			next.RevokedIndex = last
			next.AdmitIndex = 0
		}
		if now, _ := m.current.Agent(a.Name); m.keepsCurrentTokensOf(a.Name) && now.RevokedIndex > a.RevokedIndex {
			next.RevokedIndex = now.RevokedIndex // the tokens that were issued after that revocation stay valid
		}
		if !a.IsBlocked() && (!ended || m.wasOnlyRestored(a)) { // the agent's clients may obtain new tokens
			next.AdmitIndex = next.RevokedIndex // a later index would count as an operator's decision, and supersede a delayed revocation
		}
		if now, ok := m.current.Agent(a.Name); ok {
			next.RevokedTime = max(a.RevokedTime, now.RevokedTime)
		}
		put(m.tx, tableAgents, &next)
	}
	// The built-in agent works without a record, so dropping its record would undo its revocation.
	_, isRestored := m.archive.Agent(AgentInteractive)
	if now, ok := m.current.Agent(AgentInteractive); ok && !isRestored && now.RevokedTime != 0 {
		next := Agent{Meta: now.Meta, Name: now.Name, RevokedIndex: now.RevokedIndex, RevokedTime: now.RevokedTime, AdmitIndex: now.AdmitIndex}
		next.ModifyIndex, next.ModifyTime = m.tx.index, m.opts.Time
		put(m.tx, tableAgents, &next)
	}
	for name := range m.current.SuspendedAgents() {
		m.keepClientsOf(m.current.AgentOrEmpty(name))
	}
	return nil
}

// keepClientsOf gives a suspended agent the clients that it had before the restore, which would otherwise call again as another agent. If
// the archive lacks the agent, it stays with only those clients.
func (m *merge) keepClientsOf(now *Agent) {
	for _, client := range now.Clients {
		restored := m.tx.view()
		if _, isListed := restored.AgentOfClient(client); isListed {
			continue
		}
		next := Agent{Meta: now.Meta, Name: now.Name, RevokedIndex: now.RevokedIndex, RevokedTime: now.RevokedTime, AdmitIndex: now.AdmitIndex}
		if archived, ok := restored.Agent(now.Name); ok {
			next = *archived
		}
		next.Clients = append(slices.Clip(next.Clients), client)
		next.ModifyIndex, next.ModifyTime = m.tx.index, m.opts.Time
		put(m.tx, tableAgents, &next)
	}
}

// agentRevoked reports whether an archived agent was revoked or deleted after the backup, even if it was then created again.
func (m *merge) agentRevoked(a *Agent) bool {
	if m.revoked[subject{RevokeAgent, a.Name}] {
		return true
	}
	now, ok := m.current.Agent(a.Name)
	switch {
	case !ok:
		return m.sameCluster
	case m.sameLog:
		return now.CreateIndex != a.CreateIndex || now.RevokedIndex != a.RevokedIndex
	default:
		return now.RevokedIndex != 0
	}
}

// wasOnlyRestored reports whether an agent's last revocation is that of an earlier restore, which admitted the agent in the same step.
func (m *merge) wasOnlyRestored(a *Agent) bool {
	now, ok := m.current.Agent(a.Name)
	if !ok || m.revoked[subject{RevokeAgent, a.Name}] {
		return false
	}
	isSameRevocation := now.CreateTime == a.CreateTime && now.RevokedTime == a.RevokedTime
	return isSameRevocation && now.RevokedIndex != 0 && now.AdmitIndex == now.RevokedIndex
}

func (m *merge) agentDeleted(name string) bool {
	_, there := m.current.Agent(name)
	return !there && name != AgentInteractive
}
