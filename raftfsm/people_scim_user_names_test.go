package raftfsm

import (
	"fmt"
	"testing"
)

func annsRenamedSCIMUser(active bool) *PutSCIMUser {
	c := annsSCIMUser(annsNick, active)
	c.SCIMUser.UserName = "married@corp.example"
	return c
}

func TestBlocksAndRevocationsSurviveChangesOfTheSCIMUser(t *testing.T) {
	type steps = []Command
	const free, revoked, blocked = "free", "revoked", "blocked"
	renamed, left, revocation := annsRenamedSCIMUser(true), annsRenamedSCIMUser(false), userRevocation(annsNick, 0)
	newcomer, newcomerLeft := annsSCIMUser("", true), annsSCIMUser("", false)
	newcomer.SCIMUser.ID, newcomerLeft.SCIMUser.ID = "newcomer", "newcomer"
	away, back := corpAt(modelIssuers[1]), corpAt("https://corp.example")
	user := *newUser(dora)
	user.Email = annsEmail
	for name, c := range map[string]struct {
		do   steps
		want string
	}{
		"renamed":                     {steps{renamed}, free},
		"renamed in the deactivation": {steps{left}, blocked},
		"renamed before it":           {steps{renamed, left}, blocked},
		"renamed after it":            {steps{annsSCIMUser(annsNick, false), left}, blocked},
		"reactivated":                 {steps{left, renamed}, revoked},
		"deleted":                     {steps{left, &DeleteSCIMUser{ID: "ac"}}, blocked},
		"erased":                      {steps{left, &EraseUser{User: annsNick}}, blocked},
		"deactivated while dormant":   {steps{renamed, away, &DeactivateDormantSCIMUser{IdP: "corp", ID: "ac"}, back}, blocked},
		"suspended, then renamed":     {steps{suspensionOf(annsNick), renamed}, blocked},
		"renamed, then suspended":     {steps{renamed, suspensionOf(annsNick)}, blocked},
		"admitted":                    {steps{renamed, suspensionOf(annsNick), admissionOf(dora)}, revoked},
		"revoked, then renamed":       {steps{revocation, renamed}, revoked},
		"revoked, then linked to her": {steps{revocation, annsSCIMUser(dora, true)}, revoked},
		"revoked, then relinked":      {steps{revocation, annsSCIMUser(annsNewID, true)}, revoked},
		"only linked to her":          {steps{annsSCIMUser(dora, true)}, free},
		"a newcomer has the name":     {steps{renamed, newcomer, revocation, left}, free},
		"the newcomer leaves":         {steps{renamed, newcomer, newcomerLeft}, blocked},
	} {
		for _, isStored := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, stored: %t", name, isStored), func(t *testing.T) {
				r := connectedAtLevel(t)
				if isStored {
					r.must(&PutUser{User: user})
				}
				r.must(annsSCIMUser(annsNick, true))
				r.must(c.do...)
				got := free
				if standing := restored(t, snapshotOf(t, r.State)).Read().StandingOf(&user); standing.IsBlocked {
					got = blocked
				} else if standing.RevokedIndex != 0 && standing.RevokedTime != 0 {
					got = revoked
				}
				if got != c.want {
					t.Errorf("the user is %s, want %s", got, c.want)
				}
			})
		}
	}
}

func TestSCIMUsersNameHistoryIsLimitedButKeepsNamesThatMatchAKnownUser(t *testing.T) {
	for r, want := range map[*replica]int{connected(t): 0, connectedAtLevel(t): maxFormerNames} {
		r.must(&PutUser{User: annWithEmail()}, annsSCIMUser(annsNick, true))
		for i := range 2 * maxFormerNames {
			c := annsSCIMUser(annsNick, true)
			c.SCIMUser.UserName = fmt.Sprint("name", i)
			r.must(c)
		}
		r.must(annsRenamedSCIMUser(false))
		if a, _ := r.Read().SCIMUser("ac"); len(a.FormerNames) != want {
			t.Errorf("the account has %d former names, want %d", len(a.FormerNames), want)
		}
		if got := r.Read().state(annLedger); (got == CredentialRevoked) != (want > 0) {
			t.Errorf("with %d former names, ann's credential is %v, want it revoked only with former names", want, got)
		}
	}
}

func TestSCIMDeactivationFindsTheUserEvenIfItAlsoChangesTheirName(t *testing.T) {
	r := connectedAtLevel(t)
	r.must(&PutUser{User: annWithEmail()}, annsSCIMUser(annsNick, true))
	if got := r.Read().AffectedUsers(&annsRenamedSCIMUser(false).SCIMUser); len(got) != 2 || got[1] != ann {
		t.Errorf("the affected users are %v, want the linked user and ann", got)
	}
}

func TestErasingAUserDeletesTheirInactiveSCIMRecordEvenIfItWasRenamed(t *testing.T) {
	r := connectedAtLevel(t)
	r.must(&PutUser{User: annWithEmail()}, annsSCIMUser(annsNick, true), &PutAccess{User: ann, Barred: true})
	r.must(annsRenamedSCIMUser(false), &EraseUser{User: ann})
	if a, ok := r.Read().SCIMUser("ac"); ok {
		t.Errorf("the account remains with the former names %v, want it erased", a.FormerNames)
	}
}

func TestRestoreKeepsSCIMUserNamesThatOnlyTheBackupHas(t *testing.T) {
	archive, r := connectedAtLevel(t), upgraded(newCluster(t))
	archive.must(&PutUser{User: annWithEmail()}, annsSCIMUser(annsNick, true))
	r.must(corpAt("https://corp.example"), annsRenamedSCIMUser(false))
	if u, _ := restoredOver(r, archive).Read().User(ann); !u.Disabled {
		t.Errorf("the user is %+v, want her disabled by the renamed account", u)
	}
}
