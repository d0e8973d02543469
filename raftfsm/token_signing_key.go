package raftfsm

import (
	"iter"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// SigningKey signs the access tokens or the identity assertions that this gateway issues. The private key is the Secret
// SigningSecret(ID).
type SigningKey struct {
	Meta   `cbor:"1,keyasint"`
	ID     string `cbor:"2,keyasint"` // the kid
	Public []byte `cbor:"3,keyasint"` // JWK
	// SignTime is when the key starts signing, late enough for all verifiers to have received it. ExpireTime is when the last token signed
	// with it expires. Both are in Unix milliseconds.
	SignTime   int64 `cbor:"4,keyasint"`
	ExpireTime int64 `cbor:"5,keyasint"`
	// ForAssertions marks a key that signs identity assertions, and never access tokens.
	ForAssertions bool `cbor:"6,keyasint,omitempty"`
}

// SigningSecret is the id of the Secret that holds a signing key's private key.
func SigningSecret(id string) string { return "signing/" + id }

// PutSigningKey adds a signing key with its sealed private key.
type PutSigningKey struct {
	Time    int64      `cbor:"1,keyasint"`
	Key     SigningKey `cbor:"2,keyasint"`
	Private []byte     `cbor:"3,keyasint"`
	// ReplacesAll deletes all other keys for the same purpose.
	ReplacesAll bool `cbor:"4,keyasint,omitempty" since:"10"`
}

func (c *PutSigningKey) apply(tx *txn) (any, error) {
	k := &c.Key
	if !isValidName(k.ID) || len(k.Public) == 0 || k.ExpireTime <= k.SignTime {
		return nil, ErrInvalid
	}
	if _, ok := store.Get(tx.db, tableSigningKeys, k.ID); ok {
		return nil, ErrExists
	}
	isReplaced := func(old *SigningKey) bool { return c.ReplacesAll && old.ForAssertions == k.ForAssertions }
	deleteSigningKeys(tx, isReplaced)
	if err := putSecret(tx, SigningSecret(k.ID), 1, c.Private); err != nil {
		return nil, err
	}
	if err := stamp(tx, c.Time, &k.Meta, nil, nil); err != nil {
		return nil, err
	}
	put(tx, tableSigningKeys, k)
	return nil, nil
}

func deleteSigningKeys(tx *txn, matches func(*SigningKey) bool) int {
	for _, k := range matching(tx, tableSigningKeys, matches) {
		deleteSecret(tx, SigningSecret(k.ID))
	}
	return removeAll(tx, tableSigningKeys, matches)
}

// SigningKey finds a key for either purpose.
func (v View) SigningKey(id string) (*SigningKey, bool) {
	return store.Get(v.db, tableSigningKeys, id)
}

// SigningKeys lists the keys for access tokens by id.
func (v View) SigningKeys() iter.Seq[*SigningKey] { return signingKeysFor(v, false) }

// AssertionKeys lists the keys for identity assertions by id.
func (v View) AssertionKeys() iter.Seq[*SigningKey] { return signingKeysFor(v, true) }

func signingKeysFor(v View, assertions bool) iter.Seq[*SigningKey] {
	return func(yield func(*SigningKey) bool) {
		for k := range store.All(v.db, tableSigningKeys) {
			if k.ForAssertions == assertions && !yield(k) {
				return
			}
		}
	}
}

// signingKeys keeps only the current keys, so that access tokens signed with keys from the archive are refused.
func (m *merge) signingKeys() error {
	for k := range store.All(m.current.db, tableSigningKeys) {
		m.keepSecret(SigningSecret(k.ID))
		put(m.tx, tableSigningKeys, k)
	}
	return nil
}
