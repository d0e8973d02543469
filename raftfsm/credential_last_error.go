package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// LastError is the latest error from the OAuth endpoints of an upstream or identity provider. It is informational: a later success does
// not clear it, but a change of the resource does.
type LastError struct {
	Time    int64  `cbor:"1,keyasint"` // Unix milliseconds
	Message string `cbor:"2,keyasint"` // contains no secret
}

// PutLastError sets the LastError of either an upstream or an identity provider. The record's ModifyIndex stays, since its configuration
// does not change.
type PutLastError struct {
	Upstream string `cbor:"1,keyasint,omitempty"`
	Provider string `cbor:"2,keyasint,omitempty"`
	// Index is the ModifyIndex of the configuration that failed. The command is a conflict if the record has changed since.
	Index uint64    `cbor:"3,keyasint"`
	Error LastError `cbor:"4,keyasint"`
}

func (c *PutLastError) apply(tx *txn) (any, error) {
	if u, ok := store.Get(tx.db, tableUpstreams, c.Upstream); ok && u.ModifyIndex == c.Index {
		next := *u
		next.LastError = &c.Error
		put(tx, tableUpstreams, &next)
		return nil, nil
	}
	if p, ok := store.Get(tx.db, tableProviders, c.Provider); ok && p.ModifyIndex == c.Index {
		next := *p
		next.LastError = &c.Error
		put(tx, tableProviders, &next)
		return nil, nil
	}
	return nil, ErrConflict
}
