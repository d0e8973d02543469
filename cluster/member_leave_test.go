package cluster

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Four voters need three votes. If the one that has gone still counted, the loss of the leader would leave two, which cannot elect another.
func TestClusterSurvivesTheLossOfItsLeaderRightAfterAVoterHasGone(t *testing.T) {
	for name, depart := range map[string]func(ctx context.Context, leader, voter *simNode) error{
		"it leaves": func(ctx context.Context, _, voter *simNode) error { return voter.Leave(ctx) },
		"it is removed": func(ctx context.Context, leader, voter *simNode) error {
			voter.doomed = true
			_, err := leader.RemoveNode(ctx, Removal{ID: voter.id})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				voters, _ := s.form(4, 0)
				leader := s.leader()
				others := slices.DeleteFunc(voters, func(n *simNode) bool { return n == leader })
				gone := others[0]
				for _, n := range others[1:] { // so that entries are still on their way when the leader is lost
					s.wires.slowDown(leader.id, n.id, 350*time.Millisecond)
				}
				checkErr(t, depart(testContext(t), leader, gone), "")
				s.wires.isolate(leader.id)
				gone.stop()

				s.newLeader(leader)
				s.mustPut("after")
			})
		})
	}
}

func TestVoterRegainsItsVoteIfItsLeaveIsRefused(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		leader := s.leader()
		voter := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
		_, err := leader.Apply(t.Context(), &raftfsm.PutAdminToken{Token: raftfsm.AdminToken{ID: "at-1", Hash: [32]byte{1}, Role: "owner"}})
		checkErr(t, err, "")
		ofAdmin := raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeToken, Subject: "at-1"}
		_, err = leader.Revoke(t.Context(), ofAdmin, time.Now().UnixMilli(), false)
		checkErr(t, err, "")

		_, err = leader.membership.handleLeave(testContext(t), Peer{ID: voter.id}, leaveRequest{Author: "at-1"})
		if !errors.Is(err, raftfsm.ErrAuthorRevoked) {
			t.Fatalf("a leave at the request of a revoked administrator returned %v, want ErrAuthorRevoked", err)
		}
		s.waitForMembers(ids(voters...), nil)
	})
}

func TestLeaderThatCannotLeaveNamesTheDeadVoter(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 0)
		leader := s.leader()
		s.nodes["v2"].crash()
		checkErr(t, leader.Leave(testContext(t)), "first start or remove the voters that do not answer (v2)")
	})
}
