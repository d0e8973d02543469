package keyrings

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// interval is how often the Keeper checks whether a rotation can continue. It must poll, because it gets no notification when another node
	// receives a new key or finishes using an old one.
	interval = time.Second
	// sessionLife is how long an old key of the session keyring is kept, because clients may still send back values encrypted with it, such as
	// session ids.
	sessionLife = 24 * time.Hour
)

// Keeper is the leader task that distributes and rotates keyrings. It derives all work from the replicated records, so the next leader
// continues where this one stopped. All exported fields are required.
type Keeper struct {
	Held  *Held
	Store Store
	// Applied reports whether every live node has received the version of a record that the argument describes.
	Applied func(raftfsm.Meta) bool
	// MayRetire reports whether an old key can be dropped. It must return false while a node may still commit values encrypted with that key.
	MayRetire func(keyring string, key uint32) bool
	Now       func() time.Time
	Log       *slog.Logger

	mu       sync.Mutex
	findings map[string]finding // by keyring, the result of the last scan of its values
}

// finding explains why a keyring's old keys have not been retired.
type finding struct {
	damaged int
	blocked string
}

// Status returns the result of the function Status, and adds what only the leader knows: how many values could not be decrypted, and why
// old keys cannot be dropped yet.
func (k *Keeper) Status() []KeyringStatus {
	list := Status(k.Store.Read())
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := range list {
		f := k.findings[list[i].Name]
		list[i].Damaged, list[i].Blocked = f.damaged, f.blocked
	}
	return list
}

func (k *Keeper) setFinding(keyring string, f finding) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.findings == nil {
		k.findings = map[string]finding{}
	}
	k.findings[keyring] = f
}

// clearFindings discards the results of the last scans. It is called when leadership ends, since they would no longer be updated.
func (k *Keeper) clearFindings() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.findings = nil
}

// Run maintains the keyrings for one term of leadership, until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	t := &term{Keeper: k, settling: map[string]settling{}, logged: map[string]struct{}{}}
	defer k.clearFindings()
	for ctx.Err() == nil {
		view := k.Store.Read()
		again, err := t.pass(ctx)
		health.ReportJob(ctx, err)
		if !again || err != nil {
			waitForChange(ctx, view.WatchKeyrings(), view.WatchNodes(), view.WatchCluster())
		}
	}
}

// waitForChange blocks until a watch fires, the polling interval passes, or ctx ends.
func waitForChange(ctx context.Context, watches ...raftfsm.Watch) {
	ctx, cancel := context.WithTimeout(ctx, retry.UntilBeat(interval))
	defer cancel()
	raftfsm.WaitAny(ctx, watches...)
}

// term holds a Keeper's caches for one term of leadership. Losing them only costs time.
type term struct {
	*Keeper
	settling                   map[string]settling
	credentialScan, secretScan scanRecord
	logged                     map[string]struct{} // the damaged values that were already logged
}

// pass performs the next step of distribution or rotation for every keyring. again is true if pass should be called again without waiting.
func (t *term) pass(ctx context.Context) (again bool, err error) {
	view := t.Store.Read()
	var failed []error
	for record := range view.Keyrings() {
		failed = append(failed, t.advance(ctx, view, record))
	}
	again, err = t.reseal(ctx)
	return again, errors.Join(append(failed, err)...)
}

// advance makes at most one change to a keyring. It adds a key if a node that knew the keys has lost its right to them, gives the keyring
// to members that lack it, or makes the newest key the primary once every live node has it.
func (t *term) advance(ctx context.Context, view raftfsm.View, record *raftfsm.Keyring) error {
	if step(record, false) == StepAddKey || hasUnauthorizedHolder(view, record) {
		return t.addKey(ctx, view, record, "a node that held it was removed or is no longer allowed to hold it")
	}
	given, failed := t.distribute(ctx, view, record)
	if newest := newestKey(record); !given && newest.ID != record.Primary && t.Applied(record.Meta) {
		return errors.Join(failed, t.promote(ctx, view, record, newest.ID))
	}
	return failed
}

// hasUnauthorizedHolder reports whether a keyring's record contains a copy for a node that is no longer allowed to have it.
func hasUnauthorizedHolder(view raftfsm.View, record *raftfsm.Keyring) bool {
	for id := range record.Wrapped {
		if n, ok := view.Node(id); !ok || !entitled(n, record.Name) {
			return true
		}
	}
	return false
}

func (k *Keeper) addKey(ctx context.Context, view raftfsm.View, record *raftfsm.Keyring, why string) error {
	keyring, err := k.completeKeyring(record)
	if err != nil {
		return err
	}
	if keyring, err = keyring.WithNewKey(); err != nil {
		return err
	}
	if err := k.replace(ctx, view, record, keyring); err != nil {
		return err
	}
	ids := keyring.KeyIDs()
	k.Log.Info("a key was added to a keyring", "keyring", record.Name, "key", ids[len(ids)-1], "reason", why)
	return nil
}

func (k *Keeper) promote(ctx context.Context, view raftfsm.View, record *raftfsm.Keyring, key uint32) error {
	keyring, err := k.completeKeyring(record)
	if err != nil {
		return err
	}
	if keyring, err = keyring.WithPrimary(key); err != nil {
		return err
	}
	if err := k.replace(ctx, view, record, keyring); err != nil {
		return err
	}
	k.Log.Info("a keyring has a new primary key", "keyring", record.Name, "key", key)
	return nil
}

func (k *Keeper) retire(ctx context.Context, view raftfsm.View, record *raftfsm.Keyring, keys []uint32) error {
	keyring, err := k.completeKeyring(record)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if keyring, err = keyring.Without(key); err != nil {
			return err
		}
	}
	if err := k.replace(ctx, view, record, keyring); err != nil {
		return err
	}
	k.Log.Info("old keys of a keyring were retired", "keyring", record.Name, "keys", keys)
	return nil
}

// distribute commits an encrypted copy of a keyring for each member that should have one and does not. given is true if it added any.
func (k *Keeper) distribute(ctx context.Context, view raftfsm.View, record *raftfsm.Keyring) (given bool, err error) {
	lacks := func(n *raftfsm.Node) bool { return record.Wrapped[n.ID] == nil }
	if !slices.ContainsFunc(members(view, record.Name), lacks) {
		return false, nil
	}
	keyring, err := k.completeKeyring(record)
	if err != nil {
		return false, err
	}
	wrapped, nodes, failed := wrapAll(view, keyring, record.Wrapped)
	if len(nodes) == 0 {
		return false, failed
	}
	if err := k.put(ctx, record, keyring, wrapped); err != nil {
		return false, errors.Join(err, failed)
	}
	k.Log.Info("a keyring was given to nodes", "keyring", record.Name, "nodes", nodes)
	return true, failed
}

// replace commits a keyring whose keys have changed. It discards all old copies, and encrypts a new one for each node that may have the
// keyring.
func (k *Keeper) replace(ctx context.Context, view raftfsm.View, record *raftfsm.Keyring, keyring *crypto.Keyring) error {
	wrapped, _, failed := wrapAll(view, keyring, nil)
	if len(wrapped) == 0 {
		return errors.Join(fmt.Errorf("change keyring %q: it could not be wrapped for any member", record.Name), failed)
	}
	return errors.Join(k.put(ctx, record, keyring, wrapped), failed)
}

// wrapAll returns an encrypted copy of a keyring for each member that may have it, by node id. It reuses the copies in kept, and lists in
// given the nodes that got a new one. A failure for one node does not stop the others.
func wrapAll(view raftfsm.View, keyring *crypto.Keyring, kept map[string][]byte) (wrapped map[string][]byte, given []string, failed error) {
	wrapped = map[string][]byte{}
	var errs []error
	for _, n := range members(view, keyring.Name()) {
		if own := kept[n.ID]; own != nil {
			wrapped[n.ID] = own
			continue
		}
		own, err := keyring.WrapTo(n.WrapKey, n.ID)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		wrapped[n.ID], given = own, append(given, n.ID)
	}
	return wrapped, given, errors.Join(errs...)
}

// put commits a keyring, provided that its record has not changed since it was read.
func (k *Keeper) put(ctx context.Context, record *raftfsm.Keyring, keyring *crypto.Keyring, wrapped map[string][]byte) error {
	now := k.Now().UnixMilli()
	next := raftfsm.Keyring{Name: record.Name, Wrapped: wrapped}
	next.Primary, next.Keys = keysOf(keyring, record.Keys)
	if next.Primary != record.Primary {
		// Restart the key's CreateTime when it becomes the primary, because the wait before older keys are dropped counts from this moment.
		i := slices.IndexFunc(next.Keys, func(key raftfsm.KeyringKey) bool { return key.ID == next.Primary })
		next.Keys[i].CreateTime = now
	}
	expect := record.ModifyIndex
	if _, err := k.Store.Apply(ctx, &raftfsm.PutKeyring{Time: now, Keyring: next, Expect: &expect}); err != nil {
		return fmt.Errorf("change keyring %q: %w", record.Name, err)
	}
	return nil
}

// completeKeyring returns this node's decrypted copy of a keyring. It fails unless the copy has all the keys that record lists.
func (k *Keeper) completeKeyring(record *raftfsm.Keyring) (*crypto.Keyring, error) {
	keyring, err := k.Held.Keyring(record.Name)
	if err != nil {
		return nil, fmt.Errorf("%w; transfer leadership to a voter that holds the keyring", err)
	}
	if keyring.KeyID() != record.Primary || len(keyring.KeyIDs()) != len(record.Keys) {
		return nil, fmt.Errorf("keyring %q does not match its record on node %s: %w", record.Name, k.Held.node, raftfsm.ErrConflict)
	}
	return keyring, nil
}
