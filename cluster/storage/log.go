package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// LogPath returns the path of the Raft log in a data directory.
func LogPath(dataDir string) string { return filepath.Join(dataDir, "raft", "raft.db") }

// Log stores the Raft log, term and vote on disk, with checksums.
type Log struct {
	*raftboltdb.BoltStore
	writeTimer
	path      string
	full      *Retrier
	snapshots *Snapshots // set by OpenRaft
	// heldVoteTerm is the encoded term of a vote whose candidate is still to come. Only Raft's main goroutine votes.
	heldVoteTerm []byte
	// OnFailure stops the node after a failed write. Set it before Raft starts; while it is nil, writes return their errors.
	OnFailure func(error)
	// BeforeWrite is called before entries are written. It may be nil.
	BeforeWrite func([]*raft.Log)
}

// initialMmapBytes is the size of bbolt's first memory map. It is large because growing the map blocks readers. It costs address space, not
// memory.
const initialMmapBytes = 1 << 30

// OpenLog validates and opens the log at path, or creates it. full retries writes while the disk is full, and may be nil if Log.OnFailure
// is never set.
func OpenLog(path string, full *Retrier) (s *Log, err error) {
	// bbolt trusts its pages and panics on some kinds of damage.
	defer func() {
		if p := recover(); p != nil {
			s, err = nil, corruptLog(path, "opening the file", fmt.Errorf("%v", p))
		}
	}()
	if err := createLog(path); err != nil {
		return nil, fmt.Errorf("create the Raft log %s: %w", path, err)
	}
	if err := checkPages(path); isDiskFault(err) {
		return nil, fmt.Errorf("read the Raft log: %w", err)
	} else if err != nil {
		return nil, corruptLog(path, "the file", err)
	}
	bolt, err := raftboltdb.New(raftboltdb.Options{
		Path:                    path,
		MsgpackUseNewTimeFormat: true,
		BoltOptions: &bbolt.Options{
			Timeout:         time.Second,
			FreelistType:    bbolt.FreelistMapType,
			NoFreelistSync:  true,
			InitialMmapSize: initialMmapBytes,
		},
	})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("open the Raft log %s: another sallyport process uses this data directory", path)
	case isDiskFault(err), isNoSpace(err):
		return nil, fmt.Errorf("open the Raft log %s: %w", path, err)
	case err != nil:
		return nil, fmt.Errorf("open the Raft log %s: %w: if the file is corrupt, %s", path, err, RepairAdvice)
	}
	return &Log{BoltStore: bolt, path: path, full: full}, nil
}

// createLog atomically creates an empty log if there is none. bbolt would write its first pages in place, so a crash or a full disk would
// leave a file that looks corrupt.
func createLog(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return nil // opening the file reports any other error
	}
	return durable.Create(path, func(temporary string) error {
		db, err := bbolt.Open(temporary, 0o600, nil)
		if err != nil {
			return err
		}
		return db.Close()
	})
}

// RepairAdvice tells the operator what to do about corrupt or missing data.
const RepairAdvice = "restore this node from a backup or join it again"

// corruptLog returns the error, with repair advice, for a corrupt part of the log.
func corruptLog(path, what string, err error) error {
	return fmt.Errorf("the Raft log %s is corrupt (%s: %w): %s", path, what, err, RepairAdvice)
}

// Corrupt returns the error, with repair advice, for a corrupt part of this log.
func (s *Log) Corrupt(what string, err error) error { return corruptLog(s.path, what, err) }

// write runs change, a write to the log file, and retries it while the disk is full. Any other failure is not returned to Raft, which would
// panic or ignore it. Instead write calls OnFailure to stop the node, and ends the calling goroutine with runtime.Goexit, so that Raft's
// deferred calls still release its waiters.
func (s *Log) write(what string, change func() error) error {
	if s.OnFailure == nil {
		return change()
	}
	err := s.full.do(what, func() error {
		// A write to a deleted file would succeed and be lost.
		if _, err := os.Stat(s.path); err != nil {
			return err
		}
		return change()
	})
	if err != nil {
		s.OnFailure(writeFailure(what, err))
		runtime.Goexit()
	}
	return nil
}

// CheckWritable returns an error if the file is gone or its disk rejects writes. It does not write.
func (s *Log) CheckWritable() error {
	f, err := os.OpenFile(s.path, os.O_WRONLY, 0)
	if isAny(err, syscall.EROFS, syscall.EIO, syscall.ESTALE, fs.ErrNotExist) {
		return writeFailure("the Raft log", err)
	}
	if err == nil {
		_ = f.Close()
	}
	return nil
}

func writeFailure(what string, err error) error {
	return fmt.Errorf("%s cannot be written: %w: %s", what, err, diskRepair)
}

// IsMonotonic implements raft.MonotonicLogStore. Returning true makes Raft clear the log when it installs a snapshot. Otherwise conflicting
// old entries could stay in the log (hashicorp/raft issue 697).
func (s *Log) IsMonotonic() bool { return true }

// clearBeforeGap deletes all entries if next does not follow them. That happens if the node stopped after it had stored another node's
// snapshot, and before Raft cleared the log. The old entries may never have been committed, so they must not be sent to other nodes.
func (s *Log) clearBeforeGap(next []*raft.Log) error {
	last, err := s.LastIndex()
	if err != nil || last == 0 || len(next) == 0 || next[0].Index <= last+1 {
		return err
	}
	if s.snapshots == nil || s.snapshots.Newest().Index+1 < next[0].Index {
		return nil // no snapshot covers the gap, so the old entries may be the only copy of their writes
	}
	return s.BoltStore.DeleteRange(0, last)
}

// Retrier retries writes while the disk is full, so that a full disk does not stop the process.
type Retrier struct {
	log  *slog.Logger
	stop <-chan struct{}
	// release frees the reserved disk space and reports whether there was any.
	release func() (bool, error)
}

// NewRetrier returns a Retrier that releases reserve when the disk is full, and gives up when ctx ends.
func NewRetrier(ctx context.Context, log *slog.Logger, reserve *Reserve) *Retrier {
	return &Retrier{log: log, stop: ctx.Done(), release: reserve.release}
}

func (r *Retrier) do(what string, write func() error) error {
	// Wait instead of exiting, because a node that keeps restarting would disturb the others.
	backoff := retry.Backoff{Min: 250 * time.Millisecond, Max: 4 * time.Second}
	for warned := false; ; warned = true {
		err := write()
		if !isNoSpace(err) {
			return err
		}
		if !warned {
			r.log.Error("the disk is full: until space is freed, only writes that revoke access are accepted", "for", what, "error", err)
		}
		released, failed := r.release()
		if failed != nil {
			r.log.Error("cannot release the reserved disk space", "error", failed)
		}
		if released {
			continue
		}
		select {
		case <-time.After(backoff.Next()):
		case <-r.stop:
			return err
		}
	}
}

// AwaitDiskSpace calls start until it no longer fails for lack of disk space. If necessary it frees the space that the node has set aside;
// see Reserve.
func AwaitDiskSpace(ctx context.Context, dataDir string, log *slog.Logger, start func() error) error {
	return NewRetrier(ctx, log, NewReserve(dataDir)).do("the start", start)
}
