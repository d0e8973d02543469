package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Status is this node's Raft status.
type Status struct {
	ID, State, Leader            string
	Term, LastIndex, CommitIndex uint64
	AppliedIndex                 uint64
}

// Status returns this node's Raft status.
func (n *Node) Status() Status {
	r := n.currentRaft()
	return Status{
		ID: n.id, State: r.State().String(), Leader: n.Leader(), Term: r.CurrentTerm(),
		LastIndex: r.LastIndex(), CommitIndex: r.CommitIndex(), AppliedIndex: n.state.Applied(),
	}
}

// HasVote reports whether this node is a voter in a committed Raft configuration.
func (n *Node) HasVote() bool {
	r := n.currentRaft()
	conf := r.GetConfiguration()
	if conf.Error() != nil || r.CommitIndex() < conf.Index() {
		return false
	}
	return slices.ContainsFunc(conf.Configuration().Servers, func(s raft.Server) bool {
		return string(s.ID) == n.id && s.Suffrage == raft.Voter
	})
}

// AwaitsVote reports whether this node has the voter role but no vote yet.
func (n *Node) AwaitsVote() bool {
	m, ok := n.Read().Node(n.id)
	return !n.HasVote() && (!ok || m.Role == raftfsm.RoleVoter)
}

// AwaitVote blocks until a node that joined as a voter has been given its vote. On an edge it returns immediately.
func (n *Node) AwaitVote(ctx context.Context) error {
	const every = 100 * time.Millisecond
	for n.AwaitsVote() {
		if !pause(ctx, every) {
			return fmt.Errorf("wait for the vote of this node: %w", context.Cause(ctx))
		}
	}
	return nil
}

// Member describes one node of the cluster. It combines the node's replicated record, its role in Raft, its liveness and, on the leader,
// the status that it last reported.
type Member struct {
	Record  *raftfsm.Node
	Voter   bool // has a vote
	Present bool // receives the log, as a member of the Raft group or by fetching it
	Leader  bool
	Health  string // alive, suspect, dead, left, or unknown
	// Serving says whether the node serves calls: "yes", "no" or "unknown". Only the leader knows this for other nodes. Problems lists the
	// reasons for "no".
	Serving  string
	Problems []string
	// Reported is true if the member's own status is known: for this node itself and, on the leader, for members that have sent a status
	// report. The following fields come from that status.
	Reported     bool
	Heard        time.Duration // time since the last report
	Applied      uint64
	Staleness    time.Duration // how old the member's state can be; negative if the leader has never confirmed it
	Version      string
	CertExpires  time.Time
	ClockAhead   time.Duration // how far the member's clock is ahead of the leader's
	CommitIndex  uint64        // this node's commit index, to compute the member's lag
	RoundTripUDP time.Duration // 0 if unknown
}

const unknown = "unknown"

// Members returns the current members, ordered by id.
func (n *Node) Members() []Member {
	present := map[string]raft.ServerSuffrage{}
	r := n.currentRaft()
	for _, s := range r.GetConfiguration().Configuration().Servers {
		present[string(s.ID)] = s.Suffrage
	}
	leader, leads := n.Leader(), n.Leads()
	var list []Member
	for record := range n.Read().Nodes() {
		if record.Removed() {
			continue
		}
		suffrage, in := present[record.ID]
		m := Member{
			Record: record, Present: in || n.tree.isFollower(record.ID), Voter: in && suffrage == raft.Voter, Leader: record.ID == leader,
			Health:  n.health(record.ID),
			Serving: unknown,
			Version: record.Version, CertExpires: time.UnixMilli(record.CertExpire), CommitIndex: r.CommitIndex(),
		}
		if rtt, ok := n.peerNet.sock.RTT(record.ID); ok {
			m.RoundTripUDP = rtt
		}
		switch got, ok := n.reports.latest(record.ID); {
		case record.ID == n.id:
			own := n.reporter.report()
			m.Reported = true
			m.Applied = own.Applied
			m.Staleness = own.Age
			m.Version = own.Self.Version
			m.CertExpires = n.identity.Expires()
			m.Serving, m.Problems = own.serving(), own.Problems
		case leads && ok:
			m.Reported = true
			m.Heard = n.bootTime() - got.at
			m.Applied = got.Applied
			m.Staleness = got.Age
			m.Version = got.Self.Version
			m.CertExpires = time.Unix(got.Expires, 0)
			m.ClockAhead = got.ahead
			if m.Heard < n.liveness.liveFor() {
				m.Serving, m.Problems = got.serving(), got.Problems
			}
		}
		list = append(list, m)
	}
	return list
}

// health returns a node's liveness from its reports if this node is the leader, and otherwise from gossip.
func (n *Node) health(id string) string {
	if id == n.id {
		return "alive"
	}
	if age, ok := n.reports.age(id); ok && n.Leads() && age < n.liveness.liveFor() {
		return "alive"
	}
	if m, ok := n.Liveness(id); ok {
		return string(m.State)
	}
	if id == n.Leader() { // assume that the leader is alive, since gossip may not have found any member yet
		return "alive"
	}
	return unknown
}

// Healthy reports whether a member seems to be alive.
func (m Member) Healthy() bool { return m.Health == "alive" }

// IsDown reports whether a member is known to be dead or stopped.
func (m Member) IsDown() bool { return m.Health == "dead" || m.Health == "left" }

// IsSendingBacklog reports whether this node is sending a snapshot or a backlog of entries to a node that is behind. Work that can wait
// should slow down meanwhile, because it competes for the processors and adds to the backlog.
func (n *Node) IsSendingBacklog() bool { return n.runner.transfers.IsSending() }
