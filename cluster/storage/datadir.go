// Package storage manages a node's files: the locked data directory, the checksummed Raft log, the snapshots, and the disk space that
// is reserved for revocations.
//
// docs/reference/upgrades.md lists the files that have a format. The other files of a data directory cost nothing when lost: ca.pem, the
// keys for QUIC stateless resets (*-reset.key), the reserve (reserve, reserve-inodes), and the files by which local commands find the
// node (*.addr, tls-cert, admin.sock). Losing admin.token costs only that token. Without freshness.json, an allowance ends until the
// node reaches the leader. provider-keys, identity/acme and last-known.json are fetched again, for which the identity provider, the
// ACME server and DNS must be up. A member without a snapshot cannot rebuild peers.json, and only a cluster's sole node can renew a
// lost identity/node.pem.
package storage

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/cluster/nodeid"
	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/format"
)

// markerFile records which node owns the data directory. It is the first file that a node writes.
const markerFile = "node.json"

// These are the format versions of markerFile. It is written with the lowest one that has all the fields in use. An older release then
// refuses the directory if it would otherwise ignore a field, and opens it in any other case.
const dataFormat, copyFormat, historyFormat = 2, 3, 4

type marker struct {
	Format  int    `json:"format"`
	Node    string `json:"node"`
	Cluster string `json:"cluster,omitempty"`
	Begun   bool   `json:"begun,omitempty"`

	Rollback *Rollback `json:"rolledBack,omitempty"`
	OldCopy  bool      `json:"oldCopy,omitempty"`

	History HistoryMark `json:"history,omitzero"`
}

func (m marker) lowestFormat() int {
	switch {
	case m.History != HistoryMark{}:
		return historyFormat
	case m.Rollback != nil || m.OldCopy:
		return copyFormat
	}
	return dataFormat
}

// DataDir is a node's data directory. While it is open, it is locked against other processes.
type DataDir struct {
	Path string
	Node string
	// Cluster is the id of the node's cluster, or empty if the node has not joined one yet.
	Cluster string

	marking sync.Mutex // locked while Cluster or begun is changed and written to markerFile
	begun   bool       // true once the node has applied at least one Raft log entry
	lock    *os.File   // nil on systems without directory locks
	writing sync.Mutex // serializes WriteFile

	rollback atomic.Pointer[Rollback]
	oldCopy  atomic.Bool
	history  atomic.Pointer[HistoryMark]
}

// HasNode reports whether a directory belongs to a node. It returns true for an unreadable one, so that OpenDataDir reports the error.
func HasNode(path string) bool {
	_, err := os.Stat(filepath.Join(path, markerFile))
	return !errors.Is(err, fs.ErrNotExist) || hasLog(path)
}

func hasLog(dataDir string) bool {
	_, err := os.Stat(LogPath(dataDir))
	return err == nil
}

// Owner returns the id of the node that owns a directory ("" if unknown) and whether that node is running.
func Owner(path string) (id string, runs bool) {
	var m marker
	if data, err := os.ReadFile(filepath.Join(path, markerFile)); err == nil {
		_ = json.Unmarshal(data, &m) // best effort: a later format may add fields, but keeps the node id
	}
	return m.Node, isLocked(path)
}

// OpenDataDir locks the data directory of node id, and initializes it if it is empty. If id is empty, the directory's own id is used, or
// fallback for a new directory. A directory with any other content is refused and left unchanged.
func OpenDataDir(path, id, fallback string) (*DataDir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("create the data directory: %w", err)
	}
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	d := &DataDir{Path: path, lock: lock}
	if err := d.readMarker(id, fallback); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// Close lets other processes use the directory.
func (d *DataDir) Close() error {
	if d.lock == nil {
		return nil
	}
	return d.lock.Close()
}

func (d *DataDir) readMarker(id, fallback string) error {
	data, err := os.ReadFile(d.File(markerFile))
	switch {
	case errors.Is(err, fs.ErrNotExist) && hasLog(d.Path): // the marker cannot be rebuilt: it may have said that the log is outdated
		return fmt.Errorf("%s is missing: %s", d.File(markerFile), RepairAdvice)
	case errors.Is(err, fs.ErrNotExist):
		id = cmp.Or(id, fallback)
		return d.claim(id)
	case err != nil:
		return fmt.Errorf("read the data directory's marker: %w", err)
	}
	var m marker
	err = json.Unmarshal(data, &m) // decodes Format even if other fields have unexpected types
	known := m.lowestFormat()
	if m.Format > historyFormat {
		known = historyFormat
	}
	if m.Format <= 0 || (m.Format == known && (err != nil || m.Node == "")) {
		return fmt.Errorf(
			"%s is corrupt or was not written by sallyport: use another data directory, or restore this one from a backup", d.File(markerFile),
		)
	}
	if err := format.Check("data directory "+d.Path, m.Format, known); err != nil {
		return err
	}
	_, logErr := os.Stat(LogPath(d.Path))
	neverJoined := m.Cluster == "" && errors.Is(logErr, fs.ErrNotExist)
	if id == "" && neverJoined && nodeid.Name(fallback) != fallback && nodeid.Name(fallback) != nodeid.Name(m.Node) {
		id = fallback // the node never joined and is retrying under another name
	}
	if id != "" && id != m.Node {
		// Let a node that never joined a cluster change its id, because the old id may be the reason why its join failed.
		if _, err := os.Stat(LogPath(d.Path)); m.Cluster == "" && !m.Begun && errors.Is(err, fs.ErrNotExist) {
			d.Node = id
			return d.writeMarker()
		}
		return fmt.Errorf("data directory %s belongs to node %q, not to %q: give the right --id or another --data-dir", d.Path, m.Node, id)
	}
	d.Node = m.Node
	d.Cluster = m.Cluster
	d.begun = m.Begun
	d.rollback.Store(m.Rollback)
	d.oldCopy.Store(m.OldCopy)
	d.history.Store(&m.History)
	return nil
}

// claim initializes an empty directory. It tolerates lost+found and the temporary file of an interrupted claim.
func (d *DataDir) claim(id string) error {
	entries, err := os.ReadDir(d.Path)
	if err != nil {
		return fmt.Errorf("read the data directory: %w", err)
	}
	for _, e := range entries {
		if name := e.Name(); name != "lost+found" && name != markerFile+durable.Suffix {
			return fmt.Errorf("data directory %s contains %q and was not created by sallyport: give an empty or new directory", d.Path, name)
		}
	}
	d.Node = id
	return d.writeMarker()
}

// Joined records that the node belongs to a cluster. From then on the node cannot bootstrap another.
func (d *DataDir) Joined(clusterID string) error {
	d.marking.Lock()
	defer d.marking.Unlock()
	if d.Cluster == clusterID {
		return nil
	}
	if d.Cluster != "" {
		return fmt.Errorf(
			"data directory %s belongs to cluster %q, but its Raft log to %q: %s", d.Path, d.Cluster,
			clusterID, RepairAdvice,
		)
	}
	d.Cluster = clusterID
	return d.writeMarker()
}

// HasBegun reports whether the node has ever applied a Raft log entry, in this run or an earlier one.
func (d *DataDir) HasBegun() bool { return d.begun }

// RecordFirstEntry records that the node has applied a Raft log entry. From then on a missing log is reported as data loss instead of being
// created.
func (d *DataDir) RecordFirstEntry() error {
	d.marking.Lock()
	defer d.marking.Unlock()
	if d.begun {
		return nil
	}
	d.begun = true
	return d.writeMarker()
}

func (d *DataDir) writeMarker() error {
	m := marker{Node: d.Node, Cluster: d.Cluster, Begun: d.begun, Rollback: d.Rollback(), OldCopy: d.IsOldCopy(), History: d.HistoryMark()}
	m.Format = m.lowestFormat()
	data, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode the data directory's marker: %w", err)
	}
	return d.WriteFile(markerFile, append(data, '\n'))
}

// ResetKey reads or creates a key for QUIC stateless resets (RFC 9000 section 10.3). With a stable key, peers notice a restart of this node
// immediately.
func (d *DataDir) ResetKey(name string) (*[32]byte, error) {
	var key [32]byte
	data, err := os.ReadFile(d.File(name))
	if err == nil && len(data) == len(key) {
		copy(key[:], data)
		return &key, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", d.File(name), err)
	}
	rand.Read(key[:])
	return &key, d.WriteFile(name, key[:])
}

// File returns the path of a file in the directory.
func (d *DataDir) File(name string) string { return filepath.Join(d.Path, name) }

// WriteFile replaces a file atomically and durably. Only the owner can read it.
func (d *DataDir) WriteFile(name string, data []byte) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	path := d.File(name)
	// Skip an unchanged file: rewriting it needs disk space, and the disk may be full.
	if there, err := os.ReadFile(path); err == nil && bytes.Equal(there, data) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("create the directory of %s: %w", path, err)
	}
	if err := durable.WriteFile(path, data); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}
