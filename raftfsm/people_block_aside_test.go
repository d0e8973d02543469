package raftfsm

import (
	"bytes"
	"slices"
	"testing"
)

const annsEmail = "annabel@corp.example"

func annWithEmail() User {
	u := userOf("corp", "ann")
	u.Email = annsEmail
	return u
}

// annsSCIMUser returns a command that stores a SCIM record with ann's email address as its name, linked to the given user id.
func annsSCIMUser(user string, active bool) *PutSCIMUser {
	record := SCIMUser{ID: "ac", IdP: "corp", UserName: annsEmail, User: user, Active: active}
	return &PutSCIMUser{Time: 25, SCIMUser: record, MatchByName: true}
}

// wantsAnnsSignIn signs the user ann in at the identity provider "corp", and checks that she is refused exactly if isRefused is true.
func (r *replica) wantsAnnsSignIn(isRefused bool) {
	r.t.Helper()
	p, _ := r.Read().IdentityProvider("corp")
	steps := annSignsIn(corpAt(p.Issuer))
	signIn := steps[2].(*PutSession)
	signIn.User, signIn.MatchByName = annWithEmail(), true
	r.must(steps[:2]...)
	if isRefused {
		r.refuses(ErrRevoked, signIn)
	} else {
		r.must(signIn)
	}
}

func keptAt(issuer string) *PutIdentityProvider {
	c := corpAt(issuer)
	c.KeepAccounts = true
	return c
}

func TestBlockedUserStaysBlockedAfterAnIdentityProviderEditIsUndone(t *testing.T) {
	type steps = []Command
	typo, undo := corpAt("https://corp.example/"), corpAt("https://corp.example")
	named, block := &PutUser{User: annWithEmail()}, &PutAccess{Time: 25, User: ann, Barred: true}
	prune := &DeleteIdentityProvider{Name: "corp", Time: 30, AsideUntil: asideUntil}
	for cause, blocking := range map[string]steps{
		"an operator":            {block},
		"erasure":                {block, &EraseUser{User: ann}},
		"her account":            {annsSCIMUser(ann, false)},
		"her deleted account":    {annsSCIMUser(ann, true), &DeleteSCIMUser{Time: 25, ID: "ac"}},
		"an account of her name": {named, annsSCIMUser("", false)},
	} {
		for name, c := range map[string]struct {
			do        steps
			isBlocked bool
		}{
			"an edit, undone":             {steps{typo, undo}, true},
			"two edits, undone":           {steps{typo, corpAt("https://third.example"), undo}, true},
			"undone twice":                {steps{typo, undo, typo, undo}, true},
			"undone after the deadline":   {steps{typo, &Purge{Time: asideUntil}, undo}, true},
			"undone with kept accounts":   {steps{typo, named, annsSCIMUser(ann, true), keptAt("https://corp.example")}, true},
			"back to a former issuer":     {steps{keptAt("https://new.example"), typo, undo}, true},
			"a namesake is admitted":      {steps{typo, &PutAccess{User: ann}, undo}, true},
			"a prune, undone":             {steps{prune, undo}, true},
			"admitted after the undo":     {steps{typo, undo, annsSCIMUser(ann, true), typo, undo}, false},
			"a namesake":                  {steps{typo}, false},
			"a namesake after a prune":    {steps{prune, typo}, false},
			"delete of a pruned provider": {steps{prune, &DeleteIdentityProvider{Name: "corp"}, undo}, false},
			"an edit of level 10":         {steps{&PutIdentityProvider{Provider: typo.Provider}, undo}, false},
		} {
			t.Run(cause+"/"+name, func(t *testing.T) {
				for _, r := range []*replica{connected(t), upgraded(connected(t))} {
					for _, command := range slices.Concat(blocking, c.do) {
						r.must(command)
						r = restored(t, snapshotOf(t, r.State))
					}
					r.wantsAnnsSignIn(c.isBlocked)
				}
			})
		}
	}
}

func TestSCIMDeactivationByEmailStillAppliesAfterAnIdentityProviderEditIsUndone(t *testing.T) {
	for _, isAdmitted := range []bool{false, true} {
		r := connected(t)
		// Store an inactive SCIM record with ann's email address. It does not block her yet, because the gateway learns her address only when she
		// signs in.
		r.must(annsSCIMUser("", false))
		if isAdmitted {
			r.must(&PutAccess{User: ann})
		}
		r.must(corpAt("https://corp.example/"), corpAt("https://corp.example"))
		r.wantsAnnsSignIn(!isAdmitted)
	}
}

func TestSCIMReactivationUnblocksUserAfterIssuerChangeIsUndone(t *testing.T) {
	r := connected(t)
	r.must(&PutUser{User: annWithEmail()}, annsSCIMUser("", false), corpAt("https://corp.example/"), corpAt("https://corp.example"))
	r.must(annsSCIMUser("", true))
	r.wantsAnnsSignIn(false)
}

func TestUserStaysRevokedAfterAnIdentityProviderEditIsUndone(t *testing.T) {
	r := connected(t)
	r.must(&Revoke{Time: 25, Revocation: Revocation{ID: "r", Kind: RevokeUser, Subject: ann}}, corpAt("https://corp.example/"))
	during := r.Read().Index()
	r.must(corpAt("https://corp.example"))
	if u, ok := r.Read().User(ann); !ok || u.RevokedTime != 25 || !r.Read().Revoked(RevokeUser, ann, during) {
		t.Errorf("the user is %+v, want the provider's tokens revoked at 25, and the gateway's up to index %d", u, during)
	}
	r.wantsAnnsSignIn(false)
}

func TestBlockedUsersEmailIsPurgedOnceAnIssuerChangeCanNoLongerBeUndone(t *testing.T) {
	r := connected(t)
	r.must(&PutUser{User: annWithEmail()}, annsSCIMUser(ann, false), corpAt("https://new.example"), &Purge{Time: asideUntil})
	if bytes.Contains(snapshotOf(t, r.State), []byte(annsEmail)) {
		t.Error("the state holds the leaver's address after the deadline, want only her id")
	}
}

func TestRestoreKeepsTheBlocksOnUsersOfAFormerIssuer(t *testing.T) {
	r := connected(t)
	r.must(annsSCIMUser(ann, true))
	before := restored(t, snapshotOf(t, r.State))
	r.must(annsSCIMUser(ann, false), corpAt("https://corp.example/"))

	undone := restoredOver(r, before)
	if a, ok := undone.Read().SCIMUserOf(ann); !ok || a.Active {
		t.Errorf("after the restore of an earlier backup, the leaver's account is %+v, want it inactive", a)
	}
	undone.wantsAnnsSignIn(true)

	elsewhere := restoredOver(connected(t), r)
	elsewhere.must(corpAt("https://corp.example"))
	elsewhere.wantsAnnsSignIn(true)
}
