package raftfsm

import (
	"regexp"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Policy rules refer to groups by name, but an identity provider can rename or delete a group at any time. A rule that forbids something
// to the group would then silently stop applying. So a renamed group remembers its former names, and the members of a deleted group
// remember its names, until another group takes those names.

var uuidPattern = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)

// GroupNames returns the names by which rules refer to a group: its display name, and its externalId, which is what the tokens of Entra ID
// call it. Many directories let anyone name a group, so a display name does not count if it could be the id of another group.
func (v View) GroupNames(g *Group) (names []string) {
	_, isID := v.GroupByExternalID(g.IdP, g.Name)
	if mayBeID := uuidPattern.MatchString(g.Name) && g.ExternalID != ""; !isID && !mayBeID { // that other group need not be provisioned
		names = append(names, g.Name)
	}
	if g.ExternalID != "" {
		names = append(names, g.ExternalID)
	}
	return names
}

// GroupNamed finds a group that has name among its GroupNames.
func (v View) GroupNamed(idp, name string) (*Group, bool) {
	if g, ok := v.GroupByExternalID(idp, name); ok {
		return g, true
	}
	if g, ok := store.First(v.db, groupsByName, UserID(idp, name)); ok && slices.Contains(v.GroupNames(g), name) {
		return g, true
	}
	return nil, false
}

// GroupFormerlyNamed finds a group that remembers name.
func (v View) GroupFormerlyNamed(idp, name string) (*Group, bool) {
	return store.First(v.db, groupsByFormerName, UserID(idp, name))
}

// RemembersDeletedGroup reports whether a SCIM user remembers a deleted group of this name.
func (v View) RemembersDeletedGroup(idp, name string) bool {
	_, ok := store.First(v.db, scimUsersByDeletedGroup, UserID(idp, name))
	return ok
}

// FormerGroupNames returns the former names of a SCIM user's groups and the names of its deleted groups, sorted and unqualified. They may
// take access away, but must never give it. The result changes only together with the SCIM user or the GroupNamesVersion.
func (v View) FormerGroupNames(a *SCIMUser) []string {
	names := slices.Clone(a.DeletedGroups)
	for _, id := range a.Groups {
		if g, ok := v.Group(id); ok {
			names = append(names, g.FormerNames...)
		}
	}
	return slices.DeleteFunc(uniteNames(names), func(name string) bool {
		_, isTaken := v.GroupNamed(a.IdP, name) // a restore can bring a group that has the name
		return isTaken
	})
}

// GroupNamesVersion compares equal for views that have the same groups, with the same present and former names. Their members may differ.
type GroupNamesVersion struct{ names, externalIDs, formerNames *store.Signal }

// GroupNamesVersion identifies the names of the view's groups.
func (v View) GroupNamesVersion() GroupNamesVersion {
	return GroupNamesVersion{
		store.WatchIndex(v.db, groupsByName), store.WatchIndex(v.db, groupsByExternalID), store.WatchIndex(v.db, groupsByFormerName),
	}
}

// namesAmong returns the present and former names of a group that are in wanted.
func (g *Group) namesAmong(v View, wanted []string) []string {
	return filter(uniteNames(v.GroupNames(g), g.FormerNames), func(name string) bool { return slices.Contains(wanted, name) })
}

// takeNames removes the present names of g, which must be stored, from every Group.FormerNames and SCIMUser.DeletedGroups. The changed
// records keep their ModifyIndex, because SCIM clients see neither field.
func (g *Group) takeNames(tx *txn) {
	for _, name := range tx.view().GroupNames(g) {
		isOther := func(other string) bool { return other != name }
		for _, renamed := range slices.Collect(store.Lookup(tx.db, groupsByFormerName, UserID(g.IdP, name))) {
			next := *renamed
			next.FormerNames = filter(renamed.FormerNames, isOther)
			put(tx, tableGroups, &next)
		}
		for _, a := range slices.Collect(store.Lookup(tx.db, scimUsersByDeletedGroup, UserID(g.IdP, name))) {
			next := *a
			next.DeletedGroups = filter(a.DeletedGroups, isOther)
			put(tx, tableSCIMUsers, &next)
		}
	}
}

// formerGroupNames adds the archive's Group.FormerNames and SCIMUser.DeletedGroups to the merged records. groupIDs maps the archive's
// group ids to the merged ones.
func (m *merge) formerGroupNames(groupIDs map[string]string) {
	for then := range m.archive.Groups() {
		if now, ok := store.Get(m.tx.db, tableGroups, groupIDs[then.ID]); ok && len(then.FormerNames) > 0 && !m.hasCurrentDirectory(then.IdP) {
			next := *now
			next.FormerNames = uniteNames(now.FormerNames, then.FormerNames)
			put(m.tx, tableGroups, &next)
		}
	}
	for then := range m.archive.SCIMUsers() {
		if len(then.DeletedGroups) == 0 || m.hasCurrentDirectory(then.IdP) {
			continue
		}
		if now, ok := m.sameSCIMUser(then); ok && now.User == then.User {
			next := *now
			next.DeletedGroups = uniteNames(now.DeletedGroups, then.DeletedGroups)
			put(m.tx, tableSCIMUsers, &next)
		}
	}
}

// uniteNames returns the sorted union of lists in a new slice.
func uniteNames(lists ...[]string) []string {
	names := slices.Concat(lists...)
	slices.Sort(names)
	return slices.Compact(names)
}

func groupNameKeys(idp string, names []string) (keys []string) {
	for _, name := range names {
		keys = append(keys, UserID(idp, name))
	}
	return keys
}
