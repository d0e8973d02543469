package storage

import (
	"errors"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// appliedKey is the key in the stable store that describes the last applied entry. It ends in the number of the value's format. Versions
// up to 0.4.0 ignore it, so it may be missing or outdated.
const appliedKey = "Applied-1"

// RecordApplied stores a description of the last applied entry. Unlike Raft's own writes, it neither waits for disk space nor stops the
// node, because the caller must go on to apply revocations.
func (s *Log) RecordApplied(value []byte) error {
	key := []byte(appliedKey)
	return s.BoltStore.Set(key, append(checksum(key, value), value...))
}

// RecordedApplied returns the value that RecordApplied has stored, or nil.
func (s *Log) RecordedApplied() ([]byte, error) {
	value, err := s.Get([]byte(appliedKey))
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, nil
	}
	return value, err
}
