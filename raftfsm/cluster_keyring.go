package raftfsm

import (
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Keyring is a set of sealing keys, encrypted separately for each node that may hold it.
type Keyring struct {
	Meta    `cbor:"1,keyasint"`
	Name    string       `cbor:"2,keyasint"`
	Primary uint32       `cbor:"3,keyasint"` // id of the key that seals new values
	Keys    []KeyringKey `cbor:"4,keyasint"`
	// Wrapped maps each node id to a copy of the keyring that is encrypted for that node with HPKE.
	Wrapped map[string][]byte `cbor:"5,keyasint"`
	// ExposedIndex is the log index at which a node last lost its right to the keyring. Keys created before it must be rotated.
	// RemoveNode.Retires makes an exception for the session keyring.
	ExposedIndex uint64 `cbor:"6,keyasint,omitempty"`
	// KeysIndex is the log index at which Keys or Primary last changed.
	KeysIndex uint64 `cbor:"7,keyasint,omitempty"`
}

// KeyringKey describes one key of a keyring. CreateIndex and CreateTime come from the command that adds the key, and values set by the
// writer are ignored. A later command may move CreateTime forward.
type KeyringKey struct {
	ID          uint32 `cbor:"1,keyasint"`
	CreateIndex uint64 `cbor:"2,keyasint,omitempty"`
	CreateTime  int64  `cbor:"3,keyasint,omitempty"`
}

// Keyring names. Voters hold all keyrings.
const (
	KeyringControl = "control" // seals client secrets and the CA key; held only by voters
	KeyringSession = "session" // seals session ids and other values that callers receive; held by every node
	keyringData    = "data/"
)

// KeyringData returns the name of the keyring that seals a region's access tokens and static values.
func KeyringData(region string) string { return keyringData + region }

// MayHold reports whether a node with this role and region is entitled to a keyring.
func MayHold(keyring string, role NodeRole, region string) bool {
	return role == RoleVoter || keyring == KeyringSession || keyring == KeyringData(region)
}

// PutKeyring creates or replaces a keyring. It keeps ExposedIndex, and raises it if a previous holder is missing from Wrapped. It fails
// with ErrConflict if it would drop a key that still seals a value.
type PutKeyring struct {
	Time    int64   `cbor:"1,keyasint"`
	Keyring Keyring `cbor:"2,keyasint"`
	Expect  Expect  `cbor:"3,keyasint,omitempty"`
}

func putNewKeyrings(tx *txn, now int64, list []Keyring) error {
	for i := range list {
		if _, ok := store.Get(tx.db, tableKeyrings, list[i].Name); ok {
			return ErrConflict
		}
		if err := putKeyring(tx, now, &list[i], nil); err != nil {
			return err
		}
	}
	return nil
}

// withdrawKeyrings takes from a node the keyrings that it may no longer hold, and marks them as exposed. The session keyring of a retired
// node is not marked.
func withdrawKeyrings(tx *txn, now int64, n *Node) {
	for k := range store.All(tx.db, tableKeyrings) {
		if _, has := k.Wrapped[n.ID]; !has || (!n.Removed() && MayHold(k.Name, n.Role, n.Region)) {
			continue
		}
		next := *k
		next.Wrapped = maps.Clone(k.Wrapped)
		delete(next.Wrapped, n.ID)
		if k.Name != KeyringSession || !n.IsRetired {
			next.ExposedIndex = tx.index
		}
		next.ModifyIndex = tx.index
		next.ModifyTime = now
		put(tx, tableKeyrings, &next)
	}
}

func exposeSessionKeyring(tx *txn, now int64) {
	k, ok := store.Get(tx.db, tableKeyrings, KeyringSession)
	if !ok {
		return
	}
	next := *k
	next.ExposedIndex = tx.index
	next.ModifyIndex = tx.index
	next.ModifyTime = now
	put(tx, tableKeyrings, &next)
}

// IsPrimaryExposed reports whether new values are still sealed with a key that must be rotated.
func (k *Keyring) IsPrimaryExposed() bool {
	return slices.ContainsFunc(k.Keys, func(key KeyringKey) bool { return key.ID == k.Primary && key.CreateIndex < k.ExposedIndex })
}

func (c *PutKeyring) apply(tx *txn) (any, error) {
	return nil, putKeyring(tx, c.Time, &c.Keyring, c.Expect)
}

func putKeyring(tx *txn, now int64, k *Keyring, expect Expect) error {
	if err := checkKeyring(tx, k); err != nil {
		return err
	}
	old, ok := store.Get(tx.db, tableKeyrings, k.Name)
	if !ok {
		old = &Keyring{}
	}
	var before *Meta
	if ok {
		before = &old.Meta
	}
	if err := stamp(tx, now, &k.Meta, before, expect); err != nil {
		return err
	}
	if dropped := keysNotIn(old.Keys, k.Keys); anyKeyInUse(tx, k.Name, dropped) {
		return fmt.Errorf("%w: cannot remove keys from keyring %s while values are still sealed with them", ErrConflict, k.Name)
	}
	k.ExposedIndex, k.KeysIndex = old.ExposedIndex, old.KeysIndex
	for node := range old.Wrapped {
		if _, holds := k.Wrapped[node]; !holds {
			k.ExposedIndex = tx.index
		}
	}
	if k.Primary != old.Primary || len(keysNotIn(old.Keys, k.Keys)) > 0 || len(keysNotIn(k.Keys, old.Keys)) > 0 {
		k.KeysIndex = tx.index
	}
	for i := range k.Keys {
		setKeyCreation(&k.Keys[i], old.Keys, tx.index, now)
	}
	put(tx, tableKeyrings, k)
	return nil
}

const (
	// maxKeyringBytes limits the total size of a keyring's wrapped copies, about 1.3 kB per node. Below level 8 it was maxSealedBytes.
	maxKeyringBytes = 3 << 20
	// maxAdmittedBytes is the keyring size above which no more nodes are admitted. It leaves space for the keys that rotations add.
	maxAdmittedBytes = 2 << 20
)

func checkKeyring(tx *txn, k *Keyring) error {
	if !isValidName(k.Name) || !hasKey(k.Keys, k.Primary) || totalBytes(k.Wrapped) > maxKeyringBytes {
		return ErrInvalid
	}
	for i := range k.Keys {
		if hasKey(k.Keys[:i], k.Keys[i].ID) {
			return ErrInvalid
		}
	}
	var failed error
	for id, wrapped := range k.Wrapped {
		// Map order is random, but all replicas must return the same error, so ErrInvalid always wins over ErrConflict.
		if len(wrapped) == 0 {
			return ErrInvalid
		}
		if n, ok := store.Get(tx.db, tableNodes, id); !ok || n.Removed() || !MayHold(k.Name, n.Role, n.Region) {
			failed = ErrConflict
		}
	}
	return failed
}

// keysNotIn returns the keys of from that are not in the second list.
func keysNotIn(from, in []KeyringKey) []KeyringKey {
	return slices.DeleteFunc(slices.Clone(from), func(k KeyringKey) bool { return hasKey(in, k.ID) })
}

// setKeyCreation sets a key's CreateIndex and CreateTime. Writers cannot choose CreateIndex, because it decides whether the key is exposed.
func setKeyCreation(k *KeyringKey, old []KeyringKey, index uint64, now int64) {
	i := slices.IndexFunc(old, func(o KeyringKey) bool { return o.ID == k.ID })
	if i < 0 {
		k.CreateIndex, k.CreateTime = index, now
		return
	}
	k.CreateIndex, k.CreateTime = old[i].CreateIndex, max(old[i].CreateTime, k.CreateTime)
}

func totalBytes(values map[string][]byte) (total int) {
	for key, value := range values {
		total += len(key) + len(value)
	}
	return total
}

// Keyring finds a keyring by name.
func (v View) Keyring(name string) (*Keyring, bool) {
	return store.Get(v.db, tableKeyrings, name)
}

// Keyrings lists the keyrings by name.
func (v View) Keyrings() iter.Seq[*Keyring] { return store.All(v.db, tableKeyrings) }

// WatchKeyrings fires when any keyring changes.
func (v View) WatchKeyrings() Watch { return watchTable(v, tableKeyrings) }
