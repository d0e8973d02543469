package raftfsm

import (
	"iter"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Registration is this gateway's dynamic client registration at an authorization server (RFC 7591).
//
// The field Issuer is the record's key. It is the issuer, followed by a fragment that names the upstreams which connect accounts with the
// client, unless all do. A registration that was replaced but still has accounts is stored under RetiredRegistration.
type Registration struct {
	Meta        `cbor:"1,keyasint"`
	Issuer      string     `cbor:"2,keyasint"`
	ClientID    string     `cbor:"3,keyasint"`
	ClientAuth  ClientAuth `cbor:"4,keyasint,omitempty"`
	RedirectURI string     `cbor:"5,keyasint"`
	// SecretGeneration is the generation of the client secret, stored as the Secret RegistrationSecret(Issuer). 0 means no secret.
	SecretGeneration uint64 `cbor:"6,keyasint,omitempty"`
	ExpireTime       int64  `cbor:"7,keyasint,omitempty"` // expiry of the secret in Unix milliseconds, 0: never
	// Scopes were named in the registration request.
	Scopes []string `cbor:"8,keyasint,omitempty"`
	// PossibleEndTime is when the server may forget a public client, in Unix milliseconds, or 0 if nothing suggests that. Unlike ExpireTime,
	// it is only inferred, so the client stays in use for its accounts until the server refuses it.
	PossibleEndTime int64 `cbor:"9,keyasint,omitempty" since:"16"`
}

// PutRegistration records a registration at an issuer. Secret is its sealed client secret, if it came with one.
type PutRegistration struct {
	Time         int64        `cbor:"1,keyasint"`
	Registration Registration `cbor:"2,keyasint"`
	Secret       []byte       `cbor:"3,keyasint,omitempty"`
	Expect       Expect       `cbor:"4,keyasint,omitempty"`
}

// DeleteRegistration removes the registration at Issuer, provided that it still has this ClientID.
type DeleteRegistration struct {
	Issuer   string `cbor:"1,keyasint"`
	ClientID string `cbor:"2,keyasint"`
}

func (c *PutRegistration) apply(tx *txn) (any, error) {
	r := &c.Registration
	if !isValidName(r.Issuer) || !isValidName(r.ClientID) {
		return nil, ErrInvalid
	}
	var before *Meta
	var generation uint64
	if old, ok := store.Get(tx.db, tableRegistrations, r.Issuer); ok {
		before = &old.Meta
		generation = old.SecretGeneration
	}
	if err := stamp(tx, c.Time, &r.Meta, before, c.Expect); err != nil {
		return nil, err
	}
	if err := updateSecret(tx, RegistrationSecret(r.Issuer), generation, r.SecretGeneration, c.Secret); err != nil {
		return nil, err
	}
	put(tx, tableRegistrations, r)
	return nil, nil
}

func (c *DeleteRegistration) apply(tx *txn) (any, error) {
	r, ok := store.Get(tx.db, tableRegistrations, c.Issuer)
	if !ok {
		return nil, ErrNotFound
	}
	if r.ClientID != c.ClientID {
		return nil, ErrConflict
	}
	deleteSecret(tx, RegistrationSecret(c.Issuer))
	remove(tx, tableRegistrations, r)
	return nil, nil
}

// Registration finds a client registration by its key.
func (v View) Registration(key string) (*Registration, bool) {
	return store.Get(v.db, tableRegistrations, key)
}

// RegistrationOf finds the current or retired registration of a client. Some servers return the same client id for every registration
// request. The latest registration then counts, because its secret may have replaced the earlier ones.
func (v View) RegistrationOf(issuer, clientID string) (latest *Registration, ok bool) {
	for r := range store.Lookup(v.db, registrationsByClient, clientID) {
		isAtIssuer := r.Issuer == issuer || strings.HasPrefix(r.Issuer, issuer+"#")
		if isAtIssuer && (latest == nil || r.ModifyIndex > latest.ModifyIndex) {
			latest = r
		}
	}
	return latest, latest != nil
}

// Registrations lists all registrations by issuer.
func (v View) Registrations() iter.Seq[*Registration] {
	return store.All(v.db, tableRegistrations)
}

// RetiredRegistration returns the key under which a replaced registration is stored. It cannot equal an issuer, which has no fragment.
func RetiredRegistration(issuer, clientID string) string { return issuer + "#" + clientID }

// registrations keeps those of both states, because an account can be refreshed only through the client that connected it. Where both have
// a client at an issuer, the archive's is retired. A registration whose secret is lost is left out, and the gateway registers again.
func (m *merge) registrations() error {
	for r := range m.current.Registrations() {
		put(m.tx, tableRegistrations, r)
		m.keepSecret(RegistrationSecret(r.Issuer))
	}
	for r := range m.archive.Registrations() {
		next := *r
		next.Meta = m.restored(r.Meta)
		if now, ok := m.current.Registration(r.Issuer); ok && now.ClientID != r.ClientID {
			next.Issuer = RetiredRegistration(r.Issuer, r.ClientID)
		}
		if _, isKept := m.tx.view().Registration(next.Issuer); isKept {
			continue
		}
		opened, err := m.secretAs(RegistrationSecret(next.Issuer), RegistrationSecret(r.Issuer), r.SecretGeneration)
		if err != nil {
			return err
		}
		if opened {
			put(m.tx, tableRegistrations, &next)
		}
	}
	return nil
}
