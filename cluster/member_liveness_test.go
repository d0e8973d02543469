package cluster

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A lagging voter may hold tokens under an old key. An edge cannot keep a key in use by claiming to lag.
func TestLaggingEdgesDoNotDelayARotation(t *testing.T) {
	const bound = 10 * time.Second
	for _, c := range []struct {
		role raftfsm.NodeRole
		age  time.Duration
		want bool
	}{
		{raftfsm.RoleVoter, time.Second, true},
		{raftfsm.RoleVoter, time.Hour, true},
		{raftfsm.RoleEdge, time.Second, true},
		{raftfsm.RoleEdge, bound, true}, // The rotation still waits, because the edge's clock may differ from the leader's.
		{raftfsm.RoleEdge, bound + maxSkew, false},
	} {
		if got := mayDelayRotation(c.role, c.age, bound); got != c.want {
			t.Errorf("a rotation waits for the %s that lacks a change of %s ago: %v, want %v", c.role, c.age, got, c.want)
		}
	}
}
