package server

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A listener that accepts gossip connections but never answers stands in for a node that is frozen, or has not received its keys yet.
func TestGossipIsHealthyWhileAMemberDoesNotAnswer(t *testing.T) {
	t.Parallel()
	silent, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	assertSucceeds(t, err)
	defer silent.Close()
	first := &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer)}
	first.cfg.GossipAdvertise = silent.Addr().String()
	first.begin()

	edge := first.join("edge", raftfsm.RoleEdge, "eu")
	assertSucceeds(t, silent.SetDeadline(time.Now().Add(waitTimeout)))
	unanswered, err := silent.Accept()
	assertSucceeds(t, err)
	defer unanswered.Close()
	edge.waitFor("the gossip job to be healthy", func() bool {
		return slices.ContainsFunc(edge.Node.health.Conditions(), func(c health.Condition) bool {
			return c.Kind == health.Job && c.Subject == "gossip" && c.State == health.OK
		})
	})

	assertSucceeds(t, unanswered.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
	if _, err := io.Copy(io.Discard, unanswered); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the job became healthy only after the edge gave up on the silent member (read error: %v), want it healthy before", err)
	}
}
