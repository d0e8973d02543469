package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
)

// snapshotWriter writes the node's own snapshots without filling the disk.
type snapshotWriter struct {
	*replica
	lackedRoom atomic.Bool // the last snapshot had no room
}

// write calls encode to write a snapshot to sink. previousBytes is the size of the newest snapshot.
//
// The size of a snapshot is known only once it is encoded. If room is short, write therefore encodes it twice, first only to measure it.
func (sw *snapshotWriter) write(sink io.Writer, encode func(io.Writer) error, previousBytes int64) (err error) {
	// growthBytes allows for a small state, which can more than double between snapshots.
	const growthBytes = 32 << 20
	encodeUntilStop := func(w io.Writer) error { return encode(cancellableWriter{sw.ctx, w}) } // Raft's shutdown waits for the snapshot
	if sw.lackedRoom.Load() || sw.disk.CheckRoomToSpare(uint64(2*previousBytes+growthBytes)) != nil {
		err = checkRoomForSnapshot(sw.disk, encodeUntilStop)
	} else {
		sink = &spaceCheckingWriter{sink, sw.disk}
	}
	if err == nil {
		err = encodeUntilStop(sink)
	}
	sw.lackedRoom.Store(errors.Is(err, ErrNoRoom))
	return err
}

// cancellableWriter fails once ctx has ended.
type cancellableWriter struct {
	ctx context.Context
	to  io.Writer
}

// Write implements io.Writer.
func (w cancellableWriter) Write(p []byte) (int, error) {
	if err := context.Cause(w.ctx); err != nil {
		return 0, err
	}
	return w.to.Write(p)
}

// checkRoomForSnapshot refuses a snapshot that would stop calls by filling the disk. If calls have stopped already, the snapshot only has
// to fit, because it lets the log reuse its space.
func checkRoomForSnapshot(disk *storage.Disk, encode func(io.Writer) error) error {
	var size byteCounter
	if err := encode(&size); err != nil {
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
