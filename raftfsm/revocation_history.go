package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// A revocation marks the record of its agent or user, but a prune or a deletion removes that record, and a new one of the same name has no
// mark. Tokens are therefore also compared with the records of the revocations, which no edit touches. Those records are purged only
// after every authorization that they revoked has expired.

// reasonAgentDeleted is the Reason of the Revocation that DeleteAgent records.
const reasonAgentDeleted = "agent deleted"

// isOfDeletion reports whether DeleteAgent made the record. An administrator can give the same reason, but only through a node.
func (r *Revocation) isOfDeletion() bool { return r.Reason == reasonAgentDeleted && r.Origin == "" }

// agentRevokedIndex returns the log index at which an agent of that name was last revoked or deleted, or 0. The built-in agent outlives its
// record, so a deletion revokes none of its tokens.
func (v View) agentRevokedIndex(name string) (index uint64) {
	if a, ok := v.Agent(name); ok {
		index = a.RevokedIndex
	}
	for r := range store.Lookup(v.db, revocationsBySubject, name) {
		keepsTokens := r.Superseded || (name == AgentInteractive && r.isOfDeletion())
		if r.Kind == RevokeAgent && !keepsTokens {
			index = max(index, r.CreateIndex)
		}
	}
	return index
}

// RecordedRevocationTime returns when an agent or user of that name was last revoked, in Unix milliseconds, or 0. It is for the tokens of
// identity providers, which the deletion of an agent does not revoke.
func (v View) RecordedRevocationTime(kind SubjectKind, name string) (latest int64) {
	for r := range store.Lookup(v.db, revocationsBySubject, name) {
		if r.Kind == kind && !r.Superseded && !r.isOfDeletion() {
			latest = max(latest, r.CreateTime)
		}
	}
	return latest
}

// ClientRevocationTime returns when an agent was last revoked while it had an entry in its Clients, in Unix milliseconds, or 0. The entry
// may since have been removed, or moved to another agent.
func (v View) ClientRevocationTime(entry string) (latest int64) {
	for r := range store.Lookup(v.db, revocationsByClient, entry) {
		latest = max(latest, r.CreateTime)
	}
	return latest
}

// revokedClients returns the value for r.Clients.
func (r *Revocation) revokedClients(v View) []string {
	if r.Kind != RevokeAgent || r.Superseded || !v.Has(FeatureRevokedClients) {
		return nil
	}
	return v.AgentOrEmpty(r.Subject).Clients
}
