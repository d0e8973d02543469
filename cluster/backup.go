package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/restore"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// backups restores archives of the replicated state.
type backups struct {
	*replica
	leadership *leadership
	writer     *writer
	kek        *crypto.KEK
}

// Restore replaces the cluster's state with an archive's. This node must be the leader. The cluster's own records and all its revocations
// are kept (see raftfsm.Merge). Writes in flight are lost and fail with ErrUnknownOutcome. If Restore itself returns ErrUnknownOutcome, the
// restored state may be in effect.
func (bk *backups) Restore(ctx context.Context, from io.Reader, o RestoreOptions) (Restored, error) {
	if !bk.leadership.Leads() {
		return Restored{}, ErrNotLeader
	}
	if err := bk.Read().RequireLevel(raftfsm.OldestLevel); err != nil { // an older node may be unable to read the snapshot
		return Restored{}, err
	}
	archive, keys, state, err := bk.loadArchive(from, o.Keyrings)
	if err != nil {
		return Restored{}, err
	}
	if o.DryRun {
		return restore.DryRun(bk.state, bk.Read(), archive, state, restore.NewResealer(keys, bk.keys), o)
	}
	before := bk.Read()
	lost, err := bk.install(ctx, archive, state, keys, o.KeepTokens)
	if err != nil {
		return Restored{}, err
	}
	if o.Inspect != nil {
		o.Inspect(before, state.Read(), bk.Read())
	}
	out := restore.Compare(archive, state.Read(), bk.Read())
	out.Lost = lost
	bk.log.Info(
		"a backup was restored", "of cluster", archive.Meta.Cluster, "index", out.Index, "incarnation", out.Incarnation, "keeps tokens",
		o.KeepTokens,
	)
	return out, nil
}

// loadArchive verifies and authenticates a whole archive, then loads its state.
func (bk *backups) loadArchive(from io.Reader, sent map[string][]byte) (*backup.Archive, backup.Keys, *raftfsm.State, error) {
	file, done, err := bk.spool(from)
	if err != nil {
		return nil, nil, nil, err
	}
	defer done()
	archive, err := backup.Verify(file)
	if err != nil {
		return nil, nil, nil, err
	}
	keys, err := bk.archiveKeys(archive, sent)
	if err != nil {
		return nil, nil, nil, err
	}
	if err := archive.Authenticate(keys); err != nil {
		return nil, nil, nil, err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return nil, nil, nil, fmt.Errorf("read the archive again: %w", err)
	}
	state, err := archive.Load(file)
	return archive, keys, state, err
}

// spool copies an archive to a temporary file so that it can be read twice: first to verify all of it, then to load it.
func (bk *backups) spool(from io.Reader) (file *os.File, done func(), err error) {
	if bk.disk.Low() {
		return nil, nil, ErrDiskFull
	}
	file, err = os.CreateTemp(bk.dataDir.Path, "restore-*"+durable.Suffix)
	if err != nil {
		return nil, nil, fmt.Errorf("create a temporary file for the archive: %w", err)
	}
	// Unlink the open file where the system allows it, so that a crash leaves nothing behind.
	unnamed := os.Remove(file.Name()) == nil
	done = func() {
		_ = file.Close()
		if !unnamed {
			_ = os.Remove(file.Name())
		}
	}
	size, err := io.Copy(&spaceCheckingWriter{file, bk.disk}, io.LimitReader(from, backup.MaxBytes+1))
	if err == nil && size > backup.MaxBytes {
		err = fmt.Errorf("%w: the archive is larger than %d bytes", backup.ErrNoBackup, int64(backup.MaxBytes))
	}
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		done()
		return nil, nil, fmt.Errorf("receive the archive: %w", err)
	}
	return file, done, nil
}

// spaceCheckingWriter fails instead of using the last free space on the disk.
type spaceCheckingWriter struct {
	to   io.Writer
	disk *storage.Disk
}

// Write implements io.Writer.
func (r *spaceCheckingWriter) Write(p []byte) (int, error) {
	if err := r.disk.CheckRoomToSpare(uint64(len(p))); err != nil {
		return 0, err
	}
	return r.to.Write(p)
}

// archiveKeys returns the keyrings that decrypt an archive's secrets. It tries three sources in order: keyrings sent with the request, this
// cluster's current keyrings, and the archive's own copies, decrypted with this node's key-encryption key.
func (bk *backups) archiveKeys(a *backup.Archive, sent map[string][]byte) (backup.Keys, error) {
	keys := backup.Keys{}
	if len(sent) > 0 {
		for name, wrapped := range sent {
			k, err := bk.identity.Wrap.Unwrap(name, bk.id, wrapped)
			if err != nil {
				return nil, fmt.Errorf("open the keyrings that came with the archive: %w", err)
			}
			keys[name] = k
		}
		return keys, nil
	}
	view := bk.Read()
	if c, ok := view.Cluster(); ok && c.ID == a.Meta.Cluster {
		for record := range view.Keyrings() {
			if k, err := bk.keys.Keyring(record.Name); err == nil {
				keys[record.Name] = k
			}
		}
		if a.Missing(keys) == "" {
			return keys, nil
		}
	}
	keys, err := a.Unwrap(bk.kek)
	if errors.Is(err, crypto.ErrWrongKEK) {
		return nil, fmt.Errorf("the archive is %w than the leader's: pass the key %s as --key", crypto.ErrWrongKEK, a.Meta.DescribeKeys())
	}
	return keys, err
}

// install merges the archive's state with the current state and installs the result. lost describes the secrets that could not be
// decrypted.
func (bk *backups) install(
	ctx context.Context, a *backup.Archive, state *raftfsm.State, keys backup.Keys, keepTokens bool,
) (lost []string, err error) {
	again := restore.NewResealer(keys, bk.keys)
	opts := raftfsm.MergeOptions{KeepTokens: keepTokens, Time: time.Now().UnixMilli(), Reseal: again.Reseal}
	err = installMerged(ctx, bk.writer, a.Meta.Index, func() (*raftfsm.Snapshot, error) { return raftfsm.Merge(bk.state, state, opts) })
	return again.Lost, err
}

// RestoreTarget identifies the node to which a restore must be sent.
type RestoreTarget struct {
	Leader string // the leader's node id
	Here   bool   // this node is the leader
	URL    string // the leader's URL
	// WrapKey is the leader's public encryption key (HPKE). The sender encrypts the archive's keyrings with it.
	WrapKey []byte
}

// RestoreTarget returns the current leader.
func (bk *backups) RestoreTarget() (RestoreTarget, error) {
	id := bk.leadership.Leader()
	m, ok := bk.Read().Node(id)
	if id == "" || !ok {
		return RestoreTarget{}, ErrNoLeader
	}
	return RestoreTarget{Leader: id, Here: id == bk.id, URL: m.URL, WrapKey: slices.Clone(m.WrapKey)}, nil
}
