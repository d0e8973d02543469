package identity

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDayOfAnExistingSignInStartsWhenTheUpgradeIsFinished(t *testing.T) {
	s := statetest.NewAt(t, raftfsm.ReleasedLevel, gateway)
	s.Must(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: login}})
	u := &raftfsm.User{ID: ann, IdP: "corp", Subject: "ann", LoginTime: hour(0)}
	s.Must(&raftfsm.PutUser{User: *u})
	if MustSignIn(s.Read(), u, time.UnixMilli(hour(99))) {
		t.Error("the sign-in has lapsed while the upgrade is held")
	}
	s.RaiseLevelAt(hour(100))
	for at, want := range map[int64]bool{123: false, 124: true} {
		if got := MustSignIn(s.Read(), u, time.UnixMilli(hour(at))); got != want {
			t.Errorf("at hour %d, MustSignIn = %t, want %t", at, got, want)
		}
	}
}
