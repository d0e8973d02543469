package raftfsm

import (
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Group is a group that an identity provider provisions by SCIM (RFC 7643 section 4.2). Membership is stored in SCIMUser.Groups.
type Group struct {
	Meta       `cbor:"1,keyasint"`
	ID         string `cbor:"2,keyasint"` // unique across all identity providers
	IdP        string `cbor:"3,keyasint"`
	Name       string `cbor:"4,keyasint"` // unique within the identity provider; policies refer to the group by this name
	ExternalID string `cbor:"5,keyasint,omitempty"`
	// FormerNames holds, sorted, the earlier display names and external ids that rules used. PutGroup derives it from KeepNames.
	FormerNames []string `cbor:"110,keyasint,omitempty" since:"12"`
}

func (g *Group) externalKey() string {
	if g.ExternalID == "" {
		return ""
	}
	return UserID(g.IdP, g.ExternalID)
}

// PutGroup creates or replaces a group. It fails with ErrExists if another group has the same name.
type PutGroup struct {
	Time   int64  `cbor:"1,keyasint"`
	Group  Group  `cbor:"2,keyasint"`
	Expect Expect `cbor:"3,keyasint,omitempty"`
	// KeepNames selects the stored group's present and former names that it remembers afterwards.
	KeepNames []string `cbor:"110,keyasint,omitempty" since:"12"`
}

// DeleteGroup removes a group, but not the SCIM users of its members.
type DeleteGroup struct {
	Time int64  `cbor:"1,keyasint"`
	ID   string `cbor:"2,keyasint"`
	// Remember sets IdentityProvider.HadGroups if no group of the provider remains.
	Remember bool `cbor:"3,keyasint,omitempty" since:"11"`
	// KeepNames selects the group's present and former names that its members remember in SCIMUser.DeletedGroups.
	KeepNames []string `cbor:"110,keyasint,omitempty" since:"12"`
}

// PutMembers changes a group's members. It first removes the SCIM users in Remove, or all members if Replace is set, and then adds those in
// Add. Unknown SCIM users are skipped.
type PutMembers struct {
	Time    int64    `cbor:"1,keyasint"`
	Group   string   `cbor:"2,keyasint"`
	Add     []string `cbor:"3,keyasint,omitempty"`
	Remove  []string `cbor:"4,keyasint,omitempty"`
	Replace bool     `cbor:"5,keyasint,omitempty"`
}

func (c *PutGroup) apply(tx *txn) (any, error) {
	g := &c.Group
	if !isValidName(g.ID) || !isValidName(g.IdP) || !isValidName(g.Name) {
		return nil, ErrInvalid
	}
	if _, ok := store.Get(tx.db, tableProviders, g.IdP); !ok {
		return nil, ErrNotFound
	}
	if other, ok := store.First(tx.db, groupsByName, UserID(g.IdP, g.Name)); ok && other.ID != g.ID {
		return nil, ErrExists
	}
	var before *Meta
	g.FormerNames = nil
	if old, ok := store.Get(tx.db, tableGroups, g.ID); ok {
		if old.IdP != g.IdP {
			return nil, ErrExists
		}
		before = &old.Meta
		g.FormerNames = old.namesAmong(tx.view(), c.KeepNames)
	}
	if err := stamp(tx, c.Time, &g.Meta, before, c.Expect); err != nil {
		return nil, err
	}
	put(tx, tableGroups, g)
	g.takeNames(tx)
	return nil, nil
}

func (c *DeleteGroup) apply(tx *txn) (any, error) {
	g, ok := store.Get(tx.db, tableGroups, c.ID)
	if !ok {
		return nil, ErrNotFound
	}
	kept := g.namesAmong(tx.view(), c.KeepNames)
	for _, a := range membersOf(tx.db, g.ID) {
		member := *a
		member.DeletedGroups = uniteNames(a.DeletedGroups, kept)
		member.setMembership(tx, c.Time, g.ID, false)
	}
	remove(tx, tableGroups, g)
	p, ok := store.Get(tx.db, tableProviders, g.IdP)
	if !c.Remember || !ok || tx.view().ProvisionsGroups(p) {
		return nil, nil
	}
	next := *p
	next.HadGroups = true
	put(tx, tableProviders, &next)
	return nil, nil
}

func (c *PutMembers) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableGroups, c.Group)
	if !ok {
		return nil, ErrNotFound
	}
	leaving := c.Remove
	if c.Replace {
		stay := map[string]bool{}
		for _, id := range c.Add {
			stay[id] = true
		}
		leaving = nil
		for _, a := range membersOf(tx.db, old.ID) {
			if !stay[a.ID] {
				leaving = append(leaving, a.ID)
			}
		}
	}
	for _, change := range []struct {
		scimUsers []string
		in        bool
	}{{leaving, false}, {c.Add, true}} {
		for _, id := range change.scimUsers {
			a, ok := store.Get(tx.db, tableSCIMUsers, id)
			if !ok || a.IdP != old.IdP {
				continue
			}
			a.setMembership(tx, c.Time, old.ID, change.in)
		}
	}
	next := *old
	next.ModifyIndex, next.ModifyTime = tx.index, c.Time
	put(tx, tableGroups, &next)
	return nil, nil
}

// setMembership adds the SCIM user to a group if in is true, and removes it otherwise.
func (a *SCIMUser) setMembership(tx *txn, now int64, group string, in bool) {
	at, is := slices.BinarySearch(a.Groups, group)
	if is == in {
		return
	}
	next := *a
	if in {
		next.Groups = slices.Concat(a.Groups[:at], []string{group}, a.Groups[at:]) // slices.Insert would double the capacity
	} else {
		next.Groups = slices.Delete(slices.Clone(a.Groups), at, at+1)
	}
	next.ModifyIndex, next.ModifyTime = tx.index, now
	put(tx, tableSCIMUsers, &next)
}

func membersOf(db *store.DB, group string) []*SCIMUser {
	return slices.Collect(store.Lookup(db, scimUsersByGroup, group))
}

// Members lists the SCIM users in a group.
func (v View) Members(group string) []*SCIMUser { return membersOf(v.db, group) }

// CountMembers returns the number of SCIM users in a group, without reading them.
func (v View) CountMembers(group string) int {
	_, total := store.Page(v.db, scimUsersByGroup, group, 0, 0)
	return total
}

// Group finds a group by id.
func (v View) Group(id string) (*Group, bool) { return store.Get(v.db, tableGroups, id) }

// Groups lists all groups by id.
func (v View) Groups() iter.Seq[*Group] { return store.All(v.db, tableGroups) }

// GroupsAt lists the groups of one identity provider.
func (v View) GroupsAt(idp string) iter.Seq[*Group] {
	return store.Lookup(v.db, groupsByProvider, idp)
}

// GroupByExternalID finds a group by the id that it has at its identity provider.
func (v View) GroupByExternalID(idp, id string) (*Group, bool) {
	return store.First(v.db, groupsByExternalID, UserID(idp, id))
}

// ProvisionsGroups reports whether SCIM is the source of a provider's groups. It is from the first group on, because many providers
// provision only users. It remains so if that group is deleted, or an older claim would undo the deletion.
func (v View) ProvisionsGroups(p *IdentityProvider) bool {
	if !p.Provisions() {
		return false
	}
	_, hasGroup := store.First(v.db, groupsByProvider, p.Name)
	return hasGroup || p.HadGroups
}
