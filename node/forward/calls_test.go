package forward

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestForwardingPrefersNearbyNodesAndTriesTemporarilyAvoidedNodesLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		member := func(id string, distance time.Duration) cluster.Member {
			return cluster.Member{Record: &raftfsm.Node{ID: id, Region: id[:2]}, Health: "alive", RoundTripUDP: distance * time.Millisecond}
		}
		members := []cluster.Member{
			member("eu1", 200), member("eu2", 0), member("us1", 80), member("us2", 82), member("us3", 81), member("us4", 83),
		}
		p := NewPeers("ap1", nil, nil)
		wantOrder := func(want ...string) {
			t.Helper()
			if got := p.rank(slices.Clone(members)); !slices.Equal(got, want) {
				t.Errorf("the order is %v, want %v", got, want)
			}
		}
		wantOrder("us1", "us3", "us2", "eu1", "eu2")
		p.Avoid("us1")
		p.Avoid("us3")
		wantOrder("us2", "us4", "eu1", "eu2", "us1")
		time.Sleep(avoidFor + time.Second)
		wantOrder("us1", "us3", "us2", "eu1", "eu2")
	})
}
