package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// Neither bbolt nor Raft detects a flipped bit, which would silently change this replica's state or vote. So every entry and value carries
// a checksum, which is verified on every read.

const sumBytes = 4

var errChecksum = errors.New("the checksum does not match")

func checksum(parts ...[]byte) []byte {
	table, sum := crc32.MakeTable(crc32.Castagnoli), uint32(0)
	for _, p := range parts {
		sum = crc32.Update(sum, table, p)
	}
	return binary.BigEndian.AppendUint32(nil, sum)
}

func entrySum(l *raft.Log) []byte {
	head := binary.BigEndian.AppendUint64(nil, l.Index)
	head = binary.BigEndian.AppendUint64(head, l.Term)
	return checksum(append(head, byte(l.Type)), l.Data)
}

// withSum returns a copy of an entry with its checksum. Raft still uses the original.
func withSum(l *raft.Log) *raft.Log {
	summed := *l
	summed.Extensions = entrySum(l)
	return &summed
}

// StoreLogs implements raft.LogStore.
func (s *Log) StoreLogs(logs []*raft.Log) error {
	s.writeTimer.begin()
	defer s.writeTimer.end()
	if s.BeforeWrite != nil {
		s.BeforeWrite(logs)
	}
	summed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		summed[i] = withSum(l)
	}
	return s.write("the Raft log", func() error {
		if err := s.clearBeforeGap(logs); err != nil {
			return err
		}
		return s.BoltStore.StoreLogs(summed)
	})
}

// StoreLog implements raft.LogStore.
func (s *Log) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// DeleteRange implements raft.LogStore.
func (s *Log) DeleteRange(first, last uint64) error {
	return s.write("the Raft log", func() error { return s.BoltStore.DeleteRange(first, last) })
}

// GetLog implements raft.LogStore.
func (s *Log) GetLog(index uint64, l *raft.Log) error {
	err := s.BoltStore.GetLog(index, l)
	if errors.Is(err, raft.ErrLogNotFound) {
		return raft.ErrLogNotFound // not wrapped, because Raft compares it with ==
	}
	if err == nil && (l.Index != index || string(l.Extensions) != string(entrySum(l))) {
		err = errChecksum
	}
	if err != nil {
		return s.Corrupt(fmt.Sprintf("entry %d", index), err)
	}
	return nil
}

// setValue stores a value of the stable store with its checksum.
func (s *Log) setValue(k, v []byte) error {
	summed := append(checksum(k, v), v...)
	if there, err := s.BoltStore.Get(k); err == nil && bytes.Equal(there, summed) {
		return nil // Raft rewrites its term at startup, which must work on a full disk
	}
	return s.write("the Raft vote", func() error { return s.BoltStore.Set(k, summed) })
}

// Get implements raft.StableStore.
func (s *Log) Get(k []byte) ([]byte, error) {
	summed, err := s.BoltStore.Get(k)
	if err != nil {
		return nil, err // not wrapped, because Raft compares the error's text
	}
	if len(summed) < sumBytes || string(checksum(k, summed[sumBytes:])) != string(summed[:sumBytes]) {
		return nil, s.Corrupt(string(k), errChecksum)
	}
	return summed[sumBytes:], nil
}

// GetUint64 implements raft.StableStore.
func (s *Log) GetUint64(k []byte) (uint64, error) {
	v, err := s.Get(k)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, s.Corrupt(string(k), fmt.Errorf("the value has %d bytes instead of 8", len(v)))
	}
	return binary.BigEndian.Uint64(v), nil
}
