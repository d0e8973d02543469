package raftfsm

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"testing"
)

func upgraded(r *replica) *replica {
	r.must(&RaiseLevel{Time: 1, Level: Level12})
	return r
}

// mistakes returns two accidental edits of the identity provider "corp": a mistyped issuer, and a removal. After either, its users are
// dormant, which means stored but not in use. The command corpAt(modelIssuers[0]) undoes both edits.
func mistakes() map[string]Command {
	return map[string]Command{
		"a typo":  corpAt(modelIssuers[1]),
		"a prune": &DeleteIdentityProvider{Name: "corp", Time: 30, AsideUntil: asideUntil},
	}
}

func peopleIn(v View) []any {
	return []any{slices.Collect(v.Users()), slices.Collect(v.SCIMUsers()), slices.Collect(v.Groups()), slices.Collect(All[DeletedName](v))}
}

func TestUndoingAnIdentityProviderEditRestoresItsUsersUnchanged(t *testing.T) {
	for name, mistake := range mistakes() {
		r := upgraded(connected(t))
		archive := restored(t, snapshotOf(t, r.State))
		r.must(annsSCIMUser(ann, true), &PutGroup{Group: Group{ID: "g", IdP: "corp", Name: "staff"}},
			&PutMembers{Group: "g", Add: []string{"ac"}},
			&PutSCIMUser{SCIMUser: SCIMUser{ID: "gone", IdP: "corp", UserName: "bob", User: bob}}, &DeleteSCIMUser{ID: "gone"})
		want := peopleIn(r.Read())
		r.must(mistake)
		if got := peopleIn(r.Read()); !reflect.DeepEqual(got, peopleIn(newReplica(t).Read())) {
			t.Errorf("after %s the live people are %v, want none", name, got)
		}
		_ = r.do(&PutSCIMUser{SCIMUser: SCIMUser{ID: "namesake", IdP: "corp", UserName: "bob", User: bob, Active: true}})
		for how, r := range map[string]*replica{
			"a restart": restored(t, snapshotOf(t, r.State)), "an earlier backup": restoredOver(r, archive), "a later one": restoredOver(r, r),
		} {
			r.must(corpAt(modelIssuers[0]))
			if got := peopleIn(r.Read()); !reflect.DeepEqual(got, want) || r.Read().state(annLedger) != CredentialAside {
				t.Errorf("after %s, %s and the undo, the people are %v, want %v, and ann's account still aside", name, how, got, want)
			}
		}
	}
}

func TestIdentityProviderKeepsItsGroupAndIssuerHistoryWhenAnEditIsUndone(t *testing.T) {
	for name, mistake := range mistakes() {
		r, moved := upgraded(connected(t)), keptAt("https://new.example")
		moved.Provider.ProvisioningHash = []byte("hash")
		r.must(moved, &PutGroup{Group: Group{ID: "g", IdP: "corp", Name: "staff"}}, &DeleteGroup{ID: "g", Remember: true})
		r.must(mistake, &PutIdentityProvider{Provider: moved.Provider})
		if p, _ := r.Read().IdentityProvider("corp"); !p.HadGroups || !slices.Equal(p.FormerIssuers, modelIssuers[:1]) {
			t.Errorf("after %s was undone, HadGroups is %v and FormerIssuers %q, want them as before", name, p.HadGroups, p.FormerIssuers)
		}
	}
}

func TestDeactivationsAndRevocationsApplyToUsersOfCurrentAndFormerIssuers(t *testing.T) {
	type steps = []Command
	typo, prune, undo := mistakes()["a typo"], mistakes()["a prune"], corpAt(modelIssuers[0])
	revoke := &Revoke{Time: 40, Revocation: Revocation{ID: "r", Kind: RevokeUser, Subject: ann}}
	suspend := &Revoke{Time: 40, Revocation: Revocation{ID: "r", Kind: RevokeUser, Subject: ann, Suspends: true, AsideUntil: asideUntil}}
	grace := &DeactivateDormantSCIMUser{IdP: "corp", ID: "ac", AsideUntil: asideUntil}
	for _, link := range []string{ann, ""} {
		anew, leaves := annsSCIMUser(link, true), annsSCIMUser(link, false)
		anew.SCIMUser.ID, leaves.SCIMUser.ID = "new", "new"
		for name, c := range map[string]struct {
			do        steps
			isBlocked bool
			scimUser  CredentialState
		}{
			"nothing":                   {steps{typo, anew}, false, CredentialActive},
			"the dormant id":            {steps{typo, &DeactivateDormantSCIMUser{IdP: "corp", ID: "ac"}}, true, CredentialRevoked},
			"the dormant id with grace": {steps{typo, grace}, true, CredentialAside},
			"a deletion during grace": {
				steps{typo, grace, &DeactivateDormantSCIMUser{IdP: "corp", ID: "ac", Deletes: true}}, true, CredentialRevoked,
			},
			"the new id":                {steps{typo, anew, leaves}, true, CredentialRevoked},
			"the new id, reactivated":   {steps{typo, anew, leaves, anew}, true, CredentialRevoked},
			"the new id, deleted":       {steps{typo, anew, &DeleteSCIMUser{ID: "new"}}, true, CredentialRevoked},
			"the new id after the undo": {steps{typo, anew, undo, &DeactivateDormantSCIMUser{IdP: "corp", ID: "new"}}, true, CredentialRevoked},
			"a block after a prune":     {steps{prune, &PutAccess{User: ann, Barred: true}}, true, CredentialRevoked},
			"a revocation":              {steps{typo, revoke}, false, CredentialRevoked},
			"a suspension":              {steps{prune, suspend}, true, CredentialAside},
		} {
			t.Run(name+"/"+link, func(t *testing.T) {
				r := upgraded(connected(t))
				r.must(&PutUser{User: annWithEmail()}, annsSCIMUser(link, true))
				r.must(append(c.do, undo)...)
				r.wantsAnnsSignIn(c.isBlocked)
				u, _ := r.Read().User(ann)
				if got := r.Read().state(annLedger); got != c.scimUser || (u.RevokedIndex == 0) != (got == CredentialActive) {
					t.Errorf("her account is %q and RevokedIndex %d, want %q, and a revocation unless it is active", got, u.RevokedIndex, c.scimUser)
				}
			})
		}
	}
}

func TestLatestDecisionToAdmitOrDeactivateAUserWinsAfterAProviderEditIsUndone(t *testing.T) {
	for _, mistake := range mistakes() {
		// The deactivation names ann only by her email address, which the gateway does not know yet. So it can affect her only at her sign-in.
		admission, deactivation := &PutAccess{User: ann}, annsSCIMUser("", false)
		for isBlocked, steps := range map[bool][]Command{true: {admission, deactivation}, false: {deactivation, admission}} {
			for _, r := range []*replica{connected(t), upgraded(connected(t))} {
				r.must(append(steps, mistake)...)
				upgraded(r).must(corpAt(modelIssuers[0]))
				r.wantsAnnsSignIn(isBlocked)
			}
		}
	}
}

func TestUserStaysBlockedWhenTheirIdentityProviderIsRemovedAndBroughtBack(t *testing.T) {
	named, alias := &PutUser{User: annWithEmail()}, &PutUser{User: annUnderNewID()}
	for cause, blocking := range map[string][]Command{
		"a suspension":         {suspensionOf(ann)},
		"a suspension by name": {named, annsSCIMUser(annsNick, true), suspensionOf(annsNick)},
		"a suspension by sub":  {alias, suspensionOf(annsNewID)},
		"a block by sub":       {alias, annsSCIMUser(annsNewID, false)},
		"an inactive account":  {annsSCIMUser("", false), named},
		"a deleted account":    {annsSCIMUser("", false), &DeleteSCIMUser{ID: "ac"}, named},
	} {
		for name, mistake := range mistakes() {
			for when, now := range map[string]int64{"before the purge": asideUntil - 1, "after the purge": asideUntil} {
				t.Run(cause+"/"+name+"/"+when, func(t *testing.T) {
					r := upgraded(connected(t))
					earlier := restored(t, snapshotOf(t, r.State))
					r.must(append(blocking, mistake, &Purge{Time: now})...)
					for _, r := range []*replica{restoredOver(r, earlier), restoredOver(rebuiltAtLevel(t), r), r} {
						r.must(corpAt(modelIssuers[0]))
						r.wantsAnnsSignIn(true)
					}
				})
			}
		}
	}
}

func rebuiltAtLevel(t *testing.T) *replica {
	r, bootstrap := newReplica(t), founding()
	bootstrap.Cluster.ID = "rebuilt"
	r.must(bootstrap)
	return upgraded(r)
}

func TestPersonalDataOfAFormerIssuersUsersCanBeErasedAndPurged(t *testing.T) {
	block := &PutAccess{User: ann, Barred: true}
	for _, mistake := range mistakes() {
		for name, c := range map[string]struct {
			do        []Command
			isBlocked bool
		}{
			"an erasure":            {[]Command{block, &EraseUser{User: ann}}, true},
			"the purge of a leaver": {[]Command{block, &Purge{Time: asideUntil}}, true},
			"the purge":             {[]Command{&Purge{Time: asideUntil}}, false},
			"a deletion":            {[]Command{block, &DeleteIdentityProvider{Name: "corp"}}, false},
		} {
			r := upgraded(connected(t))
			r.must(&PutUser{User: annWithEmail()}, annsSCIMUser(ann, true), mistake, &Purge{Time: asideUntil - 1})
			r.refuses(ErrConflict, &EraseUser{User: ann})
			r.must(c.do...)
			if bytes.Contains(snapshotOf(t, r.State), []byte(annsEmail)) || (Count[dormantRecord](r.Read()) > 0) != c.isBlocked {
				t.Errorf("%s leaves her address or %d dormant records, want only her block, if any", name, Count[dormantRecord](r.Read()))
			}
			r.must(corpAt(modelIssuers[0]))
			r.wantsAnnsSignIn(c.isBlocked)
		}
	}
}

func TestAdminTokenIsRefusedIfTheIssuerChangedAfterItsUserWasChecked(t *testing.T) {
	r := upgraded(connected(t))
	r.must(corpAt(modelIssuers[1]), &PutUser{User: annWithEmail()})
	issue := &PutAdminToken{Token: AdminToken{ID: "a", Role: "owner", Hash: hashOf(77), User: ann}, CheckedIndex: r.next}
	r.must(corpAt(modelIssuers[0]))
	r.refuses(ErrRevoked, issue)
}

func TestDeactivatingAUserOfAFormerIssuerReadsNoRecordsOfOtherUsers(t *testing.T) {
	readsAmong := func(people int) map[string]int {
		r := upgraded(withColleagues(t, people))
		r.must(corpAt(modelIssuers[1]))
		reads := r.Read().CountReads()
		r.must(&Revoke{Revocation: Revocation{ID: "r", Kind: RevokeUser, Subject: "corp#p0"}},
			&DeactivateDormantSCIMUser{IdP: "corp", ID: "p0", Deletes: true}, &EraseUser{User: "corp#p0"})
		return reads()
	}
	if few, many := readsAmong(2), readsAmong(50); !maps.Equal(few, many) {
		t.Errorf("a departure reads %v among 50 dormant people, want %v as among 2", many, few)
	}
}

func TestRestoreDestroysTheConnectedAccountOfABlockedUserOfAFormerIssuer(t *testing.T) {
	archive := upgraded(connected(t))
	archive.must(corpAt(modelIssuers[1]))
	for isBlocked, want := range map[bool]CredentialState{true: CredentialRevoked, false: CredentialAside} {
		r := rebuiltAtLevel(t)
		r.must(corpAt(modelIssuers[0]), &PutAccess{Time: 50, User: ann, Barred: isBlocked})
		r = restoredOver(r, archive)
		if got := r.Read().state(annLedger); got != want {
			t.Errorf("the account of a user who is blocked (%v) is %q, want %q", isBlocked, got, want)
		}
		r.must(corpAt(modelIssuers[0]))
		r.wantsAnnsSignIn(isBlocked)
	}
}
