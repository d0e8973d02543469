package raftfsm

import (
	"crypto/ed25519"
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// JoinToken lets one node, or several edges, join the cluster. Only its public key is stored.
type JoinToken struct {
	Meta      `cbor:"1,keyasint"`
	ID        string   `cbor:"2,keyasint"`
	PublicKey []byte   `cbor:"3,keyasint"` // Ed25519
	Role      NodeRole `cbor:"4,keyasint"`
	// Regions restricts the regions of joining nodes. Empty means any region.
	Regions    []string `cbor:"5,keyasint,omitempty"`
	ExpireTime int64    `cbor:"6,keyasint"` // Unix milliseconds
	UsedBy     string   `cbor:"7,keyasint,omitempty"`
	UsedIndex  uint64   `cbor:"8,keyasint,omitempty"`
	By         string   `cbor:"9,keyasint,omitempty"`
	// Uses is how many edges may join with a reusable token, or 0 for a single-use token. A reusable token lists them in Joined, not UsedBy.
	Uses   int      `cbor:"10,keyasint,omitempty"`
	Joined []string `cbor:"11,keyasint,omitempty"`
	// SharedName is a host that the joining edges may advertise although it is that of publicURL or of another node.
	SharedName string `cbor:"12,keyasint,omitempty" since:"10"`
	// IssuingUser is the id of the administrator who created the token, if their admin token had a user. See token_issuer.go.
	IssuingUser string `cbor:"13,keyasint,omitempty" since:"16"`
}

// Admitted reports whether the node joined with this token.
func (t *JoinToken) Admitted(node string) bool {
	return (node != "" && t.UsedBy == node) || slices.Contains(t.Joined, node)
}

// UsedUp reports whether the token has no uses left.
func (t *JoinToken) UsedUp() bool { return t.UsedBy != "" || (t.Uses > 0 && len(t.Joined) >= t.Uses) }

// Usable reports whether the token can still admit a node at the time now, in Unix milliseconds.
func (t *JoinToken) Usable(now int64) bool {
	return !t.UsedUp() && !isCancelled(t) && now < t.ExpireTime
}

// PutJoinToken records a new join token.
type PutJoinToken struct {
	Time  int64     `cbor:"1,keyasint"`
	Token JoinToken `cbor:"2,keyasint"`
}

// DeleteJoinToken cancels a reusable or unused join token.
type DeleteJoinToken struct {
	ID string `cbor:"1,keyasint"`
}

func (c *PutJoinToken) apply(tx *txn) (any, error) {
	t := &c.Token
	isKnownRole := t.Role == RoleVoter || t.Role == RoleEdge
	if !isValidName(t.ID) || len(t.PublicKey) != ed25519.PublicKeySize || !isKnownRole || t.ExpireTime <= c.Time {
		return nil, ErrInvalid
	}
	if t.Uses < 0 || (t.Uses > 0 && t.Role != RoleEdge) {
		return nil, ErrInvalid
	}
	if _, ok := store.Get(tx.db, tableJoinTokens, t.ID); ok {
		return nil, ErrExists
	}
	t.UsedBy = ""
	t.UsedIndex = 0
	t.Joined = nil
	if err := stamp(tx, c.Time, &t.Meta, nil, nil); err != nil {
		return nil, err
	}
	put(tx, tableJoinTokens, t)
	return nil, nil
}

func (c *DeleteJoinToken) apply(tx *txn) (any, error) {
	t, ok := store.Get(tx.db, tableJoinTokens, c.ID)
	if !ok {
		return nil, ErrNotFound
	}
	if t.UsedBy != "" {
		return nil, ErrUsed
	}
	if !isCancelled(t) {
		t.cancel(tx)
	}
	return nil, nil
}

func (t *JoinToken) cancel(tx *txn) {
	next := *t
	next.UsedIndex = tx.index
	next.ExpireTime = 0
	next.ModifyIndex = tx.index
	put(tx, tableJoinTokens, &next)
}

// isCancelled reports whether the token was cancelled. The record stays until it is purged, so that its id cannot be reused.
func isCancelled(t *JoinToken) bool { return t.UsedIndex != 0 && t.UsedBy == "" }

// JoinToken finds a join token by id.
func (v View) JoinToken(id string) (*JoinToken, bool) {
	return store.Get(v.db, tableJoinTokens, id)
}

// JoinTokens lists the join tokens by id.
func (v View) JoinTokens() iter.Seq[*JoinToken] { return store.All(v.db, tableJoinTokens) }

// joinTokens keeps the current join tokens. From the archive it takes only those that were used or cancelled.
func (m *merge) joinTokens() error {
	for t := range m.current.JoinTokens() {
		if m.distrustsCurrentTokens() && (t.UsedIndex == 0 || t.Uses != 0) {
			continue
		}
		next := *t
		if old, ok := m.archive.JoinToken(t.ID); ok && t.UsedIndex == 0 && old.UsedIndex != 0 {
			next.UsedBy, next.UsedIndex = old.UsedBy, m.mapIndex(old.UsedIndex)
		}
		put(m.tx, tableJoinTokens, &next)
	}
	for t := range m.archive.JoinTokens() {
		if _, known := m.current.JoinToken(t.ID); known || t.UsedIndex == 0 {
			continue
		}
		next := *t
		next.Meta = m.restored(t.Meta)
		next.UsedIndex = m.mapIndex(t.UsedIndex)
		put(m.tx, tableJoinTokens, &next)
	}
	return nil
}
