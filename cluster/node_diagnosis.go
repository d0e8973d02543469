package cluster

import (
	"fmt"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	// unreachablePolls is how many polls of the voters in a row must find a leader whose heartbeats do not arrive here, before this node
	// concludes that the leader cannot reach it. One such poll is normal just after an election or a restart.
	unreachablePolls = 2
	// addressGrace is how long the leader may take to probe and record a new address.
	addressGrace = 30 * time.Second
)

// diagnosis detects when this node's own connectivity is the reason why it has no leader, so that errors do not blame a lost quorum.
type diagnosis struct {
	*replica
	configuredRegion string

	mu              sync.Mutex // protects the following
	pollsWithLeader int        // consecutive polls that a leader answered, while it sent this node no heartbeats
	refusal         string     // why a voter refused the connection in the last poll, or ""
	unrecordedSince time.Time  // since when the announced address has differed from the recorded one, or zero
}

// isolationError explains why this node has no leader although the cluster may have one. It matches ErrNoLeader. The text is public at
// /readyz, so it contains no address.
type isolationError struct{ problem, remedy string }

func (e *isolationError) Error() string        { return e.problem + ". " + e.remedy }
func (e *isolationError) Is(target error) bool { return target == ErrNoLeader }

// notePoll records the result of polling the voters. A node that has a leader passes zero values.
func (dg *diagnosis) notePoll(leaderAnswered bool, refusal *transport.PeerRefusedError) {
	dg.mu.Lock()
	defer dg.mu.Unlock()
	dg.refusal = ""
	if leaderAnswered {
		dg.pollsWithLeader++
		return
	}
	dg.pollsWithLeader = 0
	if refusal != nil {
		dg.refusal = refusal.Reason
	}
}

// isExpiredEdge reports whether voters refuse this node's certificate, even for a renewal. They accept a voter's expired certificate.
func (rp *replica) isExpiredEdge() bool {
	own, _ := rp.dir.Lookup(rp.id)
	expires := rp.identity.Expires()
	return own.Role == raftfsm.RoleEdge && !expires.IsZero() && time.Now().After(expires)
}

// CertificateRemedy tells an operator what to do about a certificate of the cluster's CA that has not been renewed.
func (rp *replica) CertificateRemedy() string {
	if rp.isExpiredEdge() {
		return "If this machine's clock is right, remove the node and join it again with an empty data directory."
	}
	return "The cluster renews this certificate by itself: check that the node can reach the leader."
}

// isolation returns the problem of this node that cuts it off from the leader, or nil if none is known.
func (dg *diagnosis) isolation() *isolationError {
	if dg.isExpiredEdge() {
		return &isolationError{
			"this node's certificate expired at " + dg.identity.Expires().UTC().Format(time.RFC3339) + ", so other nodes refuse it",
			dg.CertificateRemedy(),
		}
	}
	if _, leader := dg.currentRaft().LeaderWithID(); leader == "" && !dg.mayCampaign() {
		return &isolationError{
			"this node cannot be elected, because it was interrupted during a restore that the cluster has not confirmed",
			"Start the other voters. If too many of them are lost, stop the rest and use `sallyport node recover`.",
		}
	}
	dg.mu.Lock()
	defer dg.mu.Unlock()
	switch {
	case dg.refusal != "":
		return &isolationError{
			"a voter refuses this node: " + dg.refusal, "Check the clocks of both machines. If they are right, remove the node and join it again.",
		}
	case dg.pollsWithLeader >= unreachablePolls:
		return &isolationError{
			"the cluster has a leader, but the leader cannot reach this node",
			"Check --cluster-advertise, and that the voters can send UDP to that address.",
		}
	}
	return nil
}

// noLeader returns the error for a node that knows no leader.
func (dg *diagnosis) noLeader() error {
	if isolated := dg.isolation(); isolated != nil {
		return isolated
	}
	return ErrNoLeader
}

// currentConditions returns this node's connectivity problems as conditions for the health registry.
func (dg *diagnosis) currentConditions() []health.Condition {
	reachable := health.Condition{Kind: health.Network, Subject: "reachable", State: health.OK}
	if isolated := dg.isolation(); isolated != nil {
		reachable.State = health.Failing
		reachable.Message = isolated.problem
		reachable.Remedy = isolated.remedy
	}
	address := health.Condition{Kind: health.Network, Subject: "address", State: health.OK}
	if announced, recorded := dg.self.Load().ClusterAddr, dg.dir.Recorded().ClusterAddr; dg.staysUnrecorded(announced != recorded) {
		address.State = health.Warning
		address.Message = fmt.Sprintf("the leader cannot reach this node at its new address %s, and still uses %s", announced, recorded)
		address.Remedy = "Set --cluster-advertise to an address that the voters can reach, and open its UDP port."
	}
	region := health.Condition{Kind: health.Node, Subject: "region", State: health.OK}
	if recorded := dg.Region(); recorded != dg.configuredRegion {
		region.State = health.Warning
		region.Message = fmt.Sprintf("--region is %s, but this node joined in the region %s and still uses that", dg.configuredRegion, recorded)
		region.Remedy = fmt.Sprintf("Set --region %s. To move the node, remove it and join it again.", recorded)
	}
	return []health.Condition{reachable, address, region}
}

// staysUnrecorded reports whether this node's address has differed from the one in its replicated record for longer than addressGrace.
// differs says whether it does now.
func (dg *diagnosis) staysUnrecorded(differs bool) bool {
	dg.mu.Lock()
	defer dg.mu.Unlock()
	switch {
	case !differs:
		dg.unrecordedSince = time.Time{}
	case dg.unrecordedSince.IsZero():
		dg.unrecordedSince = time.Now()
	}
	return differs && time.Since(dg.unrecordedSince) > addressGrace
}
