package raftfsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// DeletedName is the digest of one match key of a deleted SCIM user. It blocks users as the inactive SCIM user did. Without it, a deletion
// would let a leaver back in whose tokens match the SCIM user only by name.
type DeletedName struct {
	ID  string `cbor:"1,keyasint"` // digestMatchKey, which covers IdP
	IdP string `cbor:"2,keyasint"`
	// EndIndex is the log index of the SCIM user's deactivation. Users with a later AdmitIndex are exempt.
	EndIndex uint64 `cbor:"3,keyasint"`
	// DeleteTime, in Unix milliseconds, identifies the deletion across restores.
	DeleteTime int64 `cbor:"4,keyasint,omitempty"`
}

// digestMatchKey must never change, because its results are stored.
func digestMatchKey(key string) string {
	digest := sha256.Sum256([]byte(key))
	return base64.RawURLEncoding.EncodeToString(digest[:])
}

// deletedNames returns the records that the deletion of a SCIM user leaves.
func (a *SCIMUser) deletedNames(tx *txn, now int64) (names []*DeletedName) {
	ended := cmp.Or(a.EndIndex, a.ModifyIndex)
	if a.Active {
		ended = tx.index
	}
	for _, key := range a.blockingKeys() {
		names = append(names, &DeletedName{ID: digestMatchKey(key), IdP: a.IdP, EndIndex: ended, DeleteTime: now})
	}
	return names
}

// replaceWithDigests deletes a SCIM user, and keeps blocking its names.
func (a *SCIMUser) replaceWithDigests(tx *txn, now int64) {
	remove(tx, tableSCIMUsers, a)
	if !tx.view().Has(FeatureLastingBlocks) {
		return
	}
	for _, name := range a.deletedNames(tx, now) {
		putDeletedName(tx, *name)
	}
}

// putDeletedName stores a digest. If the name was deleted before, the later deletion wins.
func putDeletedName(tx *txn, name DeletedName) {
	if old, ok := store.Get(tx.db, tableDeletedNames, name.ID); ok {
		name.EndIndex, name.DeleteTime = max(name.EndIndex, old.EndIndex), max(name.DeleteTime, old.DeleteTime)
	}
	put(tx, tableDeletedNames, &name)
}

// hasDeletedName reports whether one of the match keys was that of a deleted SCIM user whose deactivation followed a log index.
func (v View) hasDeletedName(keys []string, after uint64) bool {
	return store.Len(v.db, tableDeletedNames) > 0 && slices.ContainsFunc(keys, func(key string) bool {
		name, ok := store.Get(v.db, tableDeletedNames, digestMatchKey(key))
		return ok && name.EndIndex > after
	})
}

func (v View) knowsDeletion(name *DeletedName) bool {
	known, ok := store.Get(v.db, tableDeletedNames, name.ID)
	return ok && known.DeleteTime == name.DeleteTime
}

// deletedNames keeps the digests of both states, and applies each state's deletions to the other's SCIM users. It must follow
// merge.scimUsers.
func (m *merge) deletedNames() error {
	for name := range store.All(m.current.db, tableDeletedNames) {
		if m.samePeople(name.IdP) {
			put(m.tx, tableDeletedNames, name)
		}
	}
	for name := range store.All(m.archive.db, tableDeletedNames) {
		if !m.hasCurrentDirectory(name.IdP) && !m.tx.view().knowsDeletion(name) {
			next := *name
			next.EndIndex = m.mapIndex(name.EndIndex)
			putDeletedName(m.tx, next)
		}
	}
	for _, a := range matching(m.tx, tableSCIMUsers, m.missedDeletion) {
		next := *a
		next.Active = false
		next.EndIndex = m.tx.index
		next.ModifyIndex = m.tx.index
		put(m.tx, tableSCIMUsers, &next)
	}
	return nil
}

// missedDeletion reports whether a SCIM user is active in one of the merged states and was deleted in the other. It is false for a SCIM
// user that is linked to a user, because merge.leavers handles those.
func (m *merge) missedDeletion(a *SCIMUser) bool {
	if !a.Active || a.User != "" || !m.samePeople(a.IdP) || m.hasCurrentDirectory(a.IdP) {
		return false
	}
	isOnlyDeletedIn := func(v, other View) bool {
		name, wasDeleted := store.Get(v.db, tableDeletedNames, digestMatchKey(scimUserName(a.IdP, a.UserName)))
		_, wasCreatedAgain := v.SCIMUserNamed(a.IdP, a.UserName)
		return wasDeleted && !wasCreatedAgain && !other.knowsDeletion(name)
	}
	return isOnlyDeletedIn(m.current, m.archive) || isOnlyDeletedIn(m.archive, m.current)
}
