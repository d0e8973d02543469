package cluster

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRevokedAdminCannotRevokeTokensThroughAPartitionedVoter(t *testing.T) {
	for name, c := range map[string]struct {
		signOut      bool
		wantState    string
		wantRejected int32
	}{
		"the author was revoked": {false, revocation.StateRejected, 1},
		"the author logged out":  {true, revocation.StateCommitted, 0},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				var rejected atomic.Int32
				s.change = func(c *Config) { c.AuthorRevoked = func(raftfsm.Command, string) { rejected.Add(1) } }
				voters, _ := s.form(3, 0)
				leader := s.leader()
				_, err := leader.Apply(t.Context(), &raftfsm.PutAdminToken{Token: raftfsm.AdminToken{ID: "at-1", Hash: [32]byte{1}, Role: "owner"}})
				checkErr(t, err, "")
				s.gatewayToken("t1")
				away := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
				s.wires.isolate(away.id)
				end := raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeToken, Subject: "at-1", SignOut: c.signOut}
				_, err = leader.Revoke(t.Context(), end, time.Now().UnixMilli(), false)
				checkErr(t, err, "")

				byAdmin := WithAuthor(t.Context(), "at-1")
				p, err := away.Revoke(byAdmin, raftfsm.Revocation{ID: "r2", Kind: raftfsm.RevokeToken, Subject: "t1"}, time.Now().UnixMilli(), false)
				checkErr(t, err, "")
				s.wires.heal()
				s.until("the revocation is decided", time.Minute, func() bool {
					if !c.signOut && leader.isRevoking("t1") {
						t.Fatal("the leader enforces a revocation whose author it knows to be revoked")
					}
					return len(away.Pending().List()) == 0
				})
				token, _ := s.leader().Read().GatewayToken("t1")
				if state := p.Again(t.Context()).State; state != c.wantState || (token.RevokedIndex != 0) != c.signOut {
					t.Errorf("got the state %s and the revoked index %d, want the state %s", state, token.RevokedIndex, c.wantState)
				}
				if got := rejected.Load(); got != c.wantRejected {
					t.Errorf("%d rejections were announced, want %d", got, c.wantRejected)
				}
				_, err = s.leader().Apply(byAdmin, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "a"}})
				if errors.Is(err, raftfsm.ErrAuthorRevoked) == c.signOut {
					t.Errorf("another write by the same author returned %v, want a rejection only after a revocation", err)
				}
			})
		})
	}
}
