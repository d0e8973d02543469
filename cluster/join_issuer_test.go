package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestJoinTokenIsRefusedWhileItsIssuerIsAway(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		leader := s.bootstrap("v1")
		text, _, _, err := leader.NewJoinToken(testContext(t), JoinTerms{Role: raftfsm.RoleVoter, TTL: time.Hour, IssuingUser: "corp#gone"})
		if err != nil {
			t.Fatal(err)
		}
		token, err := crypto.ParseJoinToken(text.ExposeString())
		if err != nil {
			t.Fatal(err)
		}
		s.add("v2", "eu").mustNotJoin("the token's issuer has no access", token, "must sign in again", leader)
	})
}

const (
	eve       = "corp#eve"
	eveIssuer = "https://corp.example"
)

// newStateWithJoinToken returns a cluster in which the user eve has created a join token, as version 0.8.0 records it.
func newStateWithJoinToken(t *testing.T, level uint16) *statetest.State {
	s := statetest.NewAt(t, level, "https://gateway.example")
	s.Must(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: eveIssuer}})
	s.Must(statetest.SignIn(eveIssuer, eve, "corp#first", 1)...)
	s.Must(&raftfsm.PutJoinToken{Token: raftfsm.JoinToken{
		ID: "j", PublicKey: make([]byte, 32), Role: raftfsm.RoleVoter, ExpireTime: 1000, By: "user " + eve + " with admin token at-1 (owner)",
	}})
	return s
}

func admitsNodes(s *statetest.State) bool {
	token, _ := s.Read().JoinToken("j")
	return token.Usable(2) && s.Read().CheckJoinTokenIssuer(token) == nil
}

func revokeEve(id string, isRoutine bool) *raftfsm.Revoke {
	return &raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: id, Kind: raftfsm.RevokeUser, Subject: eve, IsRoutine: isRoutine}}
}

func TestJoinTokenEndsWithItsIssuerAndPausesAtARoutineEvent(t *testing.T) {
	for _, isRoutine := range []bool{false, true} {
		s := newStateWithJoinToken(t, raftfsm.Level)
		if !admitsNodes(s) {
			t.Fatal("the new token admits no node")
		}
		s.Must(revokeEve("rv", isRoutine))
		if admitsNodes(s) {
			t.Errorf("routine = %t: the token admits nodes before its issuer has signed in again", isRoutine)
		}
		s.Must(statetest.SignIn(eveIssuer, eve, "corp#second", 1)...)
		if got := admitsNodes(s); got != isRoutine {
			t.Errorf("routine = %t: after the next sign-in, the token admits nodes = %t", isRoutine, got)
		}
	}
}

func TestJoinTokenOfALeaverStaysRefusedThroughAnUpgrade(t *testing.T) {
	s := newStateWithJoinToken(t, raftfsm.ReleasedLevel)
	s.Must(revokeEve("rv", false))
	s.Must(statetest.SignIn(eveIssuer, eve, "corp#second", 1)...)
	token, _ := s.Read().JoinToken("j")
	if err := s.Read().CheckJoinTokenIssuer(token); !errors.Is(err, raftfsm.ErrIssuerRevoked) || !token.Usable(2) {
		t.Errorf("got %v, want ErrIssuerRevoked for a record that is as the previous release leaves it", err)
	}
	s.RaiseLevel()
	if admitsNodes(s) {
		t.Error("the token admits nodes after the upgrade")
	}
}

func TestRoutineEventDoesNotSupersedeADelayedRevocation(t *testing.T) {
	s := newStateWithJoinToken(t, raftfsm.Level)
	delayed := revokeEve("rv-delayed", false)
	delayed.Revocation.OriginIndex = s.Read().Index()
	s.Must(revokeEve("rv-logout", true))
	s.Must(statetest.SignIn(eveIssuer, eve, "corp#second", 1)...)
	s.Must(delayed)
	s.Must(statetest.SignIn(eveIssuer, eve, "corp#third", 1)...)
	if admitsNodes(s) {
		t.Error("the token has outlived the delayed revocation")
	}
}
