package resources

import (
	"fmt"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// countDormant adds the people who go dormant to e.Losses, and explains in notes what going dormant and waking mean.
func (e *edit) countDormant(before, after raftfsm.View) {
	if e.Kind != manifest.KindIdentityProvider {
		return
	}
	asleep := after.CountDormant(dormantOnlyIn(after, before, e.Name))
	for _, lost := range []wire.Loss{
		{Kind: wire.LostUser, Count: asleep.Users, SetAside: true},
		{Kind: wire.LostProvisionedAccount, Count: asleep.SCIMUsers, SetAside: true},
	} {
		if lost.Count > 0 {
			e.Losses = append(e.Losses, lost)
		}
	}
	woken := dormantOnlyIn(before, after, e.Name)
	if e.Outcome == wire.Deleted || len(woken) == 0 {
		e.noteBlocksEnd(asleep.BlockedUsers)
		if asleep.SCIMUsers > 0 && e.Outcome != wire.Deleted {
			e.addNotes("for 7 days, SCIM can only deactivate or delete the directory entries that are recoverable: " +
				"if the new issuer is right, provision them anew")
		}
		return
	}
	e.woken = before.CountDormant(woken)
	if e.woken != (raftfsm.PeopleCount{}) {
		e.addNotes(fmt.Sprintf("the change brings back %s (%d suspended), %s and %s, but no token or session",
			wire.Count(e.woken.Users, "user"), e.woken.BlockedUsers, wire.DirectoryEntries(e.woken.SCIMUsers), wire.Count(e.woken.Groups, "group")))
	}
	if p, _ := after.IdentityProvider(e.Name); p.Provisions() && !keepsAccounts(e.command) {
		e.addNotes("run a full synchronization at the identity provider: " +
			"the gateway may have missed departures and other changes, and what SCIM has created meanwhile is removed, but recoverable for 7 days")
	}
}

// checkFormerName refuses a new provider for an issuer whose suspended people are kept under another name. Suspensions belong to user ids,
// which include the provider's name, so those people could sign in again.
func (e *edit) checkFormerName(after raftfsm.View) error {
	p, ok := after.IdentityProvider(e.Name)
	if !ok || e.Outcome != wire.Created {
		return nil
	}
	for _, d := range after.DormantDirectories() {
		if d.Provider.Name == p.Name || !d.Provider.HasUsersOf(p.Issuer) {
			continue
		}
		if n := after.CountDormant([]*raftfsm.DormantDirectory{d}).BlockedUsers; n > 0 {
			return huma.Error409Conflict(fmt.Sprintf("the new name would admit %s of this issuer: keep the name %s, "+
				"or first run `sallyport delete identityprovider %[2]s`, which forgets them", wire.Count(n, "suspended user"), d.Provider.Name))
		}
	}
	return nil
}

// dormantOnlyIn lists a provider's directories that are dormant in v and not in other.
func dormantOnlyIn(v, other raftfsm.View, idp string) []*raftfsm.DormantDirectory {
	others := other.DormantAt(idp)
	return slices.DeleteFunc(v.DormantAt(idp), func(d *raftfsm.DormantDirectory) bool { return slices.Contains(others, d) })
}

// returning counts the things of a kind that were set aside, and that the edit brings back.
func (e *edit) returning(kind wire.LossKind) int {
	switch kind {
	case wire.LostUser:
		return e.woken.Users
	case wire.LostProvisionedAccount:
		return e.woken.SCIMUsers
	}
	return e.Accounts.Restored + e.Accounts.AfterSignIn
}

// checkDormantAdmins is checkProvisionedAdmins for the groups that a write wakes.
func checkDormantAdmins(v raftfsm.View, next *raftfsm.IdentityProvider) (warnings []string, err error) {
	if !next.Admins.HasGroups() {
		return nil, nil
	}
	for _, d := range v.DirectoriesWokenBy(next) {
		more, err := checkProvisionedAdmins(v.DormantPeople(d), &d.Provider, next)
		if err != nil {
			return nil, err
		}
		warnings = append(warnings, more...)
	}
	return warnings, nil
}
