package raftfsm

import (
	"crypto/sha256"
	"iter"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Client is an OAuth client that registered itself at this gateway (RFC 7591).
type Client struct {
	Meta         `cbor:"1,keyasint"`
	ID           string     `cbor:"2,keyasint"`
	Name         string     `cbor:"3,keyasint,omitempty"`
	URI          string     `cbor:"4,keyasint,omitempty"`
	RedirectURIs []string   `cbor:"5,keyasint,omitempty"`
	Auth         ClientAuth `cbor:"6,keyasint,omitempty"` // empty: none
	// SecretHash is the SHA-256 of the client secret, or empty if the client has none.
	SecretHash []byte `cbor:"7,keyasint,omitempty"`
	// ExpireTime is when the registration is purged, in Unix milliseconds. Each authorization or refresh extends it.
	ExpireTime int64 `cbor:"8,keyasint"`
}

// PutClient records a client that registers itself.
type PutClient struct {
	Time   int64  `cbor:"1,keyasint"`
	Client Client `cbor:"2,keyasint"`
}

func (c *PutClient) apply(tx *txn) (any, error) {
	n := &c.Client
	if !isValidName(n.ID) || n.ExpireTime <= c.Time || (len(n.SecretHash) != 0 && len(n.SecretHash) != sha256.Size) {
		return nil, ErrInvalid
	}
	if _, ok := store.Get(tx.db, tableClients, n.ID); ok {
		return nil, ErrExists
	}
	if err := stamp(tx, c.Time, &n.Meta, nil, nil); err != nil {
		return nil, err
	}
	put(tx, tableClients, n)
	return nil, nil
}

// ClientIDKeySecret is the id of the Secret that holds the key with which the gateway authenticates the client ids that it issues.
const ClientIDKeySecret = "clients/id-key"

// PutClientIDKey stores ClientIDKeySecret. It fails with ErrExists if there is one, because clients keep their ids indefinitely.
type PutClientIDKey struct {
	Sealed []byte `cbor:"1,keyasint"`
}

func (c *PutClientIDKey) apply(tx *txn) (any, error) {
	if _, ok := store.Get(tx.db, tableSecrets, ClientIDKeySecret); ok {
		return nil, ErrExists
	}
	return nil, putSecret(tx, ClientIDKeySecret, 1, c.Sealed)
}

// extendClient extends a client's registration so that it lasts as long as the client's authorizations.
func extendClient(tx *txn, now int64, id string, until int64) {
	old, ok := store.Get(tx.db, tableClients, id)
	if !ok || old.ExpireTime >= until {
		return
	}
	next := *old
	next.ExpireTime = until
	next.ModifyIndex = tx.index
	next.ModifyTime = now
	put(tx, tableClients, &next)
}

// Client finds a client that registered itself.
func (v View) Client(id string) (*Client, bool) { return store.Get(v.db, tableClients, id) }

// Clients lists the clients that registered themselves by id.
func (v View) Clients() iter.Seq[*Client] { return store.All(v.db, tableClients) }

// clients keeps the registered clients of both states, so that their client ids stay valid. The current state wins.
func (m *merge) clients() error {
	if err := restoreAll[Client](m); err != nil {
		return err
	}
	putAll(m.tx, tableClients, m.current.Clients())
	return m.clientIDKey()
}

// clientIDKey prefers the archive's key. The keys differ only after a restore into a new cluster, whose own key has hardly been used.
func (m *merge) clientIDKey() error {
	isRestored, err := m.secret(ClientIDKeySecret, 1)
	if current, ok := m.current.Secret(ClientIDKeySecret); ok && !isRestored && err == nil {
		put(m.tx, tableSecrets, current)
		return nil
	}
	return err
}
