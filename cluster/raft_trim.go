package cluster

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// minLogBytes is the size up to which the log may grow even if the state is smaller.
const minLogBytes = 32 << 20

// logTrimmer limits the log's size in bytes. Raft itself takes snapshots and trims the log only by the number of entries.
type logTrimmer struct {
	*replica
	runner   *raftRunner
	minBytes int64

	room    atomic.Int64          // how many more bytes the log may get before it is measured again
	due     chan struct{}         // signalled when room is used up
	refusal atomic.Pointer[error] // why the last snapshot had no room; the error is nil if it had
}

// count is called with the entries that are written to the log.
func (lt *logTrimmer) count(logs []*raft.Log) {
	for _, l := range logs {
		if lt.room.Add(-storage.EntryBytes(l)) < 0 {
			signal(lt.due)
		}
	}
}

// run takes a snapshot whenever the log has outgrown both minBytes and the state. So the cost of snapshots stays in proportion to the
// writes. A quarter of the log is kept for nodes that lag behind.
func (lt *logTrimmer) run() {
	backoff := retry.Backoff{Min: 50 * time.Millisecond, Max: time.Minute}
	for lt.ctx.Err() == nil {
		limit := lt.minBytes
		if meta := lt.runner.newestSnapshot(); meta != nil {
			limit = max(limit, meta.Size)
		}
		lt.room.Store(limit)
		if _, size, all := lt.runner.store.Tail(limit); all {
			lt.room.Add(-size)
			select {
			case <-lt.due:
			case <-lt.ctx.Done():
			}
			continue
		}
		keep, _, _ := lt.runner.store.Tail(limit / 4)
		before, _ := lt.runner.store.FirstIndex()
		lt.snapshot(keep)
		if first, _ := lt.runner.store.FirstIndex(); first != before { // otherwise there is no room, or the entries are not committed yet
			backoff.Reset()
		}
		_ = backoff.Wait(lt.ctx)
	}
}

// snapshot takes a snapshot and keeps at most keep of the entries that it covers. Raft logs any error.
func (lt *logTrimmer) snapshot(keep uint64) {
	r := lt.currentRaft()
	usual := r.ReloadableConfig()
	short := usual
	short.TrailingLogs = min(keep, usual.TrailingLogs)
	_ = r.ReloadConfig(short) // Raft accepts any number of trailing entries
	defer func() { _ = r.ReloadConfig(usual) }()
	taken := make(chan error, 1)
	go func() { taken <- r.await(r.Snapshot()) }() // never returns if a write to the log fails; see storage.Log
	select {
	case <-taken:
	case <-lt.ctx.Done():
	}
}

// checkRoom is checkRoomForSnapshot for the snapshots that trim the log. It keeps the result for currentConditions.
func (lt *logTrimmer) checkRoom(snap *raftfsm.Snapshot) error {
	err := checkRoomForSnapshot(lt.disk, snap)
	lt.refusal.Store(&err)
	return err
}

func (lt *logTrimmer) currentConditions() []health.Condition {
	c := health.Condition{Kind: health.Disk, Subject: "snapshots", State: health.OK}
	if err := lt.refusal.Load(); err != nil && *err != nil {
		c.State, c.Message = health.Warning, "the Raft log keeps growing: "+(*err).Error()
		c.Remedy = "Free space or enlarge the disk of the data directory."
	}
	return []health.Condition{c}
}

// checkRoomForSnapshot refuses a snapshot that would stop calls by filling the disk. If calls have stopped already, the snapshot only has
// to fit, because it lets the log reuse its space.
func checkRoomForSnapshot(disk *storage.Disk, snap *raftfsm.Snapshot) error {
	var size byteCounter
	if err := snap.Write(&size); err != nil {
		return err
	}
	check := disk.CheckRoomToSpare
	if disk.Low() {
		check = disk.CheckRoomToUse
	}
	if err := check(uint64(size)); err != nil {
		return fmt.Errorf("write a snapshot of the state: %w", err)
	}
	return nil
}

type byteCounter uint64

// Write implements io.Writer.
func (c *byteCounter) Write(p []byte) (int, error) {
	*c += byteCounter(len(p))
	return len(p), nil
}
