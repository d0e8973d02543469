package raftfsm

import (
	"iter"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// FlowKind is the purpose of a redirect to an authorization server.
type FlowKind string

// The kinds of flows.
const (
	FlowLogin   FlowKind = "login"
	FlowConnect FlowKind = "connect"
)

// Flow is an OAuth redirect that is waiting for its callback. Its state parameter is a single-use secret of the browser. Only the Attempt
// that takes the flow may redeem the authorization code.
type Flow struct {
	Meta `cbor:"1,keyasint"`
	ID   string   `cbor:"2,keyasint"` // the SHA-256 of the state parameter, in hex
	Kind FlowKind `cbor:"3,keyasint"`
	IdP  string   `cbor:"4,keyasint,omitempty"` // set for FlowLogin
	User string   `cbor:"5,keyasint,omitempty"` // set for FlowConnect
	// Upstream is the upstream being connected, and UpstreamIndex its BindingIndex when the flow began.
	Upstream      string   `cbor:"6,keyasint,omitempty"`
	UpstreamIndex uint64   `cbor:"7,keyasint,omitempty"`
	Issuer        string   `cbor:"8,keyasint,omitempty"`
	TokenURL      string   `cbor:"9,keyasint,omitempty"`
	RevocationURL string   `cbor:"10,keyasint,omitempty"`
	ClientID      string   `cbor:"11,keyasint,omitempty"`
	RedirectURI   string   `cbor:"12,keyasint"`
	Scopes        []string `cbor:"13,keyasint,omitempty"`
	// IssuerSent means that the authorization server advertises the iss response parameter (RFC 9207).
	IssuerSent bool     `cbor:"14,keyasint,omitempty"`
	Browser    [32]byte `cbor:"15,keyasint"`           // SHA-256 of the cookie that binds the flow to its browser
	Return     string   `cbor:"16,keyasint,omitempty"` // path to redirect to afterwards
	// ExpireTime is the deadline for the callback, in Unix milliseconds.
	ExpireTime int64    `cbor:"17,keyasint"`
	Attempt    *Attempt `cbor:"18,keyasint,omitempty"`
	Done       bool     `cbor:"19,keyasint,omitempty"`
	// Resource is the resource indicator (RFC 8707), or empty if none is sent.
	Resource string `cbor:"20,keyasint,omitempty"`
	// Shared means that User has consented to connect the account for all callers, and not for themselves.
	Shared bool `cbor:"21,keyasint,omitempty" since:"13"`
}

// Subject returns the subject of the credential that a FlowConnect obtains. It follows the consent that was given, whatever the upstream's
// configuration has become since.
func (f *Flow) Subject() string {
	if f.Shared {
		return SubjectAccount
	}
	return UserSubject(f.User)
}

// PutFlow records a flow, with its sealed FlowSecret in Sealed. It fails with ErrNotFound if the flow's user or identity provider no longer
// exists.
type PutFlow struct {
	Time   int64  `cbor:"1,keyasint"`
	Flow   Flow   `cbor:"2,keyasint"`
	Sealed []byte `cbor:"3,keyasint"`
}

// TakeFlow claims a flow for its callback. It fails with ErrUsed if the flow is already claimed, and with ErrExpired if it is too old.
type TakeFlow struct {
	Time    int64   `cbor:"1,keyasint"`
	ID      string  `cbor:"2,keyasint"`
	Attempt Attempt `cbor:"3,keyasint"`
}

func (c *PutFlow) apply(tx *txn) (any, error) {
	f := &c.Flow
	isUsed := f.Attempt != nil || f.Done
	if !isValidName(f.ID) || !f.hasRequiredFields() || isUsed || f.ExpireTime <= 0 {
		return nil, ErrInvalid
	}
	if _, ok := store.Get(tx.db, tableFlows, f.ID); ok {
		return nil, ErrExists
	}
	if !f.ownerExists(tx) {
		return nil, ErrNotFound
	}
	if err := putSecret(tx, FlowSecret(f.ID), 1, c.Sealed); err != nil {
		return nil, err
	}
	if err := stamp(tx, c.Time, &f.Meta, nil, nil); err != nil {
		return nil, err
	}
	put(tx, tableFlows, f)
	return nil, nil
}

// hasRequiredFields reports whether the flow names the identity provider, or the user and upstream, that its kind requires.
func (f *Flow) hasRequiredFields() bool {
	switch f.Kind {
	case FlowLogin:
		return isValidName(f.IdP)
	case FlowConnect:
		return isValidName(f.User) && isValidName(f.Upstream)
	default:
		return false
	}
}

func (c *TakeFlow) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableFlows, c.ID)
	switch {
	case !ok:
		return nil, ErrNotFound
	case !isValidName(c.Attempt.ID) || !isValidName(c.Attempt.Node):
		return nil, ErrInvalid
	case old.Attempt != nil:
		return nil, ErrUsed
	case old.ExpireTime < c.Time:
		return nil, ErrExpired
	}
	next := *old
	next.Attempt = &Attempt{ID: c.Attempt.ID, Node: c.Attempt.Node, BeginIndex: tx.index, BeginTime: c.Time}
	next.ModifyIndex, next.ModifyTime = tx.index, c.Time
	put(tx, tableFlows, &next)
	return nil, nil
}

// ownerExists reports whether the flow's user or identity provider still exists. The node that began the flow may have seen an older state.
func (f *Flow) ownerExists(tx *txn) bool {
	if f.Kind == FlowConnect {
		_, ok := store.Get(tx.db, tableUsers, f.User)
		return ok
	}
	p, ok := store.Get(tx.db, tableProviders, f.IdP)
	return ok && p.Issuer == f.Issuer
}

// finish marks a flow as done and deletes its secret. The record stays until it expires, so that duplicate deliveries are recognized.
func (f *Flow) finish(tx *txn, now int64) {
	next := *f
	next.Done = true
	next.ModifyIndex = tx.index
	next.ModifyTime = now
	deleteSecret(tx, FlowSecret(f.ID))
	put(tx, tableFlows, &next)
}

func (f *Flow) delete(tx *txn) {
	deleteSecret(tx, FlowSecret(f.ID))
	remove(tx, tableFlows, f)
}

// flowGrace is how long an expired flow is kept, so that a late callback is reported as expired rather than unknown.
const flowGrace = 60_000 // milliseconds

// Flow finds a flow by id.
func (v View) Flow(id string) (*Flow, bool) { return store.Get(v.db, tableFlows, id) }

// Flows lists all flows by id.
func (v View) Flows() iter.Seq[*Flow] { return store.All(v.db, tableFlows) }

// FlowsOf lists the flows with which a user connects accounts.
func (v View) FlowsOf(user string) iter.Seq[*Flow] {
	return store.Lookup(v.db, flowsByUser, user)
}
