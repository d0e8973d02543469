// Package tokenuse records in the replicated state when each gateway token was last used.
package tokenuse

import (
	"context"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// path is where nodes report token use to the leader. No access decision depends on the reports, so non-voting nodes may send them too.
const path = "/tokens/used"

const (
	reportInterval = 3 * time.Second
	timeout        = 5 * time.Second
	maxBatch       = 1000 // the most tokens that one Raft command reports
)

// Uses buffers the last use of each gateway token on this node, until the replicated state has it.
type Uses struct {
	cluster *cluster.Node
	report  func(context.Context, []raftfsm.TokenUse) (struct{}, error) // sends a batch to the leader

	mu   sync.Mutex // protects the following
	last map[string]time.Time
}

// New returns a Uses and registers its handler on the leader. Call it before the cluster starts.
func New(c *cluster.Node) *Uses {
	u := &Uses{cluster: c, last: map[string]time.Time{}}
	u.report = cluster.AskLeader(c, rpc.ForMembers(path, 256<<10, rpc.PerSecond(1, 20)), u.commit)
	return u
}

// Note buffers the time at which the tokens with these ids were used. The authenticator calls it through identity.Config.Used.
func (u *Uses) Note(ids []string, at time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, id := range ids {
		u.last[id] = at
	}
}

// unreported returns the uses that still need reporting, and removes the others from the buffer.
func (u *Uses) unreported(v raftfsm.View) (list []raftfsm.TokenUse) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for id, at := range u.last {
		use := raftfsm.TokenUse{Token: id, Time: at.UnixMilli()}
		if !needsReport(v, use) {
			delete(u.last, id)
		} else if len(list) < maxBatch {
			list = append(list, use)
		}
	}
	return list
}

// needsReport reports whether a use is at least identity.UseEvery later than the token's stored last use.
func needsReport(v raftfsm.View, use raftfsm.TokenUse) bool {
	t, ok := v.GatewayToken(use.Token)
	return ok && use.Time-t.UseTime >= identity.UseEvery.Milliseconds()
}

// Run periodically reports uses to the leader until ctx ends. Uses stay buffered while there is no leader.
func (u *Uses) Run(ctx context.Context) {
	health.ReportJob(ctx, nil)
	for range retry.Ticks(ctx, reportInterval) {
		uses := u.unreported(u.cluster.Read())
		if len(uses) == 0 {
			health.ReportJob(ctx, nil)
			continue
		}
		asking, cancel := context.WithTimeout(ctx, timeout)
		_, err := u.report(asking, uses)
		health.ReportJob(ctx, err)
		cancel()
	}
}

// commit commits a report on the leader. It filters the uses again, because several nodes may report the same token.
func (u *Uses) commit(ctx context.Context, _ cluster.Peer, uses []raftfsm.TokenUse) (struct{}, error) {
	view := u.cluster.Read()
	now := time.Now().UnixMilli()
	command := &raftfsm.UseGatewayTokens{}
	for _, use := range uses[:min(len(uses), maxBatch)] {
		use.Time = min(use.Time, now)
		if needsReport(view, use) {
			command.Uses = append(command.Uses, use)
		}
	}
	if len(command.Uses) == 0 {
		return struct{}{}, nil
	}
	_, err := u.cluster.Apply(ctx, command)
	return struct{}{}, err
}
