package raftfsm

import (
	"iter"
	"slices"
	"strconv"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// A user id does not include the issuer, so the same id at another issuer is another person. When an identity provider gets a new issuer or
// is pruned, its directory therefore goes dormant: its users, SCIM users, deleted names and groups move unchanged into one table, where
// they neither give nor deny access. They wake when the provider has that issuer again.

// DormantDirectory describes the dormant people of one identity provider at one issuer.
type DormantDirectory struct {
	// Provider is the provider's record at the time when the directory went dormant. Its CreateIndex is the log index since which the
	// directory has lost no records: see merge.hasCurrentDirectory.
	Provider IdentityProvider `cbor:"1,keyasint"`
	// Until is when Purge reduces the directory to its blocked users, in Unix milliseconds. It is 0 afterwards.
	Until int64 `cbor:"2,keyasint,omitempty"`
}

// dormantRecord holds a directory's description, or one of its records. Exactly one of the pointers is set.
type dormantRecord struct {
	DirectoryKey string            `cbor:"1,keyasint"`
	Directory    *DormantDirectory `cbor:"2,keyasint,omitempty"`
	User         *User             `cbor:"3,keyasint,omitempty"`
	SCIMUser     *SCIMUser         `cbor:"4,keyasint,omitempty"`
	DeletedName  *DeletedName      `cbor:"5,keyasint,omitempty"`
	Group        *Group            `cbor:"6,keyasint,omitempty"`
}

// key begins the ids of the directory's records. The quotes keep it from being a prefix of another directory's key.
func (d *DormantDirectory) key() string {
	return d.Provider.Name + "#" + strconv.Quote(d.Provider.Issuer)
}

func (r *dormantRecord) id() string {
	switch {
	case r.User != nil:
		return r.DirectoryKey + "user " + r.User.ID
	case r.SCIMUser != nil:
		return r.DirectoryKey + "account " + r.SCIMUser.ID
	case r.DeletedName != nil:
		return r.DirectoryKey + "name " + r.DeletedName.ID
	case r.Group != nil:
		return r.DirectoryKey + "group " + r.Group.ID
	}
	return r.DirectoryKey
}

func (r *dormantRecord) shareStrings(p *stringPool) {
	p.share(&r.DirectoryKey)
	switch {
	case r.User != nil:
		r.User.shareStrings(p)
	case r.SCIMUser != nil:
		r.SCIMUser.shareStrings(p)
	}
}

// putLive stores the record in the table from which it came.
func (r *dormantRecord) putLive(tx *txn) {
	switch {
	case r.User != nil:
		put(tx, tableUsers, r.User)
	case r.SCIMUser != nil:
		put(tx, tableSCIMUsers, r.SCIMUser)
	case r.DeletedName != nil:
		put(tx, tableDeletedNames, r.DeletedName)
	case r.Group != nil:
		put(tx, tableGroups, r.Group)
	}
}

// save stores the directory's description, and adds the live people that its provider has in from.
func (d *DormantDirectory) save(tx *txn, from View) {
	key := d.key()
	idp := d.Provider.Name
	put(tx, tableDormant, &dormantRecord{DirectoryKey: key, Directory: d})
	for u := range store.WithPrefix(from.db, tableUsers, UserID(idp, "")) {
		put(tx, tableDormant, &dormantRecord{DirectoryKey: key, User: u})
	}
	for a := range store.Lookup(from.db, scimUsersByProvider, idp) {
		put(tx, tableDormant, &dormantRecord{DirectoryKey: key, SCIMUser: a})
	}
	for name := range store.All(from.db, tableDeletedNames) {
		if name.IdP == idp {
			put(tx, tableDormant, &dormantRecord{DirectoryKey: key, DeletedName: name})
		}
	}
	for g := range from.GroupsAt(idp) {
		put(tx, tableDormant, &dormantRecord{DirectoryKey: key, Group: g})
	}
}

// records lists the directory's records, with its description.
func (d *DormantDirectory) records(v View) iter.Seq[*dormantRecord] {
	return store.WithPrefix(v.db, tableDormant, d.key())
}

func (d *DormantDirectory) delete(tx *txn) { removeEach(tx, tableDormant, d.records(tx.view())) }

// open returns a private state in which only the directory's provider and the listed records exist, and are live. The rules for live
// people thus apply to dormant ones without a second implementation. records may be nil.
func (d *DormantDirectory) open(index uint64, records iter.Seq[*dormantRecord]) *txn {
	private := &txn{db: newDB(), index: index}
	put(private, tableLevel, &levelInUse{Level: FeatureDormantUsers.Level()})
	put(private, tableProviders, &d.Provider)
	if records != nil {
		for r := range records {
			r.putLive(private)
		}
	}
	return private
}

// setPeopleAside keeps a provider's people for the undoing of an edit, unless until is 0. The caller then deletes their live records.
func setPeopleAside(tx *txn, p *IdentityProvider, until int64) error {
	if !tx.view().Has(FeatureDormantUsers) {
		return setBlocksAside(tx, tx.view(), p, until)
	}
	if until != 0 {
		d := &DormantDirectory{Provider: *p, Until: until}
		d.Provider.LastError = nil // it can name a user
		d.save(tx, tx.view())
	}
	return nil
}

// wakePeople moves the people who are dormant at any of p's issuers from tx into the live tables of target. If hasPeople is true, target
// already has people of p, and the two sets are merged. wakePeople modifies p, so the caller must store p afterwards.
func wakePeople(tx, target *txn, p *IdentityProvider, hasPeople bool, now int64) error {
	for _, d := range tx.view().DirectoriesWokenBy(p) {
		if hasPeople {
			if err := unitePeople(target, d, tx.view().DormantPeople(d), now); err != nil {
				return err
			}
			p.CreateIndex = max(p.CreateIndex, d.Provider.CreateIndex)
		} else {
			for r := range d.records(tx.view()) {
				r.putLive(target)
			}
			p.CreateIndex = d.Provider.CreateIndex
		}
		p.continueFrom(&d.Provider)
		d.delete(tx)
		hasPeople = true
	}
	return nil
}

// continueFrom copies to p the issuers and HadGroups of o, which is another record of the provider for the same people.
func (p *IdentityProvider) continueFrom(o *IdentityProvider) {
	p.HadGroups = (p.HadGroups || o.HadGroups) && p.Provisions()
	for _, issuer := range append([]string{o.Issuer}, o.FormerIssuers...) {
		if !p.HasUsersOf(issuer) {
			p.FormerIssuers = append(slices.Clip(p.FormerIssuers), issuer)
		}
	}
}

// IsOverdue reports whether the directory waits for its purge.
func (d *DormantDirectory) IsOverdue(now int64) bool { return d.Until != 0 && d.Until <= now }

// purgeDormant reduces the directories whose deadline has passed to their blocked users, and returns the number of deleted records.
func purgeDormant(tx *txn, now int64) int {
	before := store.Len(tx.db, tableDormant)
	for _, d := range tx.view().DormantDirectories() {
		if !d.IsOverdue(now) {
			continue
		}
		rest := &DormantDirectory{Provider: d.Provider}
		rest.Provider.CreateIndex = tx.index
		rest.Provider.HadGroups = false
		blocked := rest.open(tx.index, nil)
		people := tx.view().DormantPeople(d)
		for u := range people.Users() {
			block := people.BlockOf(u)
			if block == (Block{}) {
				continue
			}
			// The purge deletes the names by which a SCIM user blocks this user, so record the block on the user instead.
			kept := u.withoutPersonalData()
			kept.Disabled = u.Disabled || block.SCIMUser != "" || block.HasDeletedName
			kept.Suspended = u.Suspended || block.Suspended != ""
			put(blocked, tableUsers, kept)
		}
		d.delete(tx)
		if store.Len(blocked.db, tableUsers) > 0 {
			rest.save(tx, blocked.view())
		}
	}
	return before - store.Len(tx.db, tableDormant)
}

// DormantDirectories lists the dormant directories of all identity providers.
func (v View) DormantDirectories() (list []*DormantDirectory) {
	for r := range store.Ascend(v.db, dormantDirectories, "") {
		list = append(list, r.Directory)
	}
	return list
}

// DormantAt lists the dormant directories under the name of an identity provider, which need not exist.
func (v View) DormantAt(idp string) []*DormantDirectory {
	return slices.DeleteFunc(v.DormantDirectories(), func(d *DormantDirectory) bool { return d.Provider.Name != idp })
}

// DirectoriesWokenBy lists the dormant directories that have the people of p.
func (v View) DirectoriesWokenBy(p *IdentityProvider) []*DormantDirectory {
	return slices.DeleteFunc(v.DormantAt(p.Name), func(d *DormantDirectory) bool { return !d.Provider.sharesIssuerWith(p) })
}

// DormantPeople returns a view that has only a directory's provider and people. It copies all of them.
func (v View) DormantPeople(d *DormantDirectory) View { return d.open(v.index, d.records(v)).view() }

// PeopleCount is the size of a directory.
type PeopleCount struct{ Users, BlockedUsers, SCIMUsers, Groups int }

// CountDormant adds up the sizes of directories.
func (v View) CountDormant(directories []*DormantDirectory) (n PeopleCount) {
	for _, d := range directories {
		for r := range d.records(v) {
			switch {
			case r.User != nil:
				n.Users++
				if r.User.HasOwnBlock() {
					n.BlockedUsers++
				}
			case r.SCIMUser != nil:
				n.SCIMUsers++
			case r.Group != nil:
				n.Groups++
			}
		}
	}
	return n
}

// findDormant finds the record with the kind and id of wanted in any of a provider's dormant directories.
func (v View) findDormant(idp string, wanted dormantRecord) (*dormantRecord, bool) {
	for _, d := range v.DormantAt(idp) {
		wanted.DirectoryKey = d.key()
		if r, ok := store.Get(v.db, tableDormant, wanted.id()); ok {
			return r, true
		}
	}
	return nil, false
}

// DormantSCIMUser finds a dormant SCIM user of an identity provider by id.
func (v View) DormantSCIMUser(idp, id string) (*SCIMUser, bool) {
	if r, ok := v.findDormant(idp, dormantRecord{SCIMUser: &SCIMUser{ID: id}}); ok {
		return r.SCIMUser, true
	}
	return nil, false
}

// HasDormantGroup reports whether an identity provider has a dormant group with this id.
func (v View) HasDormantGroup(idp, id string) bool {
	_, ok := v.findDormant(idp, dormantRecord{Group: &Group{ID: id}})
	return ok
}

// HasDormantUser reports whether a dormant user has this id.
func (v View) HasDormantUser(id string) bool {
	_, ok := v.findDormant(providerName(id), dormantRecord{User: &User{ID: id}})
	return ok
}
