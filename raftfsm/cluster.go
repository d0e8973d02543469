package raftfsm

import (
	"bytes"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Cluster identifies the cluster and holds its certificate authority. There is exactly one, written at bootstrap.
type Cluster struct {
	Meta `cbor:"1,keyasint"`
	ID   string `cbor:"2,keyasint"`
	// CACert is the CA that currently signs, in PEM. CAKey is its key, sealed with the control keyring and bound to CAGeneration.
	CACert       []byte `cbor:"3,keyasint"`
	CAKey        []byte `cbor:"4,keyasint"`
	CAGeneration uint64 `cbor:"5,keyasint"`
	// TrustedCAs holds earlier CAs, in PEM. They stay trusted until all node certificates have been reissued by CACert.
	TrustedCAs []byte `cbor:"6,keyasint,omitempty"`
	// GossipKeys are sealed with the session keyring and bound to their Generation. The first key encrypts outgoing gossip.
	GossipKeys []GossipKey `cbor:"7,keyasint,omitempty"`
	// Incarnation increases each time a backup is restored.
	Incarnation uint64 `cbor:"8,keyasint,omitempty"`
	// NextCA is the successor of CACert during a rotation, in PEM. It is trusted but does not sign yet. NextCAKey is its key, sealed with the
	// control keyring and bound to CAGeneration+1.
	NextCA    []byte `cbor:"9,keyasint,omitempty"`
	NextCAKey []byte `cbor:"10,keyasint,omitempty"`
	// RecoveredIndex is the last log index that survived a rollback, or a recovery from the loss of quorum. Entries that had been committed
	// after it are gone.
	RecoveredIndex uint64 `cbor:"11,keyasint,omitempty"`
	// TrialIndex is the log index of this incarnation's TryRefreshTokens. It has no effect once RecoveredIndex has reached it.
	TrialIndex uint64 `cbor:"30,keyasint,omitempty" since:"12"`
	// RestoreIndex is the log index of the last restore or rollback.
	RestoreIndex uint64 `cbor:"31,keyasint,omitempty" since:"12"`
}

// GossipKey is a sealed encryption key for gossip between nodes.
type GossipKey struct {
	Generation uint64 `cbor:"1,keyasint"`
	Sealed     []byte `cbor:"2,keyasint"`
	// AsOf is the applied log index at the time the key was generated.
	AsOf uint64 `cbor:"3,keyasint,omitempty"`
}

// Trusted returns all CA certificates that the cluster trusts, in PEM.
func (c *Cluster) Trusted() []byte { return slices.Concat(c.CACert, c.NextCA, c.TrustedCAs) }

// SetCluster creates the cluster record with the first node and the initial keyrings. It succeeds only once.
type SetCluster struct {
	Time     int64     `cbor:"1,keyasint"`
	Cluster  Cluster   `cbor:"2,keyasint"`
	Node     Node      `cbor:"3,keyasint"`
	Keyrings []Keyring `cbor:"4,keyasint"`
}

// Barrier is the command that a new leader commits before it serves. It ensures that the leader has applied everything that earlier leaders
// committed, and that every later entry reaches the state machine.
type Barrier struct {
	Node string `cbor:"1,keyasint"`
	// Recovered is set only after a recovery from the loss of quorum. It is the last surviving log index: later commits may have been lost.
	Recovered uint64 `cbor:"2,keyasint,omitempty"`
}

// PutCluster updates the cluster's CA, gossip keys or incarnation. Sealed values whose generation is unchanged keep their stored
// ciphertext.
type PutCluster struct {
	Time    int64   `cbor:"1,keyasint"`
	Cluster Cluster `cbor:"2,keyasint"`
	Expect  Expect  `cbor:"3,keyasint,omitempty"`
}

func (c *SetCluster) apply(tx *txn) (any, error) {
	for range store.All(tx.db, tableCluster) {
		return nil, ErrExists
	}
	if !isValidName(c.Cluster.ID) || !isValidName(c.Node.ID) || c.Node.Role != RoleVoter {
		return nil, ErrInvalid
	}
	if err := stamp(tx, c.Time, &c.Cluster.Meta, nil, nil); err != nil {
		return nil, err
	}
	if err := stamp(tx, c.Time, &c.Node.Meta, nil, nil); err != nil {
		return nil, err
	}
	c.Node.RemovedIndex = 0
	put(tx, tableCluster, &c.Cluster)
	put(tx, tableNodes, &c.Node)
	return nil, putNewKeyrings(tx, c.Time, c.Keyrings)
}

func (c *PutCluster) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableCluster, c.Cluster.ID)
	if !ok {
		return nil, ErrNotFound
	}
	if !isSameOrNext(c.Cluster.Incarnation, old.Incarnation) {
		return nil, ErrInvalid
	}
	c.Cluster.RecoveredIndex = old.RecoveredIndex
	c.Cluster.TrialIndex = old.TrialIndex
	c.Cluster.RestoreIndex = old.RestoreIndex
	if err := c.resolveCAKey(tx, old); err != nil {
		return nil, err
	}
	if err := c.resolveNextCAKey(tx, old); err != nil {
		return nil, err
	}
	if err := c.resolveGossipKeys(tx, old); err != nil {
		return nil, err
	}
	if err := stamp(tx, c.Time, &c.Cluster.Meta, &old.Meta, c.Expect); err != nil {
		return nil, err
	}
	put(tx, tableCluster, &c.Cluster)
	return nil, nil
}

func (c *Barrier) apply(tx *txn) (any, error) {
	if c.Recovered == 0 {
		return nil, nil
	}
	for old := range store.All(tx.db, tableCluster) {
		next := *old
		next.RecoveredIndex = max(old.RecoveredIndex, min(c.Recovered, tx.index))
		next.ModifyIndex = tx.index
		put(tx, tableCluster, &next)
		return nil, nil
	}
	return nil, ErrNotFound
}

// resolveCAKey chooses the sealed CA key to store. If the generation is unchanged, the stored ciphertext wins: it may have been resealed
// since the writer read it, and writing the old one back would keep the old sealing key from being retired.
func (c *PutCluster) resolveCAKey(tx *txn, old *Cluster) error {
	n := &c.Cluster
	switch {
	case !isSameOrNext(n.CAGeneration, old.CAGeneration):
		return ErrInvalid
	case n.CAGeneration == old.CAGeneration:
		n.CAKey = old.CAKey
		return nil
	case len(old.NextCAKey) > 0 && bytes.Equal(n.CACert, old.NextCA):
		n.CAKey = old.NextCAKey
		return nil
	case len(n.CAKey) == 0 || len(n.CACert) == 0:
		return ErrInvalid
	default:
		return checkSealingKey(tx, KeyringControl, n.CAKey)
	}
}

// resolveNextCAKey is like resolveCAKey, for the key of NextCA.
func (c *PutCluster) resolveNextCAKey(tx *txn, old *Cluster) error {
	n := &c.Cluster
	switch {
	case len(n.NextCA) == 0:
		n.NextCAKey = nil
		return nil
	case n.CAGeneration == old.CAGeneration && len(old.NextCAKey) > 0 && bytes.Equal(n.NextCA, old.NextCA):
		n.NextCAKey = old.NextCAKey
		return nil
	case len(n.NextCAKey) == 0:
		return ErrInvalid
	default:
		return checkSealingKey(tx, KeyringControl, n.NextCAKey)
	}
}

// isSameOrNext reports whether next is old or old+1. A generation that could jump could also overflow and repeat earlier values.
func isSameOrNext(next, old uint64) bool { return next == old || (next == old+1 && next != 0) }

// resolveGossipKeys is like resolveCAKey, for the gossip keys. A new key must have the generation after the newest stored one.
func (c *PutCluster) resolveGossipKeys(tx *txn, old *Cluster) error {
	var newest uint64
	for _, k := range old.GossipKeys {
		newest = max(newest, k.Generation)
	}
	seen := map[uint64]bool{}
	for i := range c.Cluster.GossipKeys {
		k := &c.Cluster.GossipKeys[i]
		stored := slices.IndexFunc(old.GossipKeys, func(o GossipKey) bool { return o.Generation == k.Generation })
		switch {
		case seen[k.Generation], stored < 0 && len(old.GossipKeys) > 0 && k.Generation != newest+1, len(k.Sealed) == 0:
			return ErrInvalid
		case stored >= 0:
			k.Sealed = old.GossipKeys[stored].Sealed
		default:
			if err := checkSealingKey(tx, KeyringSession, k.Sealed); err != nil {
				return err
			}
		}
		seen[k.Generation] = true
	}
	return nil
}

// Cluster returns the cluster record, which does not exist before the bootstrap.
func (v View) Cluster() (*Cluster, bool) {
	for c := range store.All(v.db, tableCluster) {
		return c, true
	}
	return nil, false
}

// WatchCluster fires when the cluster's record changes.
func (v View) WatchCluster() Watch { return watchTable(v, tableCluster) }

func (m *merge) cluster() error {
	here, _ := m.current.Cluster()
	there, _ := m.archive.Cluster()
	next := *here
	next.Incarnation = max(here.Incarnation, there.Incarnation) + 1
	next.TrialIndex = 0
	if m.current.Has(FeatureRestoreIndex) {
		next.RestoreIndex = m.tx.index
	}
	// If the backup has writes that this cluster lacks, and no recovery dropped them, then the cluster was started from old disks. Treat
	// that as a recovery, just like a rollback that the operator has declared.
	if m.opts.rolledBack || (m.sameCluster && !m.sameLog && here.RecoveredIndex <= there.RecoveredIndex) {
		next.RecoveredIndex = m.current.index
	}
	next.ModifyIndex, next.ModifyTime = m.tx.index, m.opts.Time
	put(m.tx, tableCluster, &next)
	return nil
}
