package raftfsm

import (
	"slices"
	"testing"
)

// directoryWrite returns a command that stores the SCIM record with the id "ac". If a user loses access through this command, their
// connected accounts are kept for a grace period.
func directoryWrite(user, externalID string, active bool) *PutSCIMUser {
	c := annsSCIMUser(user, active)
	c.SCIMUser.ExternalID, c.AsideUntil = externalID, asideUntil
	return c
}

// annInGroups returns a state in which the user ann is in the group "hr", and was in the deleted group "temps", which policies still name.
func annInGroups(t *testing.T, level uint16) *replica {
	r := connected(t)
	r.must(&RaiseLevel{Time: 1, Level: level}, directoryWrite(ann, "1", true))
	for _, name := range []string{"hr", "temps"} {
		r.must(&PutGroup{Group: Group{ID: name, IdP: "corp", Name: name}}, &PutMembers{Group: name, Add: []string{"ac"}})
	}
	r.must(&DeleteGroup{ID: "temps", KeepNames: []string{"temps"}})
	return r
}

func TestSCIMRecordReusedForAnotherPersonLosesItsGroupsAndSuspension(t *testing.T) {
	type steps = []Command
	left, back, toDora := directoryWrite(ann, "1", false), directoryWrite(ann, "1", true), directoryWrite(dora, "2", true)
	muchLater := *toDora
	muchLater.Time += 2 * handoverPeriod.Milliseconds()
	signedIn := annWithEmail()
	signedIn.LoginTime = back.Time + 1
	for name, c := range map[string]struct {
		level        uint16
		do           steps
		isSamePerson bool
	}{
		"a newcomer":                    {Level13, steps{left, toDora}, false},
		"named before the reactivation": {Level13, steps{left, directoryWrite(dora, "2", false), toDora}, false},
		"named after the reactivation":  {Level13, steps{left, back, back, toDora}, false},
		"no subject in between":         {Level13, steps{left, directoryWrite("", "", true), toDora}, false},
		"a reactivation":                {Level13, steps{left, back}, true},
		"a correction":                  {Level13, steps{toDora}, true},
		"a correction after a sign-in":  {Level13, steps{left, back, &PutUser{User: signedIn}, toDora}, true},
		"a correction much later":       {Level13, steps{left, back, &muchLater}, true},
		"another provisioning.subject":  {Level13, steps{left, directoryWrite(dora, "1", true)}, true},
		"an alias":                      {Level13, steps{&PutUser{User: annUnderNewID()}, left, directoryWrite(annsNewID, "2", true)}, true},
		"during the upgrade":            {Level12, steps{left, toDora}, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := annInGroups(t, c.level)
			r.must(suspensionOf(ann))
			r.must(c.do...)
			a, _ := r.Read().SCIMUser("ac")
			got := []bool{len(r.Read().Members("hr")) > 0, len(a.DeletedGroups) > 0, r.Read().StandingOf(newUser(a.User)).IsBlocked}
			if slices.Contains(got, !c.isSamePerson) {
				t.Errorf("the holder has the group, the deleted group and the suspension: %v, want all %t", got, c.isSamePerson)
			}
			r.wantsAnnsSignIn(true)
		})
	}
}

func TestConnectedAccountsSurviveSCIMEditsOnlyIfThePersonStaysTheSame(t *testing.T) {
	type steps = []Command
	wrong, right := directoryWrite(dora, "1", true), directoryWrite(ann, "1", true)
	for name, c := range map[string]struct {
		level uint16
		do    steps
		want  CredentialState
	}{
		"a wrong subject":        {Level13, steps{wrong, right}, CredentialActive},
		"a missing subject":      {Level13, steps{directoryWrite("", "", true), right}, CredentialActive},
		"without a grace":        {Level13, steps{annsSCIMUser(dora, true), right}, CredentialRevoked},
		"during the upgrade":     {Level12, steps{wrong, right}, CredentialRevoked},
		"a newcomer with her id": {Level13, steps{directoryWrite(ann, "1", false), directoryWrite(ann, "2", true)}, CredentialRevoked},
	} {
		r := annInGroups(t, c.level)
		r.must(c.do...)
		r.wantsAnnsSignIn(false)
		if got := r.Read().state(annLedger); got != c.want {
			t.Errorf("%s: the connected account is %s, want %s", name, got, c.want)
		}
	}
}

func TestRehiredPersonsNewSCIMRecordReplacesTheirInactiveRecord(t *testing.T) {
	left, married := directoryWrite(ann, "1", false), directoryWrite(ann, "1", true)
	married.SCIMUser.ID, married.SCIMUser.UserName = "new", "married@corp.example"
	r := annInGroups(t, Level12)
	r.must(left)
	r.refuses(ErrExists, married)

	r = annInGroups(t, Level13)
	r.refuses(ErrExists, married)
	r.must(left)
	inactive := *married
	inactive.SCIMUser.Active = false
	r.refuses(ErrExists, &inactive)
	r.must(married)
	r.refuses(ErrNotFound, &DeleteSCIMUser{ID: "ac"})
	r.wantsAnnsSignIn(false)
	if members, state := r.Read().Members("hr"), r.Read().state(annLedger); len(members) > 0 || state != CredentialActive {
		t.Errorf("her old group has %d members and her connected account is %s, want none and active", len(members), state)
	}
}

// During an upgrade, older nodes cannot read new fields such as ReactivateTime. The state machine computes these fields itself, so it must
// leave them unset until the upgrade is finished.
func TestComputedSCIMFieldsAreStoredOnlyOnceAllNodesCanReadThem(t *testing.T) {
	for level, want := range map[uint16]bool{Level12: false, Level13: true} {
		r := annInGroups(t, level)
		r.must(directoryWrite(ann, "1", false), directoryWrite(ann, "1", true))
		if a, _ := r.Read().SCIMUser("ac"); (a.ReactivateTime != 0) != want {
			t.Errorf("level %d: ReactivateTime is %d, want it set: %t", level, a.ReactivateTime, want)
		}
		for _, hash := range []string{"old", "new"} {
			stored, _ := r.Read().IdentityProvider("corp")
			edit := &PutIdentityProvider{Provider: *stored}
			edit.Provider.ProvisioningHash = []byte(hash)
			r.must(edit)
		}
		if p, _ := r.Read().IdentityProvider("corp"); p.HadProvisioningToken([]byte("old")) != want {
			t.Errorf("level %d: the former tokens are %q, want the old one among them: %t", level, p.FormerProvisioningHashes, want)
		}
	}
}
