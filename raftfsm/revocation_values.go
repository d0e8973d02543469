package raftfsm

import (
	"iter"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// RevokedValuesSecret is the id of the digests of the values that a shared credential had when it was revoked. That secret outlasts the
// upstream, so that deleting the upstream does not lift the revocation.
func RevokedValuesSecret(credential string) string { return "revoked/" + credential }

// PutRevokedValues replaces the Secret RevokedValuesSecret(Credential). It fails with ErrConflict unless Generation is the next one.
type PutRevokedValues struct {
	Credential string `cbor:"1,keyasint"`
	Generation uint64 `cbor:"2,keyasint"`
	Sealed     []byte `cbor:"3,keyasint"`
}

func (c *PutRevokedValues) apply(tx *txn) (any, error) {
	if !isValidName(c.Credential) {
		return nil, ErrInvalid
	}
	id := RevokedValuesSecret(c.Credential)
	next := uint64(1)
	if old, ok := store.Get(tx.db, tableSecrets, id); ok {
		next = old.Generation + 1
	}
	if c.Generation != next {
		return nil, ErrConflict
	}
	return nil, putSecret(tx, id, next, c.Sealed)
}

// RevokedValues yields each RevokedValuesSecret with the id of its credential.
func (v View) RevokedValues() iter.Seq2[string, *Secret] {
	return func(yield func(string, *Secret) bool) {
		prefix := RevokedValuesSecret("")
		for s := range store.WithPrefix(v.db, tableSecrets, prefix) {
			if !yield(strings.TrimPrefix(s.ID, prefix), s) {
				return
			}
		}
	}
}

// revokedValues keeps those of both states. The current state wins for a credential that is in both.
func (m *merge) revokedValues() error {
	for _, s := range m.archive.RevokedValues() {
		if _, err := m.secret(s.ID, s.Generation); err != nil {
			return err
		}
	}
	for _, s := range m.current.RevokedValues() {
		put(m.tx, tableSecrets, s)
	}
	return nil
}
