package raftfsm

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// personKeys returns the index keys through which a user or a SCIM user can affect another: its match keys, and the ids that it refers to.
func (r *dormantRecord) personKeys() []string {
	switch {
	case r.User != nil:
		return append(r.User.matchKeys(), buildMatchKeys(r.User.IdP, []string{r.User.BarredBy})...)
	case r.SCIMUser != nil:
		return r.SCIMUser.personKeys()
	}
	return nil
}

func (a *SCIMUser) personKeys() []string {
	return append(a.blockingKeys(), buildMatchKeys(a.IdP, []string{a.ID, newUser(a.User).Subject})...)
}

// recordsOfPerson returns the directory's records that have one of the keys, or are connected with those through other keys.
func (d *DormantDirectory) recordsOfPerson(v View, keys []string) (found []*dormantRecord) {
	directory := d.key()
	seenKeys := map[string]bool{}
	seenRecords := map[*dormantRecord]bool{}
	for queue := slices.Clone(keys); len(queue) > 0; queue = queue[1:] {
		key := queue[0]
		if seenKeys[key] {
			continue
		}
		seenKeys[key] = true
		deleted := dormantRecord{DirectoryKey: directory, DeletedName: &DeletedName{ID: digestMatchKey(key)}}
		if r, ok := store.Get(v.db, tableDormant, deleted.id()); ok {
			found = append(found, r)
		}
		for r := range store.Lookup(v.db, dormantByPerson, key) {
			if r.DirectoryKey == directory && !seenRecords[r] {
				seenRecords[r] = true
				found = append(found, r)
				queue = append(queue, r.personKeys()...)
			}
		}
	}
	return found
}

// DormantNamed is DormantPeople for only the records that concern a subject, email address or login.
func (v View) DormantNamed(d *DormantDirectory, name string) View {
	records := d.recordsOfPerson(v, buildMatchKeys(d.Provider.Name, []string{name}))
	return d.open(v.index, slices.Values(records)).view()
}

// endDormantAccess runs end on one person's records in each dormant directory of a provider, and returns the ids of the users whom that
// has revoked. Their connected accounts are destroyed, or else stay aside no longer than asideUntil.
func endDormantAccess(tx *txn, idp string, keys []string, now, asideUntil int64, end func(*txn) error) (revoked []string, err error) {
	for _, d := range tx.view().DormantAt(idp) {
		records := d.recordsOfPerson(tx.view(), keys)
		if d.Until == 0 && len(records) == 0 {
			// A purged directory is kept forever, so it must not gain a record for everyone who leaves under the provider's new issuer.
			continue
		}
		private := d.open(tx.index, slices.Values(records))
		if err := end(private); err != nil {
			return nil, err
		}
		removeEach(tx, tableDormant, slices.Values(records))
		d.save(tx, private.view())
		for u := range private.view().Users() {
			if u.RevokedIndex != tx.index {
				continue
			}
			revoked = append(revoked, u.ID)
			if held := d.accountsAsideOf(tx, u.ID); asideUntil != 0 {
				awaitUser(tx, held, now, asideUntil)
			} else if _, err := dropAside(tx, held, CredentialRevoked, now); err != nil {
				return nil, err
			}
		}
	}
	return revoked, nil
}

// accountsAsideOf returns the accounts that are set aside for a user of this directory. It omits those of a person who has
// the same id at another issuer.
func (d *DormantDirectory) accountsAsideOf(tx *txn, user string) []*Credential {
	return slices.DeleteFunc(credentialsOfUser(tx, user), func(c *Credential) bool {
		return c.Aside == nil || !d.Provider.HasUsersOf(c.Aside.UserIssuer)
	})
}
