package api

import (
	"time"

	"github.com/sallyport-gateway/sallyport/node/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// servedStale returns the upstreams that a node keeps serving while it is cut off from the leader, and so may serve despite a revocation.
func servedStale(v raftfsm.View, maxStaleness time.Duration) (names []string) {
	for u := range v.Upstreams() {
		if access.Allowance(v, u) > maxStaleness {
			names = append(names, u.Name)
		}
	}
	return names
}
