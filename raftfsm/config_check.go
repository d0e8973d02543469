package raftfsm

import (
	"iter"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Check sends the arguments or the results of calls to an external service, which allows or denies them. It selects calls as a Redaction
// does.
type Check struct {
	Meta      `cbor:"1,keyasint"`
	Name      string            `cbor:"2,keyasint"`
	Labels    map[string]string `cbor:"3,keyasint,omitempty"`
	Agents    []string          `cbor:"4,keyasint,omitempty"`
	Groups    []string          `cbor:"5,keyasint,omitempty"` // user groups, as IDP#NAME
	Upstreams []string          `cbor:"6,keyasint,omitempty"`
	Tools     []string          `cbor:"7,keyasint,omitempty"`
	// Results applies the check to the results of calls instead of to their arguments.
	Results bool   `cbor:"8,keyasint,omitempty"`
	URL     string `cbor:"9,keyasint"`
	// CACert holds PEM certificates to trust besides the system's roots.
	CACert        []byte `cbor:"10,keyasint,omitempty"`
	TimeoutMillis int64  `cbor:"11,keyasint"`
	// Shadow means that the service's decision is reported, but not enforced.
	Shadow bool `cbor:"12,keyasint,omitempty"`
	// AllowOnError lets a call pass during an outage of the service.
	AllowOnError bool `cbor:"13,keyasint,omitempty"`
	// Approver must approve a call for which the service asks for an approval. It has the values of PolicyApproval.By.
	Approver string `cbor:"14,keyasint,omitempty"`
	// Insecure permits plain http to hosts other than loopback.
	Insecure bool `cbor:"15,keyasint,omitempty"`
	// Description is free text for administrators.
	Description string `cbor:"60,keyasint,omitempty"`
}

// PutCheck creates or replaces a check.
type PutCheck struct {
	Time   int64  `cbor:"1,keyasint"`
	Check  Check  `cbor:"2,keyasint"`
	Expect Expect `cbor:"3,keyasint,omitempty"`
}

// DeleteCheck removes a check.
type DeleteCheck struct {
	Name string `cbor:"1,keyasint"`
}

func (c *PutCheck) apply(tx *txn) (any, error) {
	return nil, replace(tx, tableChecks, c.Check.Name, &c.Check, func(r *Check) *Meta { return &r.Meta }, c.Time, c.Expect)
}

func (c *DeleteCheck) apply(tx *txn) (any, error) {
	return nil, removeNamed(tx, tableChecks, c.Name)
}

// Check finds a check by name.
func (v View) Check(name string) (*Check, bool) { return store.Get(v.db, tableChecks, name) }

// Checks lists all checks by name.
func (v View) Checks() iter.Seq[*Check] { return store.All(v.db, tableChecks) }

// WatchChecks fires when any check changes.
func (v View) WatchChecks() Watch { return watchTable(v, tableChecks) }

func (m *merge) checks() error { return restoreAll[Check](m) }
