package clusterlog

import (
	"context"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

const (
	// pathLatest is where a node returns a user's latest calls from its own audit log.
	pathLatest = "/callers/latest"
	// latestTimeout limits the wait for all nodes. It is short because a user is waiting for a page.
	latestTimeout = 2 * time.Second
)

// serveLatest returns a user's latest calls on this node to another node.
func (l *Log) serveLatest(ctx context.Context, _ cluster.Peer, user string) (map[string]audit.Record, error) {
	return l.own.Latest(ctx, user)
}

// Latest returns the last call of each of a user's tokens across all nodes, by token id. Nodes that do not respond in time are skipped.
func (l *Log) Latest(ctx context.Context, user string) map[string]audit.Record {
	ctx, cancel := context.WithTimeout(ctx, latestTimeout)
	defer cancel()
	var mu sync.Mutex
	newest := map[string]audit.Record{}
	note := func(found map[string]audit.Record) {
		mu.Lock()
		defer mu.Unlock()
		for token, r := range found {
			if r.Supersedes(newest[token]) {
				newest[token] = r
			}
		}
	}
	var asking task.WaitGroup
	for _, m := range l.cluster.Members() {
		asking.Go(func() {
			found, err := l.latest(ctx, m.Record.ID, user)
			if err != nil {
				l.log.Info("cannot read a user's latest calls from a node", "node", m.Record.ID, "error", err)
				return
			}
			note(found)
		})
	}
	asking.Wait()
	return newest
}
