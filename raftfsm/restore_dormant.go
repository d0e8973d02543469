package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// swapPeople prepares m.current for the other steps, and must run first.
//
// A restore can change a provider's issuer, or add or remove a provider. As with an edit, the people of the old issuer then go dormant,
// and those of the new one wake. swapPeople does that in a copy of m.current, so that the other steps find the same directories live in
// both states. The copy keeps the current provider records, because the current sessions and tokens were issued under those.
func (m *merge) swapPeople() error {
	tx := &txn{db: m.current.db.Fork(), index: m.tx.index}
	m.directories = map[string]*IdentityProvider{}
	for p := range m.current.IdentityProviders() {
		if m.sameIssuer(p.Name) {
			m.directories[p.Name] = p
		} else if m.current.Has(FeatureDormantUsers) {
			if err := setPeopleAside(tx, p, m.asideUntil()); err != nil {
				return err
			}
			removePeople(tx, p.Name)
		}
	}
	for p := range m.archive.IdentityProviders() {
		if m.samePeople(p.Name) || len(tx.view().DirectoriesWokenBy(p)) == 0 {
			continue
		}
		m.directories[p.Name] = new(*p)
		if err := wakePeople(tx, tx, m.directories[p.Name], false, m.opts.Time); err != nil {
			return err
		}
	}
	tx.db.Freeze()
	m.current = newView(tx.db, m.current.index)
	return nil
}

// dormant keeps the dormant directories of both states. It must follow the steps for live people and everything that they hold.
func (m *merge) dormant() error {
	putAll(m.tx, tableDormant, store.All(m.current.db, tableDormant))
	for _, then := range m.archive.DormantDirectories() {
		if err := m.dormantDirectory(then); err != nil {
			return err
		}
	}
	for p := range m.tx.view().IdentityProviders() { // one state may know that two issuers have the same people
		next := *p
		if err := wakePeople(m.tx, m.tx, &next, true, m.opts.Time); err != nil {
			return err
		}
		put(m.tx, tableProviders, &next)
	}
	return nil
}

// dormantDirectory merges an archived directory with the current one of the same people, by the rules for live directories.
func (m *merge) dormantDirectory(then *DormantDirectory) error {
	next := new(*then)
	part := *m
	idp := then.Provider.Name
	current := then.open(m.tx.index, nil)
	part.directories = map[string]*IdentityProvider{}
	for _, now := range m.tx.view().DirectoriesWokenBy(&then.Provider) {
		next.Until = max(next.Until, now.Until)
		part.directories[idp] = &next.Provider
	}
	if err := wakePeople(m.tx, current, &next.Provider, false, m.opts.Time); err != nil {
		return err
	}
	part.current = newView(current.db, m.current.index)
	part.archive = newView(m.archive.DormantPeople(then).db, m.archive.index)
	part.tx = then.open(m.tx.index, nil)
	if err := part.people(); err != nil {
		return err
	}
	if !part.hasCurrentDirectory(idp) {
		next.Provider.CreateIndex = m.tx.index
	}
	next.save(m.tx, part.tx.view())
	return m.dropAccountsOfDormantLeavers(next, &part)
}

// dropAccountsOfDormantLeavers destroys the connected accounts that come from a state which has missed a revocation of their user.
func (m *merge) dropAccountsOfDormantLeavers(d *DormantDirectory, part *merge) error {
	var revoked []*Credential
	for u := range part.tx.view().Users() {
		for _, c := range d.accountsAsideOf(m.tx, u.ID) {
			source := part.archive
			if now, ok := m.current.Credential(c.ID); ok && !m.prefersArchived(now) {
				source = part.current
			}
			if known, ok := source.User(u.ID); (!ok || known.RevokedTime < u.RevokedTime) && (u.HasOwnBlock() || c.ObtainTime < u.RevokedTime) {
				revoked = append(revoked, c)
			}
		}
	}
	_, err := dropAside(m.tx, revoked, CredentialRevoked, m.opts.Time)
	return err
}

// unitePeople adds the people of a dormant directory to the provider's live ones, as a restore would: blocks and later revocations win.
// A command gets here when KeepAccounts moves a provider to an issuer that has dormant people.
func unitePeople(tx *txn, d *DormantDirectory, people View, now int64) error {
	copied := d.open(tx.index, nil)
	d.save(copied, tx.view())
	live := copied.view().DormantPeople(d) // the steps read it while they write to tx
	for u := range people.Users() {
		if _, ok := live.User(u.ID); !ok {
			put(tx, tableUsers, u) // merge.users would mark the user as restored from a backup
		}
	}
	m := &merge{
		opts: MergeOptions{Time: now}, current: live, archive: newView(people.db, tx.index), sameLog: true, tx: tx,
		directories: map[string]*IdentityProvider{d.Provider.Name: &d.Provider},
	}
	return m.people()
}

func (m *merge) people() error {
	if err := m.users(); err != nil {
		return err
	}
	return m.directory()
}
