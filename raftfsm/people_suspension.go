package raftfsm

import "slices"

// suspend sets User.Suspended for a stored user and their aliases. The caller revokes them.
func suspend(tx *txn, now int64, id string) {
	for _, id := range tx.view().withAliases(id) {
		if u, ok := tx.view().User(id); ok && !u.Suspended {
			next := *u
			next.Suspended = true
			next.save(tx, now)
		}
	}
}

// liftSuspension ends the suspension of a stored user and their aliases, and exempts them from those that they inherit by name.
func liftSuspension(tx *txn, now int64, id string) {
	for _, id := range tx.view().withAliases(id) {
		if u, ok := tx.view().User(id); ok {
			next := *u
			next.Suspended, next.LiftIndex = false, tx.index
			next.save(tx, now)
		}
	}
}

// inheritsSuspensionOf reports whether u shares the suspension of a user whose SCIM user has u's name.
func (u *User) inheritsSuspensionOf(linked *User) bool {
	return linked.Suspended && u.LiftIndex < linked.RevokedIndex
}

// usersEscapingSuspension returns the user ids under which a suspended person would gain access when the SCIM user old is replaced with
// next. These are the user whom next newly links, and the users who inherit the suspension through a name or link that only old has.
func (v View) usersEscapingSuspension(old, next *SCIMUser) (ids []string) {
	linked, ok := v.User(old.User)
	if !ok || !linked.Suspended {
		return nil
	}
	var stillMatching []*User
	if next.User == old.User {
		stillMatching = findByMatchKeys(v.db, usersByMatchKey, append(next.matchKeys(), old.formerKeys()...))
	} else if u, ok := v.User(next.User); next.User != "" && (!ok || u.inheritsSuspensionOf(linked)) {
		ids = append(ids, next.User)
	}
	for _, u := range matchingUsers(v.db, old) {
		if u.inheritsSuspensionOf(linked) && !slices.Contains(stillMatching, u) {
			ids = append(ids, u.ID)
		}
	}
	return ids
}

// revokeAndSuspend has the effects of a Revocation with Suspends.
func revokeAndSuspend(tx *txn, now int64, id string, asideUntil int64) error {
	return (&Revocation{Subject: id, AsideUntil: asideUntil, Suspends: true}).applyToUser(tx, now)
}

// suspensions applies the archive's suspensions to current users, unless the cluster has seen and lifted them. It must follow the steps
// for everything that users hold.
func (m *merge) suspensions() error {
	for then := range m.archive.Users() {
		if !then.Suspended || !m.samePeople(then.IdP) || m.hasCurrentDirectory(then.IdP) {
			continue
		}
		now, ok := m.current.User(then.ID)
		if !ok || now.Suspended || (now.RevokedTime == then.RevokedTime && now.LiftIndex > now.RevokedIndex) {
			continue
		}
		if err := revokeAndSuspend(m.tx, m.opts.Time, then.ID, m.archivedDeadline(then.ID)); err != nil {
			return err
		}
	}
	return nil
}
