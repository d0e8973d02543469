package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/backups"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// stateCopy is a node's state and keys in this process, where records can be added much faster than through Raft.
type stateCopy struct {
	state   *raftfsm.State
	archive *backup.Archive
	kek     *crypto.KEK
	keys    backup.Keys
	region  string
}

// copyState reads the state of a one-node cluster from a backup.
func copyState(ctx context.Context, g *peer.Gateway) (c stateCopy, err error) {
	var saved bytes.Buffer
	if _, err := g.Admin.SaveBackup(ctx, &saved, backups.Verify); err != nil {
		return c, err
	}
	c.kek, err = crypto.OpenKEK(ctx, filepath.Join(g.Data(), "node.key"))
	if err != nil {
		return c, err
	}
	c.archive, err = backup.Verify(bytes.NewReader(saved.Bytes()))
	if err != nil {
		return c, err
	}
	c.keys, err = c.archive.Unwrap(c.kek)
	if err != nil {
		return c, err
	}
	for name := range c.keys {
		if region, ok := strings.CutPrefix(name, raftfsm.KeyringData("")); ok {
			c.region = region
		}
	}
	c.state, err = c.archive.Load(&saved)
	return c, err
}

func (c stateCopy) seal(keyring string, secret crypto.Secret, binding crypto.Binding) ([]byte, error) {
	ring, ok := c.keys[keyring]
	if !ok {
		return nil, fmt.Errorf("the node has no keyring %s", keyring)
	}
	return ring.Seal(secret, binding)
}

// installSnapshot replaces the log of a new, stopped one-node cluster with a snapshot of state. Restoring a backup would not do,
// because that drops all refresh tokens and sign-ins.
func installSnapshot(dataDir string, state *raftfsm.State) (err error) {
	dir, err := storage.OpenDataDir(dataDir, "", "")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	log, snapshots, err := dir.OpenRaft(nil, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	lastIndex, err := log.LastIndex()
	if err != nil {
		return err
	}
	var members, last raft.Log // the first entry of a log names the members
	if err := errors.Join(log.GetLog(1, &members), log.GetLog(lastIndex, &last)); err != nil {
		return fmt.Errorf("read the Raft log: %w", err)
	}
	state.Advance(lastIndex)
	_, encoder := raft.NewInmemTransport("") // it only encodes the members' addresses
	sink, err := snapshots.Create(raft.SnapshotVersionMax, state.Applied(), last.Term, raft.DecodeConfiguration(members.Data), 1, encoder)
	if err != nil {
		return err
	}
	if err := state.Snapshot().Write(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return errors.Join(sink.Close(), log.DeleteRange(1, lastIndex))
}
