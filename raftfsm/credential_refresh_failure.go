package raftfsm

import (
	"iter"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// RefreshFailure records that the refresh of an account has failed for a reason that concerns its upstream's other accounts too, and that
// no token has been issued since.
//
// The command that reports the failed refresh writes the record, and the command that stores the next token deletes it. No probe, edit or
// lapse of time does: an authorization server may refuse invented tokens properly while it fails every real one, and the leader then sends
// so few refreshes that the next failure can be half an hour away. The record otherwise goes only with the upstream's accounts, or in a
// restore. It quotes no response, so it never names a user.
type RefreshFailure struct {
	Upstream string        `cbor:"1,keyasint"`
	TokenURL string        `cbor:"2,keyasint,omitempty"`
	Reason   FailureReason `cbor:"3,keyasint"`
	// IsOutage means that the endpoint gave no OAuth response. That pauses the refreshes of every upstream there, and a token for any of
	// them shows that it is over. Other failures, such as a refused client, concern only Upstream.
	IsOutage bool `cbor:"4,keyasint,omitempty"`
	// Failures counts the failed refreshes. Time is that of the latest, in Unix milliseconds.
	Failures uint32 `cbor:"5,keyasint"`
	Time     int64  `cbor:"6,keyasint"`
}

// outageURL returns the token endpoint that has an outage, or "".
func (r *RefreshFailure) outageURL() string {
	if !r.IsOutage {
		return ""
	}
	return r.TokenURL
}

// noteFailure records the failed refresh of an account, unless the failure is only that account's or this node's.
func (c *CompleteRefresh) noteFailure(tx *txn, account *Credential) {
	if c.Reason == "" || c.Outcome == RefreshRenewed {
		return
	}
	next := &RefreshFailure{
		Upstream: account.Upstream, TokenURL: account.TokenURL, Reason: c.Reason, IsOutage: c.IsOutage, Failures: 1, Time: c.Time,
	}
	if old, ok := tx.view().RefreshFailure(account.Upstream); ok {
		next.Failures += old.Failures
	}
	put(tx, tableRefreshFailures, next)
}

// clearRefreshFailures deletes the records that a credential's new token refutes.
func clearRefreshFailures(tx *txn, issued *Credential) {
	dropRefreshFailure(tx, issued.Upstream)
	removeEach(tx, tableRefreshFailures, store.Lookup(tx.db, refreshFailuresByOutage, issued.TokenURL))
}

func dropRefreshFailure(tx *txn, upstream string) {
	if r, ok := tx.view().RefreshFailure(upstream); ok {
		remove(tx, tableRefreshFailures, r)
	}
}

// RefreshFailure finds the record of an upstream whose accounts have got no token since a failed refresh.
func (v View) RefreshFailure(upstream string) (*RefreshFailure, bool) {
	return store.Get(v.db, tableRefreshFailures, upstream)
}

// RefreshFailures lists those records by upstream.
func (v View) RefreshFailures() iter.Seq[*RefreshFailure] {
	return store.All(v.db, tableRefreshFailures)
}
