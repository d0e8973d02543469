package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/durable"
)

// Reserve is a file that occupies disk space and is emptied when the disk fills up. The freed space lets the Raft log still commit
// revocations and node removals, which an operator may need in order to repair the cluster. A directory of empty files does the same for
// inodes, which a start needs.
type Reserve struct {
	path string
	mu   sync.Mutex // serializes fill and release
}

// logReserveBytes is the size of the reserve file. It is a little more than the step by which bbolt grows the Raft log's file.
const logReserveBytes = 20 << 20

const reservedInodes = 8

// NewReserve returns the reserve of a data directory.
func NewReserve(dataDir string) *Reserve { return &Reserve{path: filepath.Join(dataDir, "reserve")} }

// Refill allocates the reserve if the disk has ample free space.
func (r *Reserve) Refill(disk *Disk, log *slog.Logger) {
	if !disk.hasRoomFor(reservedInodes, logReserveBytes) {
		return
	}
	wasReleased := r.released()
	if err := r.fill(); err != nil {
		log.Warn("cannot reserve disk space: revocations may fail on a full disk", "error", err)
	} else if wasReleased {
		log.Info("there is room on the disk again")
	}
}

// fill allocates the reserve unless it already exists.
func (r *Reserve) fill() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.occupyInodes(); err != nil {
		return errors.Join(fmt.Errorf("reserve inodes: %w", err), os.RemoveAll(r.inodeDir())) // do not keep the last ones
	}
	if st, err := os.Stat(r.path); err == nil && st.Size() >= logReserveBytes {
		return nil
	}
	if err := durable.Create(r.path, func(temporary string) error { return occupy(temporary, logReserveBytes) }); err != nil {
		return fmt.Errorf("reserve disk space: %w", err)
	}
	return nil
}

func (r *Reserve) inodeDir() string { return r.path + "-inodes" }

func (r *Reserve) occupyInodes() error {
	files, _ := os.ReadDir(r.inodeDir()) // MkdirAll reports any problem
	err := os.MkdirAll(r.inodeDir(), 0o700)
	for i := len(files); i < reservedInodes && err == nil; i++ {
		err = os.WriteFile(filepath.Join(r.inodeDir(), strconv.Itoa(i)), nil, 0o600)
	}
	return err
}

// occupy creates a file with all its blocks allocated, since a sparse file reserves nothing.
func occupy(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if allocate(f, size) != nil { // fall back to writing, which also reveals a full disk
		_, err = f.Write(make([]byte, size))
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// release frees the reserve and reports whether there was any. The empty file remains as a marker.
func (r *Reserve) release() (bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = os.RemoveAll(r.inodeDir()) // the bytes matter more, and a broken disk fails below too
	st, err := os.Stat(r.path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && st.Size() == 0) {
		return false, nil
	}
	if err == nil {
		err = os.Truncate(r.path, 0)
	}
	if err != nil {
		return false, fmt.Errorf("release the reserved disk space: %w", err)
	}
	return true, nil
}

// released reports whether the reserve was released and has not been refilled.
func (r *Reserve) released() bool {
	st, err := os.Stat(r.path)
	return err == nil && st.Size() == 0
}
