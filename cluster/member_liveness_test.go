package cluster

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A key rotation keeps waiting for a lagging voter, which may have tokens encrypted with the old key. It waits only briefly for an edge, so
// that a compromised edge cannot keep a key in use by claiming to lag.
func TestLaggingEdgesDelayAKeyRotationOnlyBriefly(t *testing.T) {
	const bound = 10 * time.Second
	for _, c := range []struct {
		role raftfsm.NodeRole
		age  time.Duration
		want bool
	}{
		{raftfsm.RoleVoter, time.Second, true},
		{raftfsm.RoleVoter, time.Hour, true},
		{raftfsm.RoleEdge, time.Second, true},
		// At exactly the staleness limit, a key rotation still waits for an edge, to allow for clock skew.
		{raftfsm.RoleEdge, bound, true},
		{raftfsm.RoleEdge, bound + maxSkew, false},
	} {
		if got := mayDelayRotation(c.role, c.age, bound); got != c.want {
			t.Errorf("a rotation waits for the %s that lacks a change of %s ago: %v, want %v", c.role, c.age, got, c.want)
		}
	}
}
