package cluster

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// loseLog stops the node, deletes its Raft log file, and checks that the node then refuses to start.
func (n *simNode) loseLog() {
	n.s.t.Helper()
	n.stop()
	if err := os.Remove(storage.LogPath(n.path)); err != nil {
		n.s.t.Fatal(err)
	}
	if err := n.open(false); !errors.As(err, new(*storage.LossError)) {
		n.s.t.Fatalf("start of %s without its log = %v, want a LossError", n.id, err)
	}
	n.stop()
}

func TestVotersWithDeletedRaftLogsRestartOnlyAfterARollbackIsDeclared(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		s.gatewayToken("t")
		s.mustPut("kept")
		s.waitForAgents(voters, "kept")
		for _, n := range voters {
			n.compact(0)
		}
		s.mustPut("lost")
		for _, n := range voters {
			n.loseLog()
			if _, err := OpenStopped(n.path); !errors.As(err, new(*storage.LossError)) {
				t.Errorf("opening %s for a recovery = %v, want a LossError", n.id, err)
			}
			n.markRolledBack()
		}
		for _, n := range voters {
			n.start()
		}
		// Declaring a rollback lets a node start without its Raft log only once. If the log is deleted again, the node must refuse to start.
		voters[0].loseLog()
		for _, n := range voters[1:] {
			s.until(n.id+" is fresh", time.Minute, n.fresh)
			if n.acceptsToken("t") || !n.has("kept") {
				t.Errorf("%s accepts a token from before the loss, or lacks a write of its snapshot", n.id)
			}
		}
	})
}

func TestDeclaringADiskRollbackFailsIfTheSnapshotPredatesAnotherVotersJoin(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		first := s.bootstrap("v1")
		first.compact(0)
		s.addMember("v2", raftfsm.RoleVoter, "eu")
		s.waitForMembers([]string{"v1", "v2"}, nil)
		first.loseLog()
		stopped, err := OpenRolledBack(first.path)
		if err != nil {
			t.Fatal(err)
		}
		defer stopped.Close()
		if err := stopped.MarkRolledBack(false); err == nil || !strings.Contains(err.Error(), "v2 has no vote") {
			t.Errorf("MarkRolledBack = %v, want a refusal that names v2", err)
		}
	})
}

func TestMemberWithoutItsCertificateDoesNotStart(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		_, edges := s.form(1, 1)
		edges[0].stop()
		if err := os.Remove(edges[0].path + "/identity/node.pem"); err != nil {
			t.Fatal(err)
		}
		if err := edges[0].open(false); err == nil || !strings.Contains(err.Error(), "node.pem") {
			t.Errorf("start without a certificate = %v, want an error that names node.pem", err)
		}
	})
}
