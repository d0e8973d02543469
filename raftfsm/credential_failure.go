package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// FailureReason classifies why the gateway has no working credential for an upstream, so that failures can be counted by cause.
type FailureReason string

// The failure reasons. All except FailureRejected concern the token endpoint.
const (
	FailureRejected      FailureReason = "rejected"      // the upstream rejects the credential
	FailureClient        FailureReason = "client"        // the authorization server rejects the gateway's client credentials
	FailureScope         FailureReason = "scope"         // the authorization server does not grant the requested access
	FailureRefused       FailureReason = "refused"       // the authorization server refuses for another reason
	FailureAnswer        FailureReason = "answer"        // the token response is unusable
	FailureUnreachable   FailureReason = "unreachable"   // the token endpoint does not respond
	FailureConfiguration FailureReason = "configuration" // the token endpoint cannot be discovered, or the request cannot be built
)

// NoteFailures adds to the count of an upstream's failed token requests or rejected tokens, and records the reason. Failures == 0 clears
// the count. The count is stored in the upstream's shared credential. If the upstream has none, a placeholder with generation 0 is created.
type NoteFailures struct {
	Time     int64  `cbor:"1,keyasint"`
	Upstream string `cbor:"2,keyasint"`
	// UpstreamIndex is the ModifyIndex of the configuration that failed.
	UpstreamIndex uint64        `cbor:"3,keyasint"`
	Failures      uint32        `cbor:"4,keyasint,omitempty"`
	Reason        FailureReason `cbor:"5,keyasint,omitempty"`
	Problem       string        `cbor:"6,keyasint,omitempty"`
	// User, if set, makes the command set or clear only the RejectTime of that user's credential, which must have this Generation.
	User       string `cbor:"7,keyasint,omitempty"`
	Generation uint64 `cbor:"8,keyasint,omitempty"`
}

func (c *NoteFailures) apply(tx *txn) (any, error) {
	u, ok := store.Get(tx.db, tableUpstreams, c.Upstream)
	if !ok {
		return nil, ErrNotFound
	}
	if (c.Failures == 0) != (c.Reason == "") {
		return nil, ErrInvalid
	}
	if c.User != "" {
		return nil, c.markUserCredential(tx)
	}
	old, exists := store.Get(tx.db, tableCredentials, CredentialID(u.Name, SubjectGateway))
	switch {
	case c.UpstreamIndex != u.ModifyIndex, exists && old.State == CredentialRevoked:
		return nil, ErrConflict
	case c.Failures == 0 && (!exists || old.Failures == 0):
		return nil, nil
	case exists && c.Failures == 0 && old.Generation == 0:
		remove(tx, tableCredentials, old)
		return nil, nil
	}
	next := Credential{
		ID: CredentialID(u.Name, SubjectGateway), Upstream: u.Name, Subject: SubjectGateway, Grant: u.Grant, State: CredentialEmpty,
		UpstreamIndex: u.ModifyIndex,
	}
	next.CreateIndex, next.CreateTime = tx.index, c.Time
	if exists {
		next = *old
	}
	if len(next.Sealed) > 0 && next.ObtainTime == 0 {
		next.ObtainTime = next.ModifyTime // save the time before the update below overwrites ModifyTime
	}
	next.Failures += c.Failures
	next.FailureReason = c.Reason
	next.Problem = c.Problem
	if c.Failures == 0 {
		next.Failures = 0
	}
	next.save(tx, c.Time)
	return nil, nil
}

// markUserCredential leaves the record's ModifyIndex and its count of failures unchanged, because these pace its refreshes.
func (c *NoteFailures) markUserCredential(tx *txn) error {
	old, ok := store.Get(tx.db, tableCredentials, CredentialID(c.Upstream, UserSubject(c.User)))
	switch {
	case c.Reason != "" && c.Reason != FailureRejected:
		return ErrInvalid
	case !ok || old.Generation != c.Generation:
		return ErrConflict
	}
	next := *old
	next.RejectTime = 0
	if c.Reason == FailureRejected {
		next.RejectTime = c.Time
	}
	put(tx, tableCredentials, &next)
	return nil
}

// IsRejected reports whether a user's credential is still in use although its upstream rejected it at the last call.
func (r *Credential) IsRejected() bool {
	return r.RejectTime != 0 && len(r.Sealed) > 0 && r.Aside == nil
}
