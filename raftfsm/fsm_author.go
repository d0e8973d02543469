package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// AuthorLevel is the command level at which a log entry can name its author: the admin token that requested the command. See EncodeBy.
const AuthorLevel uint16 = 9

// AuthorRevoked reports whether the commands of an admin token are rejected, because the token, its user or its sign-in was revoked. Expiry
// and logout do not count: a revocation that waited out a partition must still take effect after its author has gone home. Nor do pending
// revocations count, because they differ between replicas.
func (v View) AuthorRevoked(id string) bool {
	if id == "" {
		return false
	}
	if t, ok := v.AdminToken(id); ok {
		return (t.RevokedIndex != 0 && !t.SignedOut) || (t.Session != "" && v.revokedIndex(RevokeSession, t.Session, t.CreateIndex) != 0)
	}
	for r := range v.RevocationsAfter(0) { // the token was purged after it expired, but revocations are kept for longer
		if r.Kind == RevokeToken && r.Subject == id && !r.SignOut {
			return true
		}
	}
	return false
}

// signOut invalidates an admin token without marking it as an untrusted author. It never weakens an earlier revocation.
func signOut(tx *txn, now int64, id string) error {
	t, ok := store.Get(tx.db, tableAdminTokens, id)
	if !ok {
		return ErrNotFound
	}
	if t.RevokedIndex != 0 {
		return nil
	}
	next := *t
	next.SignedOut = true
	next.RevokedIndex = tx.index
	next.ModifyIndex = tx.index
	next.ModifyTime = now
	put(tx, tableAdminTokens, &next)
	return nil
}
