package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// boundRecorder puts the nodes' --max-staleness into the replicated state once they disagree on it, so that every voter knows for how long
// a node that is cut off may still serve calls.
type boundRecorder struct {
	*replica
	writer *writer

	mu      sync.Mutex               // protects written
	written map[string]time.Duration // by node, the boot clock at its last write
}

var errBoundChanged = errors.New("the node has just changed its max-staleness, which the leader has yet to record")

// record runs on the leader before it confirms a node's state, so that no node serves under a longer bound than the cluster knows of. bound
// is 0 if the node's version does not report it.
func (br *boundRecorder) record(ctx context.Context, node string, bound time.Duration) error {
	view, own := br.Read(), br.fresh.Bound()
	if bound < time.Millisecond || (bound == own && !view.HasStalenessBounds()) {
		return nil
	}
	command := &raftfsm.PutStalenessBounds{}
	for _, b := range []raftfsm.StalenessBound{{Node: br.id, Millis: own.Milliseconds()}, {Node: node, Millis: bound.Milliseconds()}} {
		if known, _ := view.StalenessBound(b.Node); known.Milliseconds() != b.Millis {
			command.Bounds = append(command.Bounds, b)
		}
	}
	if command.Bounds == nil || !view.AllNodesSupport(command) {
		return nil
	}
	err := errBoundChanged
	if br.mayWrite(node) {
		_, err = br.writer.commit(ctx, command, raftfsm.RequestID{}, "")
	}
	if err != nil && bound > view.MaxStalenessOf(node, own) {
		return fmt.Errorf("record the max-staleness of node %s: %w", node, err)
	}
	return nil // the known bound is on the safe side, and a later report tries again
}

// mayWrite limits how often a node can cause a write.
func (br *boundRecorder) mayWrite(node string) bool {
	br.mu.Lock()
	defer br.mu.Unlock()
	if last, ok := br.written[node]; ok && br.bootTime()-last < recordUpdateInterval {
		return false
	}
	br.written[node] = br.bootTime()
	return true
}
