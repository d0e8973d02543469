package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ErrEdge means that an edge received a request that needs all keyrings, which only voters have.
var ErrEdge = errors.New("this node is an edge, which does not have all keys: ask a voter")

// fixedView is a keyrings.Source that always returns the same view.
type fixedView struct{ view raftfsm.View }

// Read implements keyrings.Source.
func (f fixedView) Read() raftfsm.View { return f.view }

// keySettleTimeout limits how long a backup waits for the keys after a voter has joined or been removed.
const keySettleTimeout = 10 * time.Second

// backupSaver creates archives and records completed backups. It also publishes this node's public backup key, so that the archives which
// other voters create can be opened with this node's key-encryption key.
type backupSaver struct {
	*replica
	leadership  *leadership
	writer      *writer
	forwarder   *forwarder
	readIndexer *readIndexer
	kek         *crypto.KEK
	wrappedKEK  func() (service, wrapped string)
}

// Backup prepares an archive of every write committed before the call.
func (bs *backupSaver) Backup(ctx context.Context) (*backup.Writer, error) {
	index, err := bs.readIndexer.AwaitReadIndex(ctx)
	if err != nil {
		return nil, fmt.Errorf("create a backup: %w", err)
	}
	if err := bs.state.WaitApplied(ctx, index); err != nil {
		return nil, fmt.Errorf("create a backup: catch up with index %d: %w", index, err)
	}
	if m, ok := bs.Read().Node(bs.id); ok && m.Role != raftfsm.RoleVoter {
		return nil, ErrEdge
	}
	bs.awaitSettledKeys(ctx)
	view, snap := bs.viewAndSnapshot()
	_, wrapped := bs.wrappedKEK()
	return newBackupWriter(ctx, bs.identity.Wrap, backup.Content{
		Snapshot: snap, View: view, KEK: bs.kek, WrappedKEK: wrapped, Node: bs.id, Version: bs.self.Load().Version, Time: time.Now(),
	})
}

// awaitSettledKeys waits until backup.AreKeysSettled is true. After keySettleTimeout it lets the backup go ahead anyway, because a cluster
// in trouble needs its backup most. The archive then reports the problem in Meta.VotersLeftOut or Meta.Exposed.
func (bs *backupSaver) awaitSettledKeys(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, keySettleTimeout)
	defer cancel()
	for range retry.Poll(ctx, time.Second/2) {
		if backup.AreKeysSettled(bs.Read(), bs.id) {
			return
		}
	}
}

// newBackupWriter takes the keyrings from c.View, because the snapshot's secrets are encrypted with exactly those keys.
func newBackupWriter(ctx context.Context, key *crypto.WrapKey, c backup.Content) (*backup.Writer, error) {
	held := keyrings.New(fixedView{c.View}, c.Node, "", key)
	for record := range c.View.Keyrings() {
		k, err := held.Keyring(record.Name)
		if err != nil {
			return nil, fmt.Errorf("create a backup: %w", err)
		}
		c.Keyrings = append(c.Keyrings, k)
	}
	return backup.NewWriter(ctx, c)
}

// viewAndSnapshot returns a view and a snapshot of the same version of the state. It tries again if a write lands between the two reads.
func (bs *backupSaver) viewAndSnapshot() (raftfsm.View, *raftfsm.Snapshot) {
	for {
		view, snap := bs.state.Read(), bs.state.Snapshot()
		if view.Index() == snap.Index() {
			return view, snap
		}
	}
}
