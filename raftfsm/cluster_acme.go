package raftfsm

import (
	"iter"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// ACMEAccount is the cluster's account at one ACME server. Its key is the Secret ACMESecret(Directory).
type ACMEAccount struct {
	Directory string `cbor:"1,keyasint"`
	URL       string `cbor:"2,keyasint,omitempty"` // empty until the server has registered the key
	Email     string `cbor:"3,keyasint,omitempty"`
}

// ACMESecret is the id of the account key for an ACME server.
func ACMESecret(directory string) string { return "acme/" + directory }

// ACMEOrder is a node's latest request for a certificate, and its latest certificate. It holds no secret. Times are Unix milliseconds.
type ACMEOrder struct {
	Meta      `cbor:"1,keyasint"`
	Node      string   `cbor:"2,keyasint"`
	Directory string   `cbor:"3,keyasint"`
	Names     []string `cbor:"4,keyasint,omitempty"`
	// CSR is set while the order is open. URL is set once the ACME server has created the order, so that the next leader can resume it.
	CSR           []byte         `cbor:"5,keyasint,omitempty"`
	URL           string         `cbor:"6,keyasint,omitempty"`
	ChallengeType string         `cbor:"7,keyasint,omitempty"`
	Challenge     *ACMEChallenge `cbor:"8,keyasint,omitempty"`
	Failure       ACMEFailure    `cbor:"9,keyasint"`
	Issued        ACMEIssued     `cbor:"10,keyasint"`
	// ExtraTimes records when the node recently received certificates outside its renewal schedule.
	ExtraTimes []int64 `cbor:"11,keyasint,omitempty"`
}

// Open reports whether the leader still has to complete the order.
func (o *ACMEOrder) Open() bool { return len(o.CSR) > 0 }

// ACMEChallenge is the challenge that nodes respond to while the ACME server validates a name.
type ACMEChallenge struct {
	Name             string `cbor:"1,keyasint"`
	Token            string `cbor:"2,keyasint"`
	KeyAuthorization string `cbor:"3,keyasint"`
}

// ACMEFailure describes the failed attempts since the last certificate.
type ACMEFailure struct {
	Count     int    `cbor:"1,keyasint,omitempty"`
	Error     string `cbor:"2,keyasint,omitempty"`
	Name      string `cbor:"3,keyasint,omitempty"` // the name that the server rejected or could not validate, if that was the cause
	RetryTime int64  `cbor:"4,keyasint,omitempty"`
}

// ACMEIssued is a certificate with its renewal schedule.
type ACMEIssued struct {
	Directory string   `cbor:"1,keyasint,omitempty"`
	Chain     [][]byte `cbor:"2,keyasint,omitempty"` // DER, leaf first
	RenewTime int64    `cbor:"3,keyasint,omitempty"`
	CheckTime int64    `cbor:"4,keyasint,omitempty"` // when to fetch renewal information again; 0: never
}

// PutACMEAccount creates an account with its sealed Key or, without a Key, changes it.
type PutACMEAccount struct {
	Account ACMEAccount `cbor:"1,keyasint"`
	Key     []byte      `cbor:"2,keyasint,omitempty"`
}

// PutACMEOrder creates or replaces the order of a node.
type PutACMEOrder struct {
	Time   int64     `cbor:"1,keyasint"`
	Order  ACMEOrder `cbor:"2,keyasint"`
	Expect Expect    `cbor:"3,keyasint,omitempty"`
}

// DeleteACMEOrder removes the order of a node.
type DeleteACMEOrder struct {
	Node string `cbor:"1,keyasint"`
}

func (c *PutACMEAccount) apply(tx *txn) (any, error) {
	_, exists := store.Get(tx.db, tableACMEAccounts, c.Account.Directory)
	switch {
	case !isValidName(c.Account.Directory):
		return nil, ErrInvalid
	case exists && len(c.Key) > 0:
		return nil, ErrExists
	case !exists:
		if err := putSecret(tx, ACMESecret(c.Account.Directory), 1, c.Key); err != nil {
			return nil, err
		}
	}
	put(tx, tableACMEAccounts, &c.Account)
	return nil, nil
}

func (c *PutACMEOrder) apply(tx *txn) (any, error) {
	if _, ok := store.Get(tx.db, tableNodes, c.Order.Node); !ok {
		return nil, ErrNotFound
	}
	return nil, replace(tx, tableACMEOrders, c.Order.Node, &c.Order, func(o *ACMEOrder) *Meta { return &o.Meta }, c.Time, c.Expect)
}

func (c *DeleteACMEOrder) apply(tx *txn) (any, error) {
	return nil, removeNamed(tx, tableACMEOrders, c.Node)
}

// ACMEAccount finds the account at a server.
func (v View) ACMEAccount(directory string) (*ACMEAccount, bool) {
	return store.Get(v.db, tableACMEAccounts, directory)
}

// ACMEOrder finds the order of a node.
func (v View) ACMEOrder(node string) (*ACMEOrder, bool) {
	return store.Get(v.db, tableACMEOrders, node)
}

// ACMEOrders lists all orders by node.
func (v View) ACMEOrders() iter.Seq[*ACMEOrder] { return store.All(v.db, tableACMEOrders) }

// WatchACMEOrders fires when any order changes.
func (v View) WatchACMEOrders() Watch { return watchTable(v, tableACMEOrders) }

// acmeOrders keeps the current orders: they belong to the nodes, which a restore keeps too.
func (m *merge) acmeOrders() error {
	putAll(m.tx, tableACMEOrders, m.current.ACMEOrders())
	return nil
}

// acmeAccounts keeps registered accounts and restores the others: CAA records and external account bindings refer to an account.
func (m *merge) acmeAccounts() error {
	for a := range store.All(m.current.db, tableACMEAccounts) {
		if s, ok := m.current.Secret(ACMESecret(a.Directory)); ok {
			put(m.tx, tableSecrets, s)
		}
		put(m.tx, tableACMEAccounts, a)
	}
	for a := range store.All(m.archive.db, tableACMEAccounts) {
		if here, ok := m.current.ACMEAccount(a.Directory); ok && here.URL != "" {
			continue
		}
		restored, err := m.secret(ACMESecret(a.Directory), 1)
		if err == nil && restored {
			put(m.tx, tableACMEAccounts, a)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
