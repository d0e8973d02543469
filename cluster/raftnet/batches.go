package raftnet

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A node that is behind gets one batch of entries for each round trip. MaxBatchBytes is sized for the slowest link. With a busy leader or
// a long round trip, batches of that size barely keep pace with a large cluster's writes, and the node would never catch up. So a peer's
// batches grow for as long as it acknowledges them well within the timeout.

// maxCatchUpBytes limits the growth of batches.
const maxCatchUpBytes = 8 * MaxBatchBytes

// batchSizes holds the size of each peer's batches. The zero value is ready to use.
type batchSizes struct {
	mu    sync.Mutex
	peers map[raft.ServerID]catchUp // only the peers that are catching up
}

type catchUp struct {
	limit int
	// hadBacklog is set if more than MaxBatchBytes was waiting for the peer since the last call of endRound.
	hadBacklog bool
}

// limit returns how many bytes the peer's next batch may have.
func (b *batchSizes) limit(id raft.ServerID) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(b.peers[id].limit, MaxBatchBytes)
}

// adjust records how a call went for which more than MaxBatchBytes was waiting. The limit doubles if twice the batch would have taken at
// most half of the timeout. After a failure it starts over, because the link may have become slow.
func (b *batchSizes) adjust(id raft.ServerID, isAccepted bool, took, timeout time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	limit := max(b.peers[id].limit, MaxBatchBytes)
	switch {
	case !isAccepted:
		delete(b.peers, id)
		return
	case took <= timeout/4:
		limit = min(2*limit, maxCatchUpBytes)
	case took > timeout/2:
		limit /= 2
	}
	if b.peers == nil {
		b.peers = map[raft.ServerID]catchUp{}
	}
	b.peers[id] = catchUp{limit: limit, hadBacklog: true}
}

// endRound reports whether the peer had a backlog in the round of calls that has just ended. If not, it has caught up and is forgotten.
func (b *batchSizes) endRound(id raft.ServerID) (hadBacklog bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	peer := b.peers[id]
	if peer.hadBacklog {
		b.peers[id] = catchUp{limit: peer.limit}
	} else {
		delete(b.peers, id)
	}
	return peer.hadBacklog
}

// limitBatch returns the leading entries that fit in limit bytes, and at least one. Raft continues after the last entry sent.
func limitBatch(entries []*raft.Log, limit int) []*raft.Log {
	size := 0
	for i, l := range entries {
		if size += len(l.Data); size > limit && i > 0 {
			return entries[:i]
		}
	}
	return entries
}

func sizeOf(entries []*raft.Log) (bytes int) {
	for _, l := range entries {
		bytes += len(l.Data)
	}
	return bytes
}
