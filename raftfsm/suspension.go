package raftfsm

// setSuspended sets User.Suspended for a stored user and their aliases.
func setSuspended(tx *txn, now int64, id string, isSuspended bool) {
	for _, id := range tx.view().withAliases(id) {
		if u, ok := tx.view().User(id); ok && u.Suspended != isSuspended {
			next := *u
			next.Suspended = isSuspended
			next.save(tx, now)
		}
	}
}

// suspensions applies the archive's suspensions to current users, unless the cluster has seen and lifted them. It must follow the steps
// for everything that users hold.
func (m *merge) suspensions() error {
	for then := range m.archive.Users() {
		if !then.Suspended || !m.samePeople(then.IdP) || m.hasCurrentDirectory(then.IdP) {
			continue
		}
		now, ok := m.current.User(then.ID)
		if !ok || now.Suspended || now.RevokedTime == then.RevokedTime && now.AdmitIndex > now.RevokedIndex {
			continue
		}
		if err := revokeUsers(m.tx, m.opts.Time, m.tx.view().RevokedWith(then.ID), m.archivedDeadline(then.ID)); err != nil {
			return err
		}
		setSuspended(m.tx, m.opts.Time, then.ID, true)
	}
	return nil
}
