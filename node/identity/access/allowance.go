package access

import (
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An allowance (spec.onStale) is how long after its last freshness proof a node that is cut off from the leader keeps serving calls.

// ClusterAllowance returns the allowance of the Cluster resource, or 0.
func ClusterAllowance(view raftfsm.View) time.Duration {
	if s, ok := view.Settings(); ok {
		return time.Duration(s.StaleMillis) * time.Millisecond
	}
	return 0
}

// Allowance returns an upstream's allowance: its own, or else the cluster's. An upstream with user data never inherits the cluster's.
func Allowance(view raftfsm.View, u *raftfsm.Upstream) time.Duration {
	switch {
	case u.StaleMillis == raftfsm.StaleRefuse:
		return 0
	case u.StaleMillis != 0 || u.UserData:
		return time.Duration(u.StaleMillis) * time.Millisecond
	}
	return ClusterAllowance(view)
}

// LongestAllowance returns for how long a stale node serves anything at all.
func LongestAllowance(view raftfsm.View) time.Duration {
	longest := ClusterAllowance(view)
	for u := range view.Upstreams() {
		longest = max(longest, Allowance(view, u))
	}
	return longest
}

// ReadyAllowance returns for how long a stale node counts as ready: while the cluster's allowance lasts, or that of every upstream.
func ReadyAllowance(view raftfsm.View) time.Duration {
	shortest := LongestAllowance(view)
	for u := range view.Upstreams() {
		shortest = min(shortest, Allowance(view, u))
	}
	return max(shortest, ClusterAllowance(view))
}

// currentAllowance returns the allowance for work on u as the state has it now, so that a shortened allowance also applies to open streams.
// A request to /mcp, whose upstream has no name, continues as long as any of its subrequests can.
func currentAllowance(view raftfsm.View, u *raftfsm.Upstream) time.Duration {
	if u == nil {
		return 0
	}
	if u.Name == "" {
		return LongestAllowance(view)
	}
	if now, ok := view.Upstream(u.Name); ok {
		return Allowance(view, now)
	}
	return 0
}

// Partition tells whether the node is cut off from the leader and serves under an allowance.
type Partition struct {
	State     State
	Freshness interface {
		Freshness
		// IsOverdue reports whether a regular freshness proof has failed to arrive.
		IsOverdue() bool
	}
}

// IsCutOffSince reports whether an allowance is in force, and the last freshness proof began before t. If t is the expiry of an access
// token, its client cannot have replaced that token. The guard then limits the token to the upstreams that have an allowance.
func (p Partition) IsCutOffSince(t time.Time) bool {
	if !p.Freshness.IsOverdue() {
		return false
	}
	allowance := LongestAllowance(p.State.Read())
	age, err := p.Freshness.Within(allowance)
	return allowance > 0 && err == nil && time.Since(t) < age
}

// MayBeginSoon reports whether the cluster has an allowance, but the node has not missed the leader for long enough to be cut off.
func (p Partition) MayBeginSoon() bool {
	return !p.Freshness.IsOverdue() && LongestAllowance(p.State.Read()) > 0
}
