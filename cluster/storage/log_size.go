package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// EntryBytes returns about how much room an entry takes in the log.
func EntryBytes(l *raft.Log) int64 {
	const overhead = 100
	return int64(len(l.Data)) + overhead
}

// StartOfTail returns the lowest index from which the entries up to last fit into limit bytes.
func (s *Log) StartOfTail(last uint64, limit int64) uint64 {
	var l raft.Log
	for ; s.GetLog(last, &l) == nil && EntryBytes(&l) <= limit; last-- {
		limit -= EntryBytes(&l)
	}
	return last + 1
}

// deleteBatch is how many old entries are deleted in one transaction. No entry can be appended meanwhile.
const deleteBatch = 1024

// DeleteBefore deletes the entries below index, which a snapshot must cover. It pauses between batches to let new entries through.
func (s *Log) DeleteBefore(ctx context.Context, index uint64) error {
	for {
		first, err := s.FirstIndex()
		if err != nil || first == 0 || first >= index {
			return err
		}
		if err := s.DeleteRange(first, min(first+deleteBatch, index)-1); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

// shrinkAboveBytes is how much unused space the log's file may keep. The log soon needs that much again.
const shrinkAboveBytes = 64 << 20

// Shrink rewrites the log's file if most of it is unused, because bbolt never returns space to the file system. It must run before the log
// is used. If the file cannot be rewritten, Shrink logs that and keeps it.
func (s *Log) Shrink(disk *Disk, log *slog.Logger) error {
	st, err := os.Stat(s.path)
	unused := int64(s.Stats().FreePageN) * int64(os.Getpagesize())
	// Up to half of the file is unused after every snapshot, and fills up again. Only more than that is worth a copy.
	if err != nil || unused < max(shrinkAboveBytes, st.Size()*2/3) {
		return err
	}
	if err := s.Close(); err != nil {
		return err
	}
	if err = disk.CheckRoomToUse(uint64(st.Size() - unused)); err == nil {
		err = durable.Create(s.path, func(temporary string) error { return copyLog(s.path, temporary) })
	}
	if err != nil {
		log.Warn("cannot shrink the file of the Raft log", "unused bytes", unused, "error", err)
	}
	reopened, err := OpenLog(s.path, s.full)
	if err == nil {
		s.BoltStore = reopened.BoltStore
	}
	return err
}

func copyLog(from, to string) error {
	source, err := bbolt.Open(from, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return fmt.Errorf("open %s: %w", from, err)
	}
	defer source.Close()
	target, err := bbolt.Open(to, 0o600, nil)
	if err != nil {
		return fmt.Errorf("create %s: %w", to, err)
	}
	const transactionBytes = 16 << 20
	return errors.Join(bbolt.Compact(target, source, transactionBytes), target.Close())
}
