package cluster

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	pathBackupKey  = "/backup/key"
	pathBackupDone = "/backup/done"
)

// keepKeyPublished maintains this node's raftfsm.BackupKey. It polls, because a move of the key to another service is not announced.
func (bs *backupSaver) keepKeyPublished(ctx context.Context) {
	health.ReportJob(ctx, nil)
	_ = bs.fresh.Wait(ctx) // the state of a node that has just started may lack a record that the cluster has
	for ctx.Err() == nil {
		view := bs.Read()
		health.ReportJob(ctx, bs.publishKey(ctx, view))
		waiting, cancel := context.WithTimeout(ctx, time.Second)
		_ = view.WatchLevel().Wait(waiting) // the timeout is the interval
		cancel()
	}
}

func (bs *backupSaver) publishKey(ctx context.Context, view raftfsm.View) error {
	if m, ok := view.Node(bs.id); !ok || !m.OpensBackups() || !view.Has(raftfsm.FeatureBackupsForAllVoters) {
		return nil
	}
	control := bs.keys.Named(raftfsm.KeyringControl)
	key := raftfsm.BackupKey{Node: bs.id, KEK: bs.kek.ID()}
	key.Service, key.WrappedKEK = bs.wrappedKEK()
	if old, ok := view.BackupKey(bs.id); ok && old.KEK == key.KEK && old.WrappedKEK == key.WrappedKEK {
		if _, err := control.Open(old.Proof, old.ProofBinding()); err == nil {
			return nil
		}
	}
	c, _ := view.Cluster()
	recipient, err := bs.kek.BackupRecipient(c.ID)
	if err != nil {
		return err
	}
	key.PublicKey = recipient.PublicKey
	key.Proof, err = control.Seal(recipient.Proof, key.ProofBinding())
	if err != nil {
		return err
	}
	return submitBackupRecord(ctx, bs, pathBackupKey, key, bs.handleKey)
}

func (bs *backupSaver) handleKey(ctx context.Context, who Peer, key raftfsm.BackupKey) (index uint64, err error) {
	key.Node = who.ID
	res, err := bs.writer.Apply(ctx, &raftfsm.PutBackupKey{Key: key})
	return res.Index, err
}

// RecordBackup commits that a backup has been completed just now. Without raftfsm.FeatureBackupRecords it does nothing.
func (bs *backupSaver) RecordBackup(ctx context.Context) error {
	if !bs.Read().Has(raftfsm.FeatureBackupRecords) {
		return nil
	}
	return submitBackupRecord(ctx, bs, pathBackupDone, struct{}{}, bs.handleDone)
}

func (bs *backupSaver) handleDone(ctx context.Context, _ Peer, _ struct{}) (index uint64, err error) {
	res, err := bs.writer.Apply(ctx, &raftfsm.RecordBackup{Time: time.Now().UnixMilli()})
	return res.Index, err
}

// submitBackupRecord has the leader, which may be this node, run the handler of path, and waits until this node has applied the write.
func submitBackupRecord[In any](
	ctx context.Context, bs *backupSaver, path string, in In, handle func(context.Context, Peer, In) (uint64, error),
) error {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	if bs.leadership.Leads() {
		_, err := handle(ctx, bs.asPeer(), in)
		return err
	}
	leader, err := bs.leadership.otherLeader()
	if err != nil {
		return err
	}
	index, err := askLeader[uint64](ctx, bs.forwarder, leader, path, in)
	if err != nil {
		return err
	}
	return bs.state.WaitApplied(ctx, index)
}
