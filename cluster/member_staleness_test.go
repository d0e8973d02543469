package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRevocationWaitsLongerForAPartitionedNodeWithALargerMaxStaleness_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		s.change = func(c *Config) { c.MaxStaleness = 40 * time.Second }
		away := s.addMember("e1", raftfsm.RoleEdge, "eu")
		s.until("the edge serves", 10*time.Second, away.fresh)
		s.gatewayToken("t1")
		s.wires.isolate(away.id)
		origin := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != s.leader() })]
		p, err := origin.revoke("t1", true, time.Minute)
		if err != nil || !slices.Equal(p.Missing, []string{away.id}) || time.Now().Before(p.StopServing) {
			t.Fatalf("Revoke = %+v, %v, want it to outwait the node that is cut off", p, err)
		}
		if !away.refuses("t1") {
			t.Error("the node still accepts the token after the revocation has waited for it")
		}
	})
}

func TestMaxStalenessIsNotRecordedIfAllNodesUseTheSameValue(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 1)
		s.remains("no bound is recorded", 10*time.Second, func() bool { return !s.leader().Read().HasStalenessBounds() })
	})
}
