package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ErrEdge means that an edge received a request that needs all keyrings, which only voters have.
var ErrEdge = errors.New("this node is an edge, which does not have all keys: ask a voter")

// fixedView is a keyrings.Source that always returns the same view.
type fixedView struct{ view raftfsm.View }

// Read implements keyrings.Source.
func (f fixedView) Read() raftfsm.View { return f.view }

// Backup prepares an archive of every write committed before the call. The archive's keyrings are encrypted with this node's key-encryption
// key.
func (bk *backups) Backup(ctx context.Context) (*backup.Writer, error) {
	index, err := bk.readIndexer.AwaitReadIndex(ctx)
	if err != nil {
		return nil, fmt.Errorf("create a backup: %w", err)
	}
	if err := bk.state.WaitApplied(ctx, index); err != nil {
		return nil, fmt.Errorf("create a backup: catch up with index %d: %w", index, err)
	}
	view, snap := bk.viewAndSnapshot()
	if m, ok := view.Node(bk.id); ok && m.Role != raftfsm.RoleVoter {
		return nil, ErrEdge
	}
	// Take the keyrings from the same view as the snapshot, because the snapshot's secrets are encrypted with exactly those keys.
	held := keyrings.New(fixedView{view}, bk.id, bk.Region(), bk.identity.Wrap)
	var rings []*crypto.Keyring
	for record := range view.Keyrings() {
		k, err := held.Keyring(record.Name)
		if err != nil {
			return nil, fmt.Errorf("create a backup: %w", err)
		}
		rings = append(rings, k)
	}
	return backup.NewWriter(ctx, backup.Content{
		Snapshot: snap, View: view, Keyrings: rings, KEK: bk.kek, Node: bk.id, Version: bk.self.Load().Version, Time: time.Now(),
		WrappedKEK: bk.wrappedKEK,
	})
}

// viewAndSnapshot returns a view and a snapshot of the same version of the state. It tries again if a write lands between the two reads.
func (bk *backups) viewAndSnapshot() (raftfsm.View, *raftfsm.Snapshot) {
	for {
		view, snap := bk.state.Read(), bk.state.Snapshot()
		if view.Index() == snap.Index() {
			return view, snap
		}
	}
}
