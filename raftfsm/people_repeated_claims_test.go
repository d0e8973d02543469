package raftfsm

import "testing"

func TestClaimsResentOnRefreshAreRememberedWhileTheSignInIsActive(t *testing.T) {
	r := identified(t)
	r.must(refreshedSignIn(1700)...)
	for _, repeated := range [][]string{{"project"}, {"groups"}, nil} {
		r.must(&UpdateUserClaims{User: ann, Generation: 2, Repeated: repeated})
	}
	for _, c := range []struct {
		idp, claim string
		want       bool
	}{{"corp", "project", true}, {"corp", "groups", true}, {"corp", "site", false}, {"other", "project", false}} {
		if got := r.Read().RepeatsClaim(c.idp, c.claim); got != c.want {
			t.Errorf("%s repeats %s: %t, want %t", c.idp, c.claim, got, c.want)
		}
	}
	r.must(&Revoke{Time: 120, Revocation: Revocation{ID: "r9", Kind: RevokeUser, Subject: ann}})
	if r.Read().RepeatsClaim("corp", "project") {
		t.Error("a sign-in that has ended still counts")
	}
}
