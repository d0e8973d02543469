package raftfsm

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// BlockAside remembers that a person was blocked when their identity provider got a new issuer or was pruned, so that undoing that edit
// does not let them back in. It has no effect until then, because the same subject at another issuer is another person. Exactly one of
// User and SCIMUser is set.
//
// From level 12 on, edits write a DormantDirectory instead, but existing records are still honoured.
type BlockAside struct {
	ID  string `cbor:"1,keyasint"`
	IdP string `cbor:"2,keyasint"`
	// Issuers are the issuer and the FormerIssuers that the provider had. The block returns when the provider has the users of any of them.
	Issuers []string `cbor:"3,keyasint"`
	// Until is when the record may be purged, in Unix milliseconds. It is 0 for a disabled user, whose record stays.
	Until int64 `cbor:"4,keyasint,omitempty"`
	// User is a user who was disabled, revoked or admitted, without personal data. Its log indexes are only compared with each other.
	User *User `cbor:"5,keyasint,omitempty"`
	// SCIMUser is an inactive SCIM user, which also blocks users by their email address or login.
	SCIMUser *SCIMUser `cbor:"6,keyasint,omitempty"`
}

// IsOfDisabledUser reports whether the record will disable a user.
func (b *BlockAside) IsOfDisabledUser() bool { return b.User != nil && b.User.Disabled }

// setBlocksAside records the blocks among a provider's users and SCIM users, unless until is 0. before must still have those records.
func setBlocksAside(tx *txn, before View, p *IdentityProvider, until int64) error {
	if until == 0 {
		return nil
	}
	issuers := append([]string{p.Issuer}, p.FormerIssuers...)
	newBlock := func(kind, id string) *BlockAside {
		return &BlockAside{ID: fmt.Sprintf("%s#%q %s %s", p.Name, p.Issuer, kind, id), IdP: p.Name, Issuers: issuers, Until: until}
	}
	var blocks []*BlockAside
	for u := range before.Users() {
		// A restore may bring only the time of a revocation.
		wasRevoked := u.RevokedIndex != 0 || (u.RevokedTime != 0 && before.Has(FeatureLastingRevocationTimes))
		if u.IdP != p.Name || (!u.Disabled && !wasRevoked && u.AdmitIndex == 0) {
			continue
		}
		b := newBlock("user", u.Subject)
		b.User = u.withoutPersonalData()
		b.User.BarredBy = u.BarredBy
		if _, isMatched := before.BlockingSCIMUser(u); isMatched || u.Disabled {
			b.User.AdmitIndex = 0 // a SCIM user was deactivated after the admission
		}
		if u.Disabled {
			b.Until = 0
		}
		blocks = append(blocks, b)
	}
	for a := range before.SCIMUsers() {
		if a.IdP != p.Name || a.Active {
			continue
		}
		b := newBlock("account", a.ID)
		scimUser := *a
		scimUser.Groups = nil // the groups are deleted
		b.SCIMUser = &scimUser
		blocks = append(blocks, b)
	}
	putAll(tx, tableBlocksAside, slices.Values(blocks))
	return nil
}

// returnBlocks puts the blocks back into force that were set aside from the issuer that a stored provider now has again.
func returnBlocks(tx *txn, p *IdentityProvider, now int64) error {
	for _, b := range slices.Collect(tx.view().BlocksAsideAt(p.Name)) {
		if !slices.ContainsFunc(b.Issuers, p.HasUsersOf) {
			continue
		}
		var err error
		switch {
		case b.SCIMUser != nil:
			returnSCIMUser(tx, *b.SCIMUser, now)
		case b.IsOfDisabledUser():
			err = returnDisabledUser(tx, *b.User, now)
		case b.User != nil:
			returnEnabledUser(tx, *b.User, now)
		}
		if err != nil {
			return err
		}
		remove(tx, tableBlocksAside, b)
	}
	return nil
}

// returnSCIMUser stores an inactive SCIM user. It replaces the SCIM users that conflict with it, which a restore or KeepAccounts can have
// left.
func returnSCIMUser(tx *txn, a SCIMUser, now int64) {
	remove(tx, tableSCIMUsers, &a)
	if other, ok := tx.view().SCIMUserNamed(a.IdP, a.UserName); ok {
		remove(tx, tableSCIMUsers, other)
	}
	if other, ok := tx.view().SCIMUserOf(a.User); ok {
		remove(tx, tableSCIMUsers, other)
	}
	a.EndIndex = returnedIndex(tx, cmp.Or(a.EndIndex, a.ModifyIndex))
	a.Meta = Meta{CreateIndex: tx.index, CreateTime: a.CreateTime, ModifyIndex: tx.index, ModifyTime: now}
	put(tx, tableSCIMUsers, &a)
}

// returnedIndex returns the log index to store for an admission or a deactivation that comes back from a BlockAside. With
// FeatureDormantUsers, each keeps its original index, so the later of the two wins. Without it, both get the current index, as in version
// 0.4.0, so the admission always wins.
func returnedIndex(tx *txn, index uint64) uint64 {
	if tx.view().Has(FeatureDormantUsers) {
		return min(index, tx.index)
	}
	return tx.index
}

// returnDisabledUser stores a disabled user. After a restore or with KeepAccounts, the user may have access, which then ends.
func returnDisabledUser(tx *txn, u User, now int64) error {
	current, ok := store.Get(tx.db, tableUsers, u.ID)
	u.Suspended = ok && current.Suspended
	if ok && !current.Disabled {
		if err := revokeUser(tx, now, u.ID, 0); err != nil {
			return err
		}
		u.RevokedTime = now
	} else if ok && tx.view().Has(FeatureLastingRevocationTimes) {
		u.RevokedTime = max(u.RevokedTime, current.RevokedTime)
	}
	if own, ok := store.First(tx.db, scimUsersByUser, u.ID); ok && own.Active {
		remove(tx, tableSCIMUsers, own)
	}
	u.Meta = Meta{}
	u.RevokedIndex = tx.index
	u.GrantIndex = 0
	u.save(tx, now)
	return nil
}

// returnEnabledUser restores the time before which the provider's tokens for a user are revoked, and the user's exemption from the
// SCIM users that return.
func returnEnabledUser(tx *txn, old User, now int64) {
	// Without a record, the gateway's earlier tokens for the user are refused. RevokedIndex keeps it that way.
	next := User{ID: old.ID, IdP: old.IdP, Subject: old.Subject, Sub: old.Sub, RevokedIndex: tx.index}
	if old.GrantIndex > old.RevokedIndex {
		next.GrantIndex = tx.index
	}
	if current, ok := store.Get(tx.db, tableUsers, old.ID); ok {
		next = *current
	}
	next.RevokedTime = max(next.RevokedTime, old.RevokedTime)
	if old.AdmitIndex != 0 {
		next.AdmitIndex = max(next.AdmitIndex, returnedIndex(tx, old.AdmitIndex))
	}
	next.save(tx, now)
}

// purgeBlocksAside deletes the records whose deadline has passed, because SCIM users hold personal data that EraseUser cannot reach.
func purgeBlocksAside(tx *txn, now int64) int {
	return removeAll(tx, tableBlocksAside, func(b *BlockAside) bool { return b.Until != 0 && b.Until <= now })
}

// BlocksAsideAt lists the blocks that are set aside under the name of an identity provider, which need not exist.
func (v View) BlocksAsideAt(idp string) iter.Seq[*BlockAside] {
	return store.Lookup(v.db, blocksAsideByProvider, idp)
}

// blocksAside keeps the blocks of both states. Restoring a backup from before an edit undoes that edit, so its blocks return. This step
// must follow those for providers, users and everything that users hold.
func (m *merge) blocksAside() error {
	putAll(m.tx, tableBlocksAside, store.All(m.current.db, tableBlocksAside))
	for p := range m.current.IdentityProviders() {
		if m.sameIssuer(p.Name) || m.current.Has(FeatureDormantUsers) {
			continue
		}
		if err := setBlocksAside(m.tx, m.current, p, m.asideUntil()); err != nil {
			return err
		}
	}
	for b := range store.All(m.archive.db, tableBlocksAside) {
		put(m.tx, tableBlocksAside, m.unitedBlock(b))
	}
	for p := range m.archive.IdentityProviders() {
		if err := returnBlocks(m.tx, p, m.opts.Time); err != nil {
			return err
		}
	}
	return nil
}

// unitedBlock combines an archived block with the one that this cluster has for the same person. A deactivation in either wins.
func (m *merge) unitedBlock(then *BlockAside) *BlockAside {
	now, ok := store.Get(m.tx.db, tableBlocksAside, then.ID)
	if !ok {
		return then
	}
	if now.User == nil || then.User == nil {
		return now
	}
	next := *now
	if then.User.Disabled && !now.User.knowsDepartureOf(then.User) {
		next = *then
	}
	next.User = new(*next.User)
	next.User.RevokedTime = max(now.User.RevokedTime, then.User.RevokedTime)
	return &next
}
