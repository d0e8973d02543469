package clusterlog

import (
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// groupsPerRecord keeps the record of a user with thousands of groups small enough for syslog.
const groupsPerRecord = 100

// FactsOf returns what the policies know about a user at a time.
type FactsOf func(view raftfsm.View, user string, now time.Time) person.Facts

// userEvents yields the records of the users whose groups or access a command has changed. It compares the states around the command,
// because a command also affects users whom it does not name.
func (e *Events) userEvents(commit cluster.Commit, address string) iter.Seq[audit.Record] {
	before, after := commit.Before, commit.After
	users, cause := affectedUsers(commit.Command, before, after)
	if users == nil {
		return nil
	}
	return func(yield func(audit.Record) bool) {
		for user := range users {
			base := audit.Record{Kind: auditrecord.KindUser, User: user, Subject: "user/" + user, Reason: cause, Address: address}
			for _, r := range append(accessChange(base, before, after), e.groupChanges(base, before, after)...) {
				if !yield(r) {
					return
				}
			}
		}
	}
}

func accessChange(r audit.Record, before, after raftfsm.View) (records []audit.Record) {
	old, existed := before.User(r.User)
	current, exists := after.User(r.User)
	add := func(change string, hasHappened bool) {
		if hasHappened {
			r.Change = change
			records = append(records, r)
		}
	}
	add("remove", existed && !exists)
	if !exists {
		return records
	}
	wasDisabled, wasSuspended := existed && old.Disabled, existed && old.Suspended
	add("deactivate", current.Disabled && !wasDisabled)
	add("reactivate", !current.Disabled && wasDisabled)
	add("suspend", current.Suspended && !wasSuspended)
	add("admit", !current.Suspended && wasSuspended)
	add("sign out", existed && current.RefusedTime > old.RefusedTime)
	return records
}

func (e *Events) groupChanges(base audit.Record, before, after raftfsm.View) (records []audit.Record) {
	// At the zero time no groups have expired. A sign-in after a long absence is thus compared with the sign-in before it.
	old := e.factsOf(before, base.User, time.Time{}).Groups
	current := e.factsOf(after, base.User, time.Time{}).Groups
	base.Change = auditrecord.ChangeLeave
	for groups := range slices.Chunk(without(old, current), groupsPerRecord) {
		base.Groups = groups
		records = append(records, base)
	}
	base.Change = auditrecord.ChangeJoin
	for groups := range slices.Chunk(without(current, old), groupsPerRecord) {
		base.Groups = groups
		records = append(records, base)
	}
	return records
}

// without returns, sorted, the groups that are not among others.
func without(groups, others []string) []string {
	others = slices.Sorted(slices.Values(others))
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(groups))), func(group string) bool {
		_, isAmong := slices.BinarySearch(others, group)
		return isAmong
	})
}

// affectedUsers returns the users whose groups or access a command can have changed, each once, and the cause for their records. It
// returns nil for a command that changes no user.
func affectedUsers(c raftfsm.Command, before, after raftfsm.View) (users iter.Seq[string], cause string) {
	const bySCIM = "by SCIM"
	one := func(user string) iter.Seq[string] { return slices.Values([]string{user}) }
	switch c := c.(type) {
	case *raftfsm.PutSession:
		return one(c.User.ID), "at a sign-in"
	case *raftfsm.UpdateUserClaims:
		return one(c.User), "at a refresh of the sign-in"
	case *raftfsm.CompleteRefresh:
		if signIn, ok := after.Credential(c.Credential); ok && c.Refused {
			return one(signIn.User()), "by the identity provider's refusal to refresh the sign-in"
		}
	case *raftfsm.PutAccess:
		return distinct(after.RevokedWith(c.User)), "by an administrator"
	case *raftfsm.Revoke:
		if c.Revocation.Kind == raftfsm.RevokeUser {
			return distinct(after.RevokedWith(c.Revocation.Subject)), "by a revocation"
		}
	case *raftfsm.PutSCIMUser:
		return usersOfSCIMUser(c.SCIMUser.ID, before, after), bySCIM
	case *raftfsm.DeleteSCIMUser:
		return usersOfSCIMUser(c.ID, before, after), bySCIM
	case *raftfsm.DeactivateDormantSCIMUser:
		if scimUser, ok := before.DormantSCIMUser(c.IdP, c.ID); ok {
			return slices.Values(before.UsersOfPerson(scimUser)), bySCIM
		}
	case *raftfsm.PutMembers:
		return usersOfMembers(c, before, after), bySCIM
	case *raftfsm.PutGroup:
		if old, ok := before.Group(c.Group.ID); ok && old.Name == c.Group.Name && old.ExternalID == c.Group.ExternalID {
			return nil, "" // SCIM rewrites the group to check If-Match, also when only one member changes
		}
		return usersOfChangedGroup(c.Group.ID, before, after), bySCIM
	case *raftfsm.DeleteGroup:
		return usersOfChangedGroup(c.ID, before, after), bySCIM
	case *raftfsm.PutIdentityProvider, *raftfsm.DeleteIdentityProvider, *raftfsm.CommitChange:
		return usersOfChangedProviders(before, after), "by a change of the identity provider"
	}
	return nil, ""
}

func usersOfSCIMUser(id string, before, after raftfsm.View) iter.Seq[string] {
	var users []string
	for _, view := range []raftfsm.View{before, after} {
		if scimUser, ok := view.SCIMUser(id); ok {
			users = append(users, view.AffectedUsers(scimUser)...)
		}
	}
	return distinct(users)
}

func usersOfMembers(c *raftfsm.PutMembers, before, after raftfsm.View) iter.Seq[string] {
	if c.Replace {
		return usersOfGroups(before, after, c.Group)
	}
	var users []string
	for _, id := range slices.Concat(c.Add, c.Remove) {
		if scimUser, ok := after.SCIMUser(id); ok {
			users = append(users, scimUser.User)
		}
	}
	return distinct(users)
}

// usersOfChangedGroup covers more than the group's members. A provider's first group replaces the groups claim of all its users, and a
// group's externalId takes that name from any other group that has it as its display name.
func usersOfChangedGroup(id string, before, after raftfsm.View) iter.Seq[string] {
	groups := []string{id}
	for _, view := range []raftfsm.View{before, after} {
		g, ok := view.Group(id)
		if !ok {
			continue
		}
		if p, ok := before.IdentityProvider(g.IdP); ok && !before.ProvisionsGroups(p) {
			return usersOfProviders(after, g.IdP)
		}
		for other := range view.GroupsAt(g.IdP) {
			if other.Name == g.ExternalID {
				groups = append(groups, other.ID)
			}
		}
	}
	return usersOfGroups(before, after, groups...)
}

func usersOfGroups(before, after raftfsm.View, groups ...string) iter.Seq[string] {
	var users []string
	for _, id := range groups {
		for _, scimUser := range slices.Concat(before.Members(id), after.Members(id)) {
			users = append(users, scimUser.User)
		}
	}
	return distinct(users)
}

func usersOfChangedProviders(before, after raftfsm.View) iter.Seq[string] {
	var changed []string
	for old := range before.IdentityProviders() {
		if current, ok := after.IdentityProvider(old.Name); !ok || current.ModifyIndex != old.ModifyIndex {
			changed = append(changed, old.Name)
		}
	}
	var woken []string
	for p := range after.IdentityProviders() {
		if len(before.DirectoriesWokenBy(p)) > 0 {
			woken = slices.AppendSeq(woken, usersOfProviders(after, p.Name))
			changed = append(changed, p.Name)
		}
	}
	if len(woken) > 0 { // the log shows that they left their groups, and must show their return
		return distinct(slices.AppendSeq(woken, usersOfProviders(before, changed...)))
	}
	return usersOfProviders(before, changed...)
}

func usersOfProviders(view raftfsm.View, providers ...string) iter.Seq[string] {
	if len(providers) == 0 {
		return nil
	}
	return func(yield func(string) bool) {
		for u := range view.Users() {
			if slices.Contains(providers, u.IdP) && !yield(u.ID) {
				return
			}
		}
	}
}

// distinct yields each id once, and omits the empty id of an account that has no user.
func distinct(users []string) iter.Seq[string] {
	slices.Sort(users)
	return slices.Values(slices.DeleteFunc(slices.Compact(users), func(id string) bool { return id == "" }))
}

// userOfRevocation returns the user whom a revocation concerns, or "". view is the state before the revocation.
func userOfRevocation(view raftfsm.View, r raftfsm.Revocation) string {
	switch r.Kind {
	case raftfsm.RevokeUser:
		return r.Subject
	case raftfsm.RevokeCredential:
		_, user, _ := strings.Cut(r.Subject, ":"+raftfsm.UserSubject(""))
		return user
	case raftfsm.RevokeToken:
		if granted, ok := view.Authorization(r.Subject); ok {
			return granted.User
		}
		if token, ok := view.GatewayToken(r.Subject); ok {
			return token.User
		}
	}
	return ""
}
