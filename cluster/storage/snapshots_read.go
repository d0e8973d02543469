package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
)

// Open implements raft.SnapshotStore. Unlike the Raft library's, it verifies the checksum only at the first Read. A leader opens its
// snapshot before each attempt to reach a node that is down, and would read all of it every few seconds.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	taken, err := s.List()
	if err != nil {
		return nil, nil, err
	}
	for _, meta := range taken {
		if meta.ID == id {
			return meta, &snapshotReader{store: s, id: id}, nil
		}
	}
	return nil, nil, fmt.Errorf("open the snapshot %s: %w", id, fs.ErrNotExist)
}

type snapshotReader struct {
	store   *Snapshots
	id      string
	content io.ReadCloser // nil before the first Read, and after an error
	err     error
}

// Read implements io.Reader.
func (r *snapshotReader) Read(p []byte) (int, error) {
	if r.content == nil && r.err == nil {
		_, r.content, r.err = r.store.FileSnapshotStore.Open(r.id)
	}
	if r.err != nil {
		r.store.unreadable.Store(new(r.id))
		return 0, fmt.Errorf("read the snapshot %s: %w", r.id, r.err)
	}
	return r.content.Read(p)
}

// Close implements io.Closer.
func (r *snapshotReader) Close() error {
	if r.content == nil {
		return nil
	}
	return r.content.Close()
}

// Newest describes the newest complete snapshot without reading the disk. It returns the zero value if there has been none.
func (s *Snapshots) Newest() raft.SnapshotMeta {
	if meta := s.newest.Load(); meta != nil {
		return *meta
	}
	return raft.SnapshotMeta{}
}

// IsNewestLost reports whether the newest snapshot has been deleted, or an attempt to read it has failed.
func (s *Snapshots) IsNewestLost() bool {
	id := s.Newest().ID
	if id == "" {
		return false
	}
	if _, err := os.Stat(filepath.Join(s.dir, id, snapshotStateFile)); errors.Is(err, fs.ErrNotExist) {
		return true
	}
	// The Raft library does not list a snapshot whose metadata is missing or damaged.
	if taken, err := s.List(); err == nil && !isListed(taken, id) {
		return true
	}
	unreadable := s.unreadable.Load()
	return unreadable != nil && *unreadable == id
}

func isListed(listed []*raft.SnapshotMeta, id string) bool {
	return slices.ContainsFunc(listed, func(meta *raft.SnapshotMeta) bool { return meta.ID == id })
}
