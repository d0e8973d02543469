package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// reprobeInterval is how long the result of probing a member's new address stays valid.
const reprobeInterval = 3 * time.Second

// addressProber lets the leader verify a member's new address before recording it. A wrong address would go unnoticed for as long as the
// existing connections last, and then cost the cluster that member's vote. Probes run in the background, because one that gets no response
// takes seconds.
type addressProber struct {
	*replica
	peerNet *peerNet

	mu     sync.Mutex              // protects probes
	probes map[string]addressProbe // the latest probe, by node id
}

type addressProbe struct {
	addr    string
	running bool
	ended   time.Duration // when the probe ended, as time since the machine booted
	err     error
}

// confirm reports whether the member m was recently reached at addr. Otherwise it starts a probe, unless one is running or has just failed.
func (ap *addressProber) confirm(ctx context.Context, m *raftfsm.Node, addr string) bool {
	ap.mu.Lock()
	defer ap.mu.Unlock()
	last := ap.probes[m.ID]
	if last.running {
		return false
	}
	if last.addr == addr && ap.bootTime()-last.ended < reprobeInterval {
		return last.err == nil
	}
	ap.probes[m.ID] = addressProbe{running: true}
	ap.work.Go(func() {
		err := task.Run(func() error { return ap.probe(ctx, m.ID, probeRequest{Addr: addr, Key: m.KeyHash}) })
		if err != nil && ctx.Err() == nil && (last.addr != addr || last.err == nil) {
			ap.log.Warn("a node cannot be reached at its new address: its record keeps the old one", "node", m.ID, "error", err)
		}
		ap.mu.Lock()
		defer ap.mu.Unlock()
		ap.probes[m.ID] = addressProbe{addr: addr, ended: ap.bootTime(), err: err}
	})
	return false
}

// probe connects to a member's new address. The leader's own address is probed by the other voters, of which one must succeed, because a
// node can reach itself even at an address that is useless to others.
func (ap *addressProber) probe(ctx context.Context, id string, in probeRequest) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if id != ap.id {
		return ap.peerNet.probe(ctx, in)
	}
	voters := ap.dir.OtherVoters()
	results := make(chan error, len(voters))
	for _, voter := range voters {
		ap.work.Go(func() {
			failure, err := task.Get(func() (string, error) { return ask[string](ctx, ap.peerNet.peer, voter, pathProbe, in) })
			if failure != "" {
				err = fmt.Errorf("from node %s: %s", voter, failure)
			}
			results <- err
		})
	}
	var failures error
	for range voters {
		err := <-results
		if err == nil {
			return nil
		}
		failures = errors.Join(failures, err)
	}
	return failures
}
