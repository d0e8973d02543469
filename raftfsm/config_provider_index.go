package raftfsm

import (
	"cmp"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// setTokenIndexes sets PeopleIndex and ClaimsIndex for a write at a log index. before is the state in which the provider had the record
// old. old is nil if the provider is new or has other people now.
func (p *IdentityProvider) setTokenIndexes(before View, old *IdentityProvider, index uint64) {
	switch {
	case !before.Has(FeatureProviderTokenIndexes):
		p.PeopleIndex, p.ClaimsIndex = 0, 0
	case old == nil:
		p.PeopleIndex, p.ClaimsIndex = index, index
	case p.hasClaimSettingsOf(old):
		p.PeopleIndex, p.ClaimsIndex = before.peopleIndexOf(old), cmp.Or(old.ClaimsIndex, old.ModifyIndex)
	default:
		p.PeopleIndex, p.ClaimsIndex = before.peopleIndexOf(old), index
	}
}

func (p *IdentityProvider) hasClaimSettingsOf(o *IdentityProvider) bool {
	return p.UserClaim == o.UserClaim && p.AgentClaim == o.AgentClaim && p.GroupsClaim == o.GroupsClaim &&
		p.MissingGroupsAreEmpty == o.MissingGroupsAreEmpty && slices.Equal(p.Attributes, o.Attributes)
}

// peopleIndexOf returns a provider's PeopleIndex, or derives one for a record from before FeatureProviderTokenIndexes.
//
// The record's ModifyIndex would be safe, but would invalidate all tokens from before the last edit, however harmless that was. A change
// of issuer has always deleted the provider's users, so subjects have named the same people at least since the oldest user was stored.
func (v View) peopleIndexOf(p *IdentityProvider) uint64 {
	if p.PeopleIndex != 0 {
		return p.PeopleIndex
	}
	index := p.ModifyIndex
	for u := range store.WithPrefix(v.db, tableUsers, UserID(p.Name, "")) {
		index = min(index, u.CreateIndex)
	}
	return index
}

// setTokenIndexes treats a restore as an edit of the current provider. The archive's indexes do not matter, because only tokens that the
// current keys have signed are accepted. After a rollback, tokens may come from edits that the log has lost.
func (m *merge) setTokenIndexes(next *IdentityProvider) {
	old, _ := m.current.IdentityProvider(next.Name)
	if !m.sameIssuer(next.Name) || m.opts.rolledBack {
		old = nil
	}
	next.setTokenIndexes(m.current, old, m.tx.index)
}
