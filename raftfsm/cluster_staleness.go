package raftfsm

import (
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// StalenessBound is a node's --max-staleness. A cluster whose nodes have always agreed on that setting has no such records.
//
// It is not a field of Node, because every version must be able to write that record.
type StalenessBound struct {
	Node   string `cbor:"1,keyasint"`
	Millis int64  `cbor:"2,keyasint"`
}

// PutStalenessBounds records the bounds of some members.
type PutStalenessBounds struct {
	Bounds []StalenessBound `cbor:"1,keyasint"`
}

func (c *PutStalenessBounds) apply(tx *txn) (any, error) {
	for i := range c.Bounds {
		b := &c.Bounds[i]
		if _, ok := store.Get(tx.db, tableNodes, b.Node); !ok {
			return nil, ErrNotFound
		}
		if b.Millis <= 0 {
			return nil, ErrInvalid
		}
		put(tx, tableStalenessBounds, b)
	}
	return nil, nil
}

// StalenessBound returns the bound that is recorded for a node.
func (v View) StalenessBound(node string) (time.Duration, bool) {
	b, ok := store.Get(v.db, tableStalenessBounds, node)
	if !ok {
		return 0, false
	}
	return time.Duration(b.Millis) * time.Millisecond, true
}

// HasStalenessBounds reports whether any bound is recorded.
func (v View) HasStalenessBounds() bool {
	return store.Len(v.db, tableStalenessBounds) > 0
}

// MaxStalenessOf returns for how long a node may serve calls after it is cut off. own is the bound of the node that asks. A node without a
// record has agreed with each leader so far, so it gets the longest bound that a voter has.
func (v View) MaxStalenessOf(node string, own time.Duration) time.Duration {
	if bound, ok := v.StalenessBound(node); ok {
		return bound
	}
	for b := range store.All(v.db, tableStalenessBounds) {
		if n, ok := v.Node(b.Node); ok && n.Role == RoleVoter && !n.Removed() {
			own = max(own, time.Duration(b.Millis)*time.Millisecond)
		}
	}
	return own
}

// LongestStaleness returns the largest MaxStalenessOf among the members.
func (v View) LongestStaleness(own time.Duration) time.Duration {
	for b := range store.All(v.db, tableStalenessBounds) {
		if n, ok := v.Node(b.Node); ok && !n.Removed() {
			own = max(own, time.Duration(b.Millis)*time.Millisecond)
		}
	}
	return own
}

// stalenessBounds keeps the current bounds, like the nodes to which they belong.
func (m *merge) stalenessBounds() error {
	putAll(m.tx, tableStalenessBounds, store.All(m.current.db, tableStalenessBounds))
	return nil
}
