package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// keyRotator rotates the keyrings and the gossip key.
type keyRotator struct {
	*replica
	writer   *writer
	liveness *liveness

	keyKeeper *keyrings.Keeper
}

func gossipBinding(clusterID string, generation uint64) crypto.Binding {
	return crypto.Binding{Kind: "gossip", ID: clusterID, Generation: generation}
}

// newGossipKey generates a key that encrypts gossip traffic. For storage it is encrypted with the session keyring, which every node has.
func newGossipKey(session *crypto.Keyring, clusterID string, generation uint64) (raftfsm.GossipKey, error) {
	key := make([]byte, gossipKeyBytes)
	rand.Read(key)
	sealed, err := session.Seal(crypto.NewSecret(key), gossipBinding(clusterID, generation))
	if err != nil {
		return raftfsm.GossipKey{}, fmt.Errorf("seal the gossip key: %w", err)
	}
	return raftfsm.GossipKey{Generation: generation, Sealed: sealed}, nil
}

func (kr *keyRotator) newKeeper() *keyrings.Keeper {
	waiting := undeliveredTokens{isAlive: kr.liveness.isAlive, lastMatch: map[string]string{}}
	// An old key must stay in its keyring in two cases. It may still encrypt the private key of the next CA during a CA rotation. Or an
	// unreachable node may have used it to encrypt OAuth tokens that the node has not committed yet.
	mayRetire := func(keyring string, key uint32) bool {
		view := kr.Read()
		if c, ok := view.Cluster(); ok && keyring == raftfsm.KeyringControl && len(c.NextCAKey) > 0 {
			if under, err := crypto.SealedKeyID(c.NextCAKey); err != nil || under == key {
				return false
			}
		}
		return keyring == raftfsm.KeyringSession || !waiting.existUnder(view, keyring)
	}
	return &keyrings.Keeper{
		Held: kr.keys, Store: kr.writer, Applied: kr.liveness.appliedByLive, MayRetire: mayRetire, Now: time.Now,
		Log: kr.log,
	}
}

// RotateKeys starts a rotation of the named keyrings, or of all keys if no name is given. A leader task completes it. If a keyring is
// already being rotated, the others are still started and the error wraps keyrings.ErrRotationInProgress. If a name is unknown, nothing is
// started and the error wraps raftfsm.ErrNotFound.
func (kr *keyRotator) RotateKeys(ctx context.Context, names ...string) error {
	chosen, err := kr.keyKeeper.Named(names...)
	if err != nil {
		return err
	}
	var failed []error
	for _, name := range chosen {
		if part := WithPart(ctx, name); !isRetry(part, kr.Read(), (*raftfsm.PutKeyring)(nil)) {
			failed = append(failed, kr.keyKeeper.Rotate(part, name))
		}
	}
	if err := errors.Join(failed...); err != nil {
		return err
	}
	if len(names) == 0 {
		return retryConflicts(func() error { return kr.advanceGossipKey(ctx, true) })
	}
	return nil
}

// KeyringStatus returns the state of each keyring. The reason why a rotation is stalled is included only on the leader.
func (kr *keyRotator) KeyringStatus() []keyrings.KeyringStatus { return kr.keyKeeper.Status() }

// GossipKeys returns the decrypted gossip keys. The first one encrypts outgoing messages.
func (kr *keyRotator) GossipKeys() ([]crypto.Secret, error) {
	c, ok := kr.Read().Cluster()
	if !ok {
		return nil, errNotFormed
	}
	var keys []crypto.Secret
	for _, k := range c.GossipKeys {
		key, err := kr.keys.Named(raftfsm.KeyringSession).Open(k.Sealed, gossipBinding(c.ID, k.Generation))
		if err != nil {
			return nil, fmt.Errorf("open a gossip key: %w", err)
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// rotateGossipKeys is the leader task that replaces the gossip key after a node is removed. It takes three steps: distribute the new key,
// encrypt with it, and drop the old one.
func (kr *keyRotator) rotateGossipKeys(ctx context.Context) {
	for range retry.Poll(ctx, time.Second) {
		health.ReportJob(ctx, kr.advanceGossipKey(ctx, false))
	}
}

// advanceGossipKey performs the next step of a gossip key rotation, if one is due. A rotation starts when a node was removed or
// declared compromised, or if begin is true.
func (kr *keyRotator) advanceGossipKey(ctx context.Context, begin bool) error {
	view := kr.Read()
	c, ok := view.Cluster()
	if !ok || len(c.GossipKeys) == 0 {
		return nil
	}
	newest := slices.MaxFunc(c.GossipKeys, func(a, b raftfsm.GossipKey) int { return int(a.Generation) - int(b.Generation) })
	sealing, ok := view.Keyring(raftfsm.KeyringSession)
	if !ok || sealing.IsPrimaryExposed() {
		return nil // the removed node could open a gossip key that is sealed now; a rotation starts once the keyring has a new primary key
	}
	next := *c
	switch {
	case len(c.GossipKeys) == 1 && (begin || sealing.ExposedIndex > newest.AsOf || removedSince(view, newest.AsOf)):
		session, err := kr.keys.Keyring(raftfsm.KeyringSession)
		if err != nil {
			return err
		}
		key, err := newGossipKey(session, c.ID, newest.Generation+1)
		if err != nil {
			return err
		}
		key.AsOf = view.Index()
		next.GossipKeys = []raftfsm.GossipKey{newest, key}
	case len(c.GossipKeys) == 1 || !kr.liveness.appliedByLive(c.Meta):
		return nil
	case c.GossipKeys[0].Generation != newest.Generation:
		next.GossipKeys = []raftfsm.GossipKey{newest, c.GossipKeys[0]}
	default:
		next.GossipKeys = []raftfsm.GossipKey{newest}
	}
	return kr.writer.putCluster(ctx, next)
}

// removedSince reports whether any node was removed by a Raft log entry later than index.
func removedSince(view raftfsm.View, index uint64) bool {
	for m := range view.Nodes() {
		if m.RemovedIndex > index {
			return true
		}
	}
	return false
}
