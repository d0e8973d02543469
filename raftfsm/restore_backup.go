package raftfsm

import (
	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// BackupKey is what a voter publishes so that every archive opens with its key-encryption key. The record outlives the voter, so that
// operators can be told which key opens no new archive.
type BackupKey struct {
	Node string `cbor:"1,keyasint"`
	KEK  string `cbor:"2,keyasint"` // the id of the key-encryption key
	// PublicKey and Proof are those of crypto.BackupRecipient. Proof is sealed with the control keyring.
	PublicKey []byte `cbor:"3,keyasint"`
	Proof     []byte `cbor:"4,keyasint"`
	// Service is the URL of the key management service, if any, and WrappedKEK is the key-encryption key as encrypted by that service.
	Service    string `cbor:"5,keyasint,omitempty"`
	WrappedKEK string `cbor:"6,keyasint,omitempty"`
}

// ProofBinding returns the associated data of Proof.
func (k *BackupKey) ProofBinding() Binding { return Binding{"backup proof", k.Node, 1} }

// PutBackupKey creates or replaces a voter's BackupKey.
type PutBackupKey struct {
	Key BackupKey `cbor:"1,keyasint"`
}

func (c *PutBackupKey) apply(tx *txn) (any, error) {
	n, ok := store.Get(tx.db, tableNodes, c.Key.Node)
	switch {
	case !ok:
		return nil, ErrNotFound
	case !n.OpensBackups(), c.Key.KEK == "", len(c.Key.PublicKey) == 0, len(c.Key.Proof) == 0:
		return nil, ErrInvalid
	}
	if err := checkSealingKey(tx, KeyringControl, c.Key.Proof); err != nil {
		return nil, err
	}
	put(tx, tableBackupKeys, &c.Key)
	return nil, nil
}

// OpensBackups reports whether new archives are to open with the node's key-encryption key.
func (n *Node) OpensBackups() bool { return n.Role == RoleVoter && !n.Removed() }

// BackupKey finds the key of a current or former voter.
func (v View) BackupKey(node string) (*BackupKey, bool) {
	return store.Get(v.db, tableBackupKeys, node)
}

// LastBackup is the time of the latest completed backup, in Unix milliseconds. There is at most one.
type LastBackup struct {
	Time int64 `cbor:"1,keyasint"`
}

// RecordBackup replaces LastBackup, even with an earlier time: a clock that was once ahead must not hide missing backups.
type RecordBackup struct {
	Time int64 `cbor:"1,keyasint"`
}

func (c *RecordBackup) apply(tx *txn) (any, error) {
	if c.Time <= 0 {
		return nil, ErrInvalid
	}
	put(tx, tableLastBackup, &LastBackup{Time: c.Time})
	return nil, nil
}

// LastBackupTime returns the time of the latest completed backup, or 0 if none is recorded.
func (v View) LastBackupTime() int64 {
	if b, ok := store.Get(v.db, tableLastBackup, soleRecord); ok {
		return b.Time
	}
	return 0
}

// backups keeps the current records. The keys belong to the current nodes, and another cluster's archives do not open with them.
func (m *merge) backups() error {
	putAll(m.tx, tableBackupKeys, store.All(m.current.db, tableBackupKeys))
	putAll(m.tx, tableLastBackup, store.All(m.current.db, tableLastBackup))
	return nil
}
