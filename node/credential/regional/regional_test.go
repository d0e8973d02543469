package regional

import (
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestHealthyVotersAreAskedBeforeNearerEdges(t *testing.T) {
	member := func(id string, role raftfsm.NodeRole, health string, distance time.Duration) cluster.Member {
		return cluster.Member{Record: &raftfsm.Node{ID: id, Role: role}, Health: health, RoundTripUDP: distance}
	}
	var got []string
	for _, m := range chooseMembers([]cluster.Member{
		member("suspect", raftfsm.RoleVoter, "suspect", 1), member("far", raftfsm.RoleEdge, "alive", 3),
		member("near", raftfsm.RoleEdge, "alive", 2), member("voter", raftfsm.RoleVoter, "alive", 4),
	}) {
		got = append(got, m.Record.ID)
	}
	if want := []string{"voter", "near", "far"}; !slices.Equal(got, want) {
		t.Errorf("the members are asked in the order %v, want %v", got, want)
	}
}
