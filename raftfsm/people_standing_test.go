package raftfsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
)

// annsNewID is ann's id after a change of the claim that identifies users.
const annsNewID = "corp#object-1"

// annsNick is the user id to which ann's SCIM record is linked if the identity provider sends her nickname instead of her OpenID subject.
const annsNick = "corp#nick"

func connectedAtLevel(t testing.TB) *replica { return upgraded(connected(t)) }

func annUnderNewID() User { return User{ID: annsNewID, IdP: "corp", Subject: "object-1", Sub: "ann"} }

func userRevocation(user string, until int64) *Revoke {
	return &Revoke{Time: 120, Revocation: Revocation{ID: fmt.Sprint(user, until), Kind: RevokeUser, Subject: user, AsideUntil: until}}
}

func suspensionOf(user string) *Revoke {
	c := userRevocation(user, asideUntil)
	c.Revocation.Suspends = true
	return c
}

func admissionOf(user string) *PutAccess {
	return &PutAccess{Time: 130, User: user, LiftsSuspension: true}
}

func TestBlocksAndRevocationsApplyToUsersWithTheSameNameOrSubClaim(t *testing.T) {
	type steps = []Command
	const nick, free, revoked, blocked = "corp#nick-dora", "free", "revoked", "blocked"
	byName, bySub := User{ID: dora, IdP: "corp", Subject: "0a21f0f2", Email: "DORA@corp.example"}, annUnderNewID()
	otherCase, sameSubject := annUnderNewID(), userOf("corp", "object-1")
	otherCase.Sub = "Ann"
	sameSubject.ID, sameSubject.Subject, sameSubject.Sub = "corp#object-2", "object-2", "object-1"
	hired, left, deleted := nicknamed("dora", true), nicknamed("dora", false), &DeleteSCIMUser{Time: 70, ID: "dora"}
	barAnn, stored := &PutAccess{Time: 70, User: ann, Barred: true}, &PutUser{User: bySub}
	for name, c := range map[string]struct {
		user User
		do   steps
		want string
	}{
		"an active match":                 {byName, steps{hired}, free},
		"its user is revoked":             {byName, steps{hired, userRevocation(nick, 0)}, revoked},
		"its user is suspended":           {byName, steps{hired, suspensionOf(nick)}, blocked},
		"its user is admitted":            {byName, steps{hired, suspensionOf(nick), admissionOf(nick)}, revoked},
		"the namesake is admitted":        {byName, steps{hired, suspensionOf(nick), admissionOf(dora)}, revoked},
		"an account of her own":           {byName, steps{hired, annsSCIMUser(dora, true), suspensionOf(nick)}, free},
		"reactivated":                     {byName, steps{left, hired}, revoked},
		"deleted":                         {byName, steps{left, deleted}, blocked},
		"erased":                          {byName, steps{left, &EraseUser{User: nick}}, blocked},
		"a newcomer with an active match": {byName, steps{left, deleted, nicknamed("newcomer", true)}, free},
		"admitted before the deletion":    {byName, steps{left, admissionOf(dora), deleted}, free},
		"admitted after the deletion":     {byName, steps{left, deleted, admissionOf(dora)}, free},
		"deleted at another issuer":       {byName, steps{left, deleted, corpAt("https://new.example")}, free},

		"the old id is blocked":           {bySub, steps{barAnn}, blocked},
		"the old id is erased":            {bySub, steps{barAnn, &EraseUser{User: ann}}, blocked},
		"the old id is revoked":           {bySub, steps{userRevocation(ann, 0)}, revoked},
		"the old id is suspended":         {bySub, steps{suspensionOf(ann), annsSCIMUser(annsNewID, true)}, blocked},
		"the new id is blocked":           {userOf("corp", "ann"), steps{stored, annsSCIMUser(annsNewID, false)}, blocked},
		"the new id is admitted":          {bySub, steps{stored, barAnn, suspensionOf(ann), admissionOf(annsNewID)}, revoked},
		"the account moves first":         {bySub, steps{annsSCIMUser(ann, true), annsSCIMUser(annsNewID, true)}, revoked},
		"the account moves later":         {bySub, steps{annsSCIMUser(ann, true), stored, annsSCIMUser(annsNewID, true)}, free},
		"a sub in another case":           {otherCase, steps{barAnn}, free},
		"a sub that is another's subject": {sameSubject, steps{stored, suspensionOf(annsNewID)}, free},
		"the provider enables her":        {bySub, steps{suspensionOf(ann), stored, &PutAccess{User: ann}, annsSCIMUser(ann, true)}, blocked},
	} {
		t.Run(name, func(t *testing.T) {
			r := connectedAtLevel(t)
			r.must(c.do...)
			r = restored(t, snapshotOf(t, r.State))
			got := free
			if standing := r.Read().StandingOf(&c.user); standing.IsBlocked {
				got = blocked
			} else if standing.RevokedIndex != 0 && standing.RevokedTime != 0 {
				got = revoked
			}
			if got != c.want {
				t.Errorf("the user is %s, want %s", got, c.want)
			}
			p, _ := r.Read().IdentityProvider("corp")
			signIn := annSignsIn(corpAt(p.Issuer))
			last := signIn[2].(*PutSession)
			last.User, last.Session.User = c.user, c.user.ID
			r.must(signIn[:2]...)
			if err := r.do(last); (err != nil) != (c.want == blocked) {
				t.Errorf("the sign-in of a user who is %s returns %v", c.want, err)
			}
		})
	}
}

func TestPendingRevocationAlsoBlocksTheUsersAliases(t *testing.T) {
	r := connectedAtLevel(t)
	r.must(annsSCIMUser(annsNick, true))
	for pending, user := range map[string]User{annsNick: annWithEmail(), ann: annUnderNewID(), annsNewID: annUnderNewID()} {
		if !r.Read().With(&PendingSubjects{{RevokeUser, pending}: {}}).StandingOf(&user).IsBlocked {
			t.Errorf("%s has access while the revocation of %s is pending", user.ID, pending)
		}
	}
}

func TestLosingAccessDisablesOrDestroysAUsersConnectedAccounts(t *testing.T) {
	type steps = []Command
	const active, aside, revoked = CredentialActive, CredentialAside, CredentialRevoked
	deactivation := func(link string) Command {
		c := annsSCIMUser(link, false)
		c.AsideUntil = asideUntil
		return c
	}
	event := &PutAccess{User: ann, Barred: true, AsideUntil: asideUntil}
	deletion := &DeleteSCIMUser{Time: 140, ID: annsSCIMUser(ann, false).SCIMUser.ID}
	password, back := userRevocation(ann, asideUntil), annSignsIn(corpAt("https://corp.example"))
	kept := edited(func(c *PutUpstream) { c.Upstream.URL, c.KeepAccounts = "https://new.example", true })
	for name, c := range map[string]struct {
		do   steps
		want CredentialState
	}{
		"a password change":             {steps{password}, aside},
		"and a sign-in":                 {append(steps{password}, back...), active},
		"and a kept move":               {append(steps{password, kept}, back...), active},
		"and an undone edit":            {steps{ledgerAt("https://typo.example"), password, undone()}, aside},
		"and a repeat":                  {steps{password, userRevocation(ann, 9000), &Purge{Time: asideUntil}}, revoked},
		"and a revocation":              {steps{password, userRevocation(ann, 0)}, revoked},
		"during a refresh":              {steps{begin("a1"), password}, revoked},
		"a lifted suspension":           {steps{suspensionOf(ann), admissionOf(ann)}, aside},
		"a sign-in after it":            {append(steps{suspensionOf(ann), admissionOf(ann)}, back...), active},
		"a suspended user leaves":       {steps{suspensionOf(ann), annsSCIMUser(ann, false)}, revoked},
		"a mistake within the grace":    {append(steps{deactivation(ann), annsSCIMUser(ann, true)}, back...), active},
		"the same by name":              {append(steps{deactivation(""), annsSCIMUser("", true)}, back...), active},
		"a deletion within the grace":   {steps{deactivation(ann), deletion}, revoked},
		"a deletion by name":            {steps{deactivation(""), deletion}, revoked},
		"a deletion after an event":     {steps{event, deactivation(""), deletion}, revoked},
		"a revocation within the grace": {steps{deactivation(annsNick), userRevocation(annsNick, 0)}, revoked},
		"an erasure within the grace":   {steps{deactivation(ann), &EraseUser{User: ann}}, revoked},
		"a departure under a new id":    {steps{&PutUser{User: annUnderNewID()}, annsSCIMUser(annsNewID, false)}, revoked},
		"a revocation through a match":  {steps{annsSCIMUser(annsNick, true), userRevocation(annsNick, 0)}, revoked},
	} {
		t.Run(name, func(t *testing.T) {
			r := connectedAtLevel(t)
			r.must(&PutUser{User: annWithEmail()})
			r.must(c.do...)
			got, toRevoke := r.Read().state(annLedger), count(r.Read().PendingTokenRevocations())
			if got != c.want || (toRevoke > 0) != (c.want == revoked) {
				t.Errorf("the account is %s with %d tokens to revoke, want %s", got, toRevoke, c.want)
			}
		})
	}
}

func TestLateArrivingSuspensionAppliesUnlessTheUserWasReadmittedMeanwhile(t *testing.T) {
	for want, between := range map[bool][]Command{true: annSignsIn(corpAt("https://corp.example")), false: {admissionOf(ann)}} {
		r, delayed := connectedAtLevel(t), suspensionOf(ann)
		delayed.Revocation.OriginIndex = r.Applied()
		r.must(slices.Concat([]Command{userRevocation(ann, 0)}, between, []Command{delayed})...)
		if u, _ := r.Read().User(ann); u.Suspended != want {
			t.Errorf("after %T, Suspended = %t, want %t", between[len(between)-1], u.Suspended, want)
		}
	}
}

func TestErasingAUserAlsoErasesTheirAliases(t *testing.T) {
	r := connectedAtLevel(t)
	r.must(&PutUser{User: annWithEmail()}, &PutUser{User: annUnderNewID()}, annsSCIMUser(annsNewID, false), &EraseUser{User: annsNewID})
	if bytes.Contains(snapshotOf(t, r.State), []byte(annsEmail)) {
		t.Error("the state holds the erased user's address")
	}
}

func TestBlockingAUserDoesNotAffectTheirOtherIDsAtAnOlderCompatibilityLevel(t *testing.T) {
	r, left := connected(t), annsSCIMUser(annsNewID, false)
	r.must(&PutUser{User: annUnderNewID()}, left, userRevocation(annsNewID, 0), &DeleteSCIMUser{ID: left.SCIMUser.ID})
	r.must(annSignsIn(corpAt("https://corp.example"))...)
	if got, digests := r.Read().state(annLedger), Count[DeletedName](r.Read()); got != CredentialActive || digests != 0 {
		t.Errorf("the old id's account is %s and there are %d digests, want it active and none", got, digests)
	}
}

func TestPasswordChangeDoesNotSupersedeADelayedRevocation(t *testing.T) {
	for until, want := range map[int64]CredentialState{0: CredentialRevoked, asideUntil + 1: CredentialActive} {
		r, delayed := connectedAtLevel(t), userRevocation(ann, until)
		delayed.Revocation.OriginIndex = r.Applied()
		r.must(userRevocation(ann, asideUntil))
		r.wantsAnnsSignIn(false)
		r.must(delayed)
		if got := r.Read().state(annLedger); got != want {
			t.Errorf("after a delayed revocation with the deadline %d the account is %s, want %s", until, got, want)
		}
	}
}

func TestRestoreExtendsAUsersBlockToAnAliasThatOnlyTheBackupKnows(t *testing.T) {
	archive, r := connectedAtLevel(t), rebuiltAtLevel(t)
	archive.must(&PutUser{User: annUnderNewID()})
	r.must(corpAt(modelIssuers[0]), &PutAccess{Time: 50, User: annsNewID, Barred: true})
	restoredOver(r, archive).wantsAnnsSignIn(true)
}
