package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// ServingLimit says for how long a removed node may go on serving calls, as it does if it was cut off and has not learned of its removal.
type ServingLimit struct {
	// StaleTime is when the node's --max-staleness runs out, and StopTime is when its allowance has run out too, in Unix milliseconds.
	StaleTime int64 `cbor:"1,keyasint,omitempty"`
	StopTime  int64 `cbor:"2,keyasint,omitempty"`
	// HasStopped replaces the times once the node or an owner has declared that the node will never serve again.
	HasStopped bool `cbor:"3,keyasint,omitempty"`
}

// PutServingLimit records the limit of a removed node. A node that has stopped stays stopped.
type PutServingLimit struct {
	Node  string       `cbor:"1,keyasint"`
	Limit ServingLimit `cbor:"2,keyasint"`
}

func (c *PutServingLimit) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableNodes, c.Node)
	switch {
	case !ok:
		return nil, ErrNotFound
	case !old.Removed():
		return nil, ErrInvalid
	case old.ServingLimit.HasStopped:
		return nil, nil
	}
	next := *old
	next.ServingLimit = c.Limit
	next.ModifyIndex = tx.index // ModifyTime stays, because it is the time of the removal
	put(tx, tableNodes, &next)
	return nil, nil
}
