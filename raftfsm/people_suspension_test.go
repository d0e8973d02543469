package raftfsm

import "testing"

func TestIdentityProviderCannotLiftTheSuspensionOfAUserMatchedByEmail(t *testing.T) {
	disabled, enabled := &PutAccess{User: ann, Barred: true}, &PutAccess{User: ann}
	renamed := annsSCIMUser(annsNick, true)
	renamed.SCIMUser.UserName = "married@corp.example"
	for name, steps := range map[string][]Command{
		"an event":                      {disabled, enabled},
		"an event after a deactivation": {annsSCIMUser(annsNick, false), enabled},
		"a reactivation":                {annsSCIMUser(annsNick, false), annsSCIMUser(annsNick, true)},
		"a new name":                    {renamed},
		"her real subject":              {annsSCIMUser(ann, true)},
		"no subject":                    {annsSCIMUser("", true)},
	} {
		t.Run(name, func(t *testing.T) {
			r := connectedAtLevel(t)
			r.must(&PutUser{User: annWithEmail()}, annsSCIMUser(annsNick, true), suspensionOf(annsNick))
			r.must(steps...)
			if !r.Read().StandingOf(new(annWithEmail())).IsBlocked {
				t.Error("ann has access, want her suspended")
			}
			r.must(admissionOf(ann))
			r.wantsAnnsSignIn(false)
		})
	}
}

func TestSuspensionStillAppliesAfterASCIMRecordIsLinkedToANewUserID(t *testing.T) {
	r := connectedAtLevel(t)
	r.must(annsSCIMUser(annsNick, true), suspensionOf(annsNick), annsSCIMUser(dora, true))
	if block := r.Read().BlockOf(newUser(dora)); block.Suspended != dora {
		t.Errorf("the new user's block is %+v, want a suspension", block)
	}
}

func TestUserStaysSuspendedWhenAnIssuerChangeMadeByAnOlderReleaseIsUndone(t *testing.T) {
	r := connected(t)
	r.must(annsSCIMUser(ann, false), corpAt(modelIssuers[1]))
	upgraded(r).must(suspensionOf(ann), keptAt(modelIssuers[0]), annsSCIMUser(ann, true))
	r.wantsAnnsSignIn(true)
}

func TestSuspendedUserKeepsAccountsAcrossUndoneProviderEditsAndRestores(t *testing.T) {
	for name, edit := range map[string]Command{"no edit": corpAt(modelIssuers[0]), "a typo": corpAt(modelIssuers[1])} {
		r := connectedAtLevel(t)
		earlier := restored(t, snapshotOf(t, r.State))
		r.must(suspensionOf(ann), edit)
		for how, r := range map[string]*replica{
			"an earlier backup": restoredOver(r, earlier), "a later one": restoredOver(r, r), "a new cluster": restoredOver(rebuiltAtLevel(t), r),
		} {
			r.must(corpAt(modelIssuers[0]), admissionOf(ann))
			r.wantsAnnsSignIn(false)
			if got := r.Read().state(annLedger); got != CredentialActive {
				t.Errorf("after %s, %s, an admission and a sign-in, the account is %s, want it active", name, how, got)
			}
		}
	}
}
