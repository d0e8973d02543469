// Package revocation delivers revocations to every node without waiting for Raft.
//
// A voter signs a revocation as an [Event]. A node that receives the event stores it on disk, in [Pending], and from then on refuses its
// subject (the revoked token, agent or user), even without a quorum.
//
// [Sender] spreads the event in two ways. Every node submits it to the leader, which commits it through Raft. Voters also push it directly
// to all other nodes, and a node confirms a push once it enforces the event. The replicated state has the final say: a pending revocation
// only covers the time until the commit or rejection arrives.
package revocation

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/fxamacker/cbor/v2"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ErrForged means that an event was altered, or was not signed by a current voter of this cluster.
var ErrForged = errors.New("the revocation is not signed by a voter of this cluster")

// MaxEventBytes bounds an encoded event. A real one has about 1500 bytes.
const MaxEventBytes = 16 << 10

// Limits on the parts of an event, in bytes unless noted.
const (
	maxID          = 64
	maxSubject     = 1024
	maxText        = 1024 // bytes in the reason, and in the author
	maxNode        = 63
	maxChain       = 9 // how many certificates Chain may have: the node's own, plus the most CAs that a cluster can trust
	maxCertificate = 4096
	maxSignature   = 128
)

const signatureContext = "sallyport revocation v1"

// Event is a revocation signed by a voter. Any node may relay it. Its slices are shared and must not be modified.
type Event struct {
	Revocation raftfsm.Revocation `cbor:"1,keyasint"`
	Time       int64              `cbor:"2,keyasint"` // Unix milliseconds on the clock of the voter
	Chain      [][]byte           `cbor:"3,keyasint"` // certificates in DER, the voter's own first
	Signature  []byte             `cbor:"4,keyasint"`
}

// signedContent is the data that the signature covers. Cluster comes from the voter's certificate.
type signedContent struct {
	Cluster    string             `cbor:"1,keyasint"`
	Revocation raftfsm.Revocation `cbor:"2,keyasint"`
	Time       int64              `cbor:"3,keyasint"`
}

// Sign creates the signed event for a revocation. It runs on the voter that r.Origin names, and r.OriginIndex must be the last log index
// that this voter has applied. time is in Unix milliseconds. chain is the certificate chain of key in DER, leaf first.
func Sign(r raftfsm.Revocation, time int64, key *crypto.NodeKey, chain [][]byte) (Event, error) {
	e := Event{Revocation: r, Time: time, Chain: chain}
	if err := e.checkClaims(); err != nil {
		return Event{}, fmt.Errorf("sign revocation: %w", err)
	}
	certs, err := e.parseChain()
	if err != nil {
		return Event{}, fmt.Errorf("sign revocation %s: %w", r.ID, err)
	}
	id, err := crypto.IdentityOf(certs[0])
	switch {
	case err != nil:
		return Event{}, fmt.Errorf("sign revocation %s: %w", r.ID, err)
	case id.Role != crypto.RoleVoter:
		return Event{}, fmt.Errorf("sign revocation %s: node %s is not a voter: send the revocation to a voter", r.ID, id.Node)
	case id.Node != r.Origin:
		return Event{}, fmt.Errorf("sign revocation %s: its origin is %q, but the certificate belongs to %q", r.ID, r.Origin, id.Node)
	case key.Hash() != crypto.KeyHash(certs[0]):
		return Event{}, fmt.Errorf("sign revocation %s: the certificate is for another key", r.ID)
	}
	data, err := e.signedBytes(id.Cluster)
	if err != nil {
		return Event{}, fmt.Errorf("sign revocation %s: %w", r.ID, err)
	}
	e.Signature, err = key.Sign(signatureContext, data)
	if err != nil {
		return Event{}, fmt.Errorf("sign revocation %s: %w", r.ID, err)
	}
	return e, nil
}

// Verifier checks that a certificate chain, leaf first, belongs to a current voter of this cluster, and returns the voter's id. It accepts
// an expired certificate if its key matches the voter's node record.
type Verifier func(chain []*x509.Certificate) (node string, err error)

// Verify checks that the event was signed by the node that Revocation.Origin names, and that v accepts that node as a voter. The error
// wraps ErrForged unless the event is malformed.
func (e Event) Verify(v Verifier) error {
	if err := e.check(); err != nil {
		return err
	}
	certs, err := e.parseChain()
	if err != nil {
		return fmt.Errorf("verify revocation %s: %w: %w", e.Revocation.ID, ErrForged, err)
	}
	node, err := v(certs)
	if err != nil {
		return fmt.Errorf("verify revocation %s: %w: %w", e.Revocation.ID, ErrForged, err)
	}
	if node != e.Revocation.Origin {
		return fmt.Errorf("verify revocation %s: %w: its origin is %q, but its signer is %q", e.Revocation.ID, ErrForged, e.Revocation.Origin,
			node)
	}
	id, err := crypto.IdentityOf(certs[0])
	if err != nil {
		return fmt.Errorf("verify revocation %s: %w: %w", e.Revocation.ID, ErrForged, err)
	}
	data, err := e.signedBytes(id.Cluster)
	if err != nil {
		return fmt.Errorf("verify revocation %s: %w", e.Revocation.ID, err)
	}
	if err := crypto.VerifyNodeSignature(certs[0], signatureContext, data, e.Signature); err != nil {
		return fmt.Errorf("verify revocation %s: %w: %w", e.Revocation.ID, ErrForged, err)
	}
	return nil
}

func (e Event) signedBytes(cluster string) ([]byte, error) {
	enc, err := cbor.CoreDetEncOptions().EncMode()
	if err != nil {
		return nil, fmt.Errorf("prepare CBOR encoding: %w", err)
	}
	return enc.Marshal(signedContent{Cluster: cluster, Revocation: e.Revocation, Time: e.Time})
}

func (e Event) parseChain() ([]*x509.Certificate, error) {
	if err := e.checkChain(); err != nil {
		return nil, err
	}
	certs := make([]*x509.Certificate, len(e.Chain))
	for i, der := range e.Chain {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("certificate %d of the signer: %w", i+1, err)
		}
		certs[i] = cert
	}
	return certs, nil
}

// Encode writes the event in deterministic CBOR (RFC 8949, section 4.2.1), at most MaxEventBytes.
func (e Event) Encode() ([]byte, error) {
	if err := e.check(); err != nil {
		return nil, err
	}
	enc, err := cbor.CoreDetEncOptions().EncMode()
	if err != nil {
		return nil, fmt.Errorf("prepare CBOR encoding: %w", err)
	}
	data, err := enc.Marshal(e)
	if err != nil {
		return nil, fmt.Errorf("encode revocation %s: %w", e.Revocation.ID, err)
	}
	if len(data) > MaxEventBytes {
		return nil, fmt.Errorf("encode revocation %s: %d bytes exceed the limit of %d", e.Revocation.ID, len(data), MaxEventBytes)
	}
	return data, nil
}

// Decode parses an event, and accepts only the exact encoding that Encode produces. It does not verify the signature. Checksums on disk and
// TLS on the network already detect corruption, so any error is blamed on a later version of Sallyport and wraps format.ErrVersion.
func Decode(data []byte) (Event, error) {
	e, err := decode(data)
	if err != nil {
		return Event{}, format.Later("the revocation", err)
	}
	return e, nil
}

func decode(data []byte) (Event, error) {
	if len(data) > MaxEventBytes {
		return Event{}, fmt.Errorf("%d bytes exceed the limit of %d", len(data), MaxEventBytes)
	}
	dec, err := cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		IndefLength:       cbor.IndefLengthForbidden,
		TagsMd:            cbor.TagsForbidden,
		UTF8:              cbor.UTF8RejectInvalid,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		MaxNestedLevels:   4,
		MaxArrayElements:  16,
		MaxMapPairs:       16,
	}.DecMode()
	if err != nil {
		return Event{}, fmt.Errorf("prepare CBOR decoding: %w", err)
	}
	var e Event
	if err := dec.Unmarshal(data, &e); err != nil {
		return Event{}, err
	}
	again, err := e.Encode()
	if err != nil {
		return Event{}, err
	}
	if !bytes.Equal(again, data) {
		return Event{}, errors.New("the encoding is not deterministic CBOR")
	}
	return e, nil
}

func (e Event) check() error {
	if err := e.checkClaims(); err != nil {
		return err
	}
	if err := e.checkChain(); err != nil {
		return fmt.Errorf("revocation %s: %w", e.Revocation.ID, err)
	}
	if n := len(e.Signature); n == 0 || n > maxSignature {
		return fmt.Errorf("revocation %s: its signature has %d bytes, want 1 to %d", e.Revocation.ID, n, maxSignature)
	}
	return nil
}

func (e Event) checkClaims() error {
	r := e.Revocation
	if !validID(r.ID) {
		return fmt.Errorf(
			"revocation id %.80q is not 1 to %d lower-case letters, digits and hyphens, beginning with a letter or digit", r.ID, maxID,
		)
	}
	switch r.Kind {
	case raftfsm.RevokeToken, raftfsm.RevokeAgent, raftfsm.RevokeCredential, raftfsm.RevokeUser, raftfsm.RevokeSession,
		raftfsm.RevokeUpstream, raftfsm.RevokeEverything, raftfsm.SuspendAgent:
	default:
		return fmt.Errorf("revocation %s: this version cannot revoke subjects of the kind %.80q", r.ID, r.Kind)
	}
	for _, f := range []struct {
		name, value string
		min, max    int
	}{
		{"subject", r.Subject, 1, maxSubject},
		{"reason", r.Reason, 0, maxText},
		{"author", r.By, 0, maxText},
		{"admin token", r.Author, 0, maxID},
		{"origin", r.Origin, 1, maxNode},
	} {
		if len(f.value) < f.min || len(f.value) > f.max || !utf8.ValidString(f.value) {
			return fmt.Errorf("revocation %s: its %s, %.80q, is not %d to %d bytes of UTF-8", r.ID, f.name, f.value, f.min, f.max)
		}
	}
	switch {
	case r.OriginIndex == 0:
		return fmt.Errorf("revocation %s: the origin's log index is missing", r.ID)
	case r.Meta != (raftfsm.Meta{}) || r.Superseded:
		return fmt.Errorf("revocation %s: fields are set that only the commit may set", r.ID)
	case e.Time <= 0:
		return fmt.Errorf("revocation %s: the time is missing", r.ID)
	}
	return nil
}

func (e Event) checkChain() error {
	if n := len(e.Chain); n == 0 || n > maxChain {
		return fmt.Errorf("%d certificates of the signer, want 1 to %d", n, maxChain)
	}
	for i, der := range e.Chain {
		if n := len(der); n == 0 || n > maxCertificate {
			return fmt.Errorf("certificate %d of the signer has %d bytes, want 1 to %d", i+1, n, maxCertificate)
		}
	}
	return nil
}

// validID accepts only ids that are safe as file names on every system, including case-insensitive ones.
func validID(id string) bool {
	if id == "" || len(id) > maxID || id[0] == '-' {
		return false
	}
	return !strings.ContainsFunc(id, func(c rune) bool { return (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' })
}
