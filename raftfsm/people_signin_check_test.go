package raftfsm

import (
	"slices"
	"testing"
)

// refreshedSignIn returns the commands that refresh ann's tokens from the identity provider, from version (generation) 1 to 2.
func refreshedSignIn(refreshTime int64) []Command {
	return []Command{
		&BeginRefresh{Time: 100, Credential: annIdentity, Generation: 1, Attempt: "check", Node: "node-a", Deadline: 160},
		&CompleteRefresh{Time: 110, Credential: annIdentity, Attempt: "check", Outcome: RefreshRenewed, Renewed: &Renewed{
			Generation: 2, Identity: sealed(controlKey, "tokens"), RefreshToken: sealed(controlKey, "next"), RefreshHash: refreshHash("next"),
			RefreshTime: refreshTime,
		}},
	}
}

func TestEnablingPeriodicSignInChecksSchedulesATokenRefreshWithinAnHour(t *testing.T) {
	r, interval := identified(t), SignInCheckInterval.Milliseconds()
	r.must(refreshedSignIn(20 * interval)...)
	r.must(&StartSignInChecks{Time: 200, Provider: "corp"}, &StartSignInChecks{Time: 300, Provider: "corp"})
	if p, _ := r.Read().IdentityProvider("corp"); p.ChecksSince != 200 {
		t.Errorf("ChecksSince is %d, want 200", p.ChecksSince)
	}
	if c, _ := r.Read().Credential(annIdentity); c.RefreshTime <= 200 || c.RefreshTime > 200+interval {
		t.Errorf("the next refresh is at %d, want it within an hour of 200", c.RefreshTime)
	}
}

func TestUpdateUserClaimsAppliesOnlyToTheCurrentSignIn(t *testing.T) {
	r := identified(t)
	r.must(refreshedSignIn(1700)...)
	r.refuses(ErrConflict, &UpdateUserClaims{User: ann, Generation: 1, GroupsKnown: true})
	for _, c := range []struct {
		command    UpdateUserClaims
		groups     []string
		groupsTime int64
	}{
		{UpdateUserClaims{Groups: []string{"staff"}, GroupsKnown: true}, []string{"staff"}, 110},
		{UpdateUserClaims{}, []string{"staff"}, 110},
		{UpdateUserClaims{GroupsProblem: "too many"}, nil, 0},
	} {
		c.command.User, c.command.Generation = ann, 2
		r.must(&c.command)
		if u, _ := r.Read().User(ann); !slices.Equal(u.Groups, c.groups) || u.GroupsTime != c.groupsTime || u.ClaimsTime != 110 {
			t.Errorf("after %+v the user is %+v, want the groups %q of time %d", c.command, u, c.groups, c.groupsTime)
		}
	}
	r.must(&Revoke{Time: 120, Revocation: Revocation{ID: "r9", Kind: RevokeUser, Subject: ann}})
	r.refuses(ErrConflict, &UpdateUserClaims{User: ann, Generation: 2, GroupsKnown: true})
}
