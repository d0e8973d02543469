package cluster

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// Preset selects the timeouts between nodes. It must be the same on every node of a cluster.
type Preset string

// The presets. docs/reference/cluster.md lists the failover time of each.
const (
	// OneRegion is for nodes that are a few milliseconds apart.
	OneRegion Preset = "one-region"
	// ManyRegions is for voters up to some 150 ms apart.
	ManyRegions Preset = "many-regions"
)

// maxBatchEntries is the most that Raft allows. Package raftnet limits batches by their bytes instead.
const maxBatchEntries = 1024

// timing holds the Raft settings of a preset. lease is how long a leader continues without hearing from a quorum. commit is how long an
// idle replica may wait to learn that an entry is committed.
type timing struct {
	heartbeat, election, lease, commit time.Duration
	rpc                                time.Duration // the timeout of a call to a peer
}

func (p Preset) timing() (timing, error) {
	switch p {
	case OneRegion, "":
		return timing{
			heartbeat: time.Second, election: time.Second, lease: time.Second, commit: 25 * time.Millisecond, rpc: 2 * time.Second,
		}, nil
	case ManyRegions:
		return timing{
			heartbeat: 2 * time.Second, election: 2 * time.Second, lease: 2 * time.Second, commit: 50 * time.Millisecond, rpc: 5 * time.Second,
		}, nil
	}
	return timing{}, fmt.Errorf("preset %q: use %s or %s", p, OneRegion, ManyRegions)
}

// DefaultStaleness returns how old a node's state may be before the node refuses calls, unless --max-staleness is set.
func (p Preset) DefaultStaleness() time.Duration {
	if p == ManyRegions {
		return 30 * time.Second
	}
	return 10 * time.Second
}

// minStaleness returns the smallest allowed --max-staleness. It covers three elections, so that a change of leader does not stop calls.
func (t timing) minStaleness() time.Duration { return 3 * (t.heartbeat + t.election) }

// raft returns a Raft configuration with these settings.
func (t timing) raft() *raft.Config {
	c := raft.DefaultConfig()
	c.HeartbeatTimeout = t.heartbeat
	c.ElectionTimeout = t.election
	c.LeaderLeaseTimeout = t.lease
	c.CommitTimeout = t.commit
	c.MaxAppendEntries = maxBatchEntries
	c.SnapshotThreshold, c.TrailingLogs = math.MaxUint64, math.MaxUint64 // logTrimmer takes the snapshots and trims the log
	return c
}

// pause sleeps for d and reports whether ctx is still active.
func pause(ctx context.Context, d time.Duration) bool {
	return retry.Sleep(ctx, d) == nil && ctx.Err() == nil
}

// signal sends on a channel unless that would block.
func signal[T any](c chan<- T) {
	var nothing T
	select {
	case c <- nothing:
	default:
	}
}
