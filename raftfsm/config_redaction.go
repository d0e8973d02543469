package raftfsm

import (
	"iter"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Redaction is a rule that hides data from some callers. An empty Agents, Groups, Upstreams or Tools list matches everything. If both
// Agents and Groups are set, a match in either is enough.
type Redaction struct {
	Meta      `cbor:"1,keyasint" team:"free"`
	Name      string            `cbor:"2,keyasint" team:"own:redaction"`
	Labels    map[string]string `cbor:"3,keyasint,omitempty" team:"label"`
	Agents    []string          `cbor:"4,keyasint,omitempty" team:"free"`
	Groups    []string          `cbor:"5,keyasint,omitempty" team:"free"` // user groups, as IDP#NAME
	Upstreams []string          `cbor:"6,keyasint,omitempty" team:"own:upstream"`
	Tools     []string          `cbor:"7,keyasint,omitempty" team:"free"`
	// Arguments applies the rule to the arguments sent to upstreams instead of to their results.
	Arguments bool `cbor:"8,keyasint,omitempty" team:"free"`
	// Fields holds JSONPath queries (RFC 9535). Classes names built-in patterns, and Patterns holds custom ones.
	Fields   []string           `cbor:"9,keyasint,omitempty" team:"free"`
	Classes  []string           `cbor:"10,keyasint,omitempty" team:"free"`
	Patterns []RedactionPattern `cbor:"11,keyasint,omitempty" team:"free"`
	Action   RedactionAction    `cbor:"12,keyasint" team:"free"`
	// HashKey is the key for RedactionHash. It is sealed with KeyringSession and bound to HashKeyKind, Name and generation 1.
	HashKey []byte `cbor:"13,keyasint,omitempty" team:"free"`
	// Description is free text for administrators.
	Description string `cbor:"60,keyasint,omitempty" team:"free"`
}

// HashKeyKind is the record kind to which a sealed Redaction.HashKey is bound.
const HashKeyKind = "redaction"

// RedactionPattern is a named regular expression (RE2) that matches sensitive data.
type RedactionPattern struct {
	Name       string `cbor:"1,keyasint"`
	Expression string `cbor:"2,keyasint"`
}

// RedactionAction is the action that a rule takes on matching data.
type RedactionAction string

// The actions, the mildest first.
const (
	RedactionHash   RedactionAction = "hash"   // replace the data with a keyed hash, so that equal values stay equal
	RedactionMask   RedactionAction = "mask"   // replace the data with a placeholder
	RedactionRemove RedactionAction = "remove" // delete the data
	RedactionRefuse RedactionAction = "refuse" // refuse the whole call
)

// PutRedaction creates or replaces a redaction.
type PutRedaction struct {
	Time      int64     `cbor:"1,keyasint"`
	Redaction Redaction `cbor:"2,keyasint"`
	Expect    Expect    `cbor:"3,keyasint,omitempty"`
}

// DeleteRedaction removes a redaction.
type DeleteRedaction struct {
	Name string `cbor:"1,keyasint"`
}

func (c *PutRedaction) apply(tx *txn) (any, error) {
	if err := checkSealingKey(tx, KeyringSession, c.Redaction.HashKey); err != nil {
		return nil, err
	}
	return nil, replace(tx, tableRedactions, c.Redaction.Name, &c.Redaction, func(r *Redaction) *Meta { return &r.Meta }, c.Time, c.Expect)
}

func (c *DeleteRedaction) apply(tx *txn) (any, error) {
	return nil, removeNamed(tx, tableRedactions, c.Name)
}

// Redaction finds a redaction by name.
func (v View) Redaction(name string) (*Redaction, bool) {
	return store.Get(v.db, tableRedactions, name)
}

// Redactions lists all redactions by name.
func (v View) Redactions() iter.Seq[*Redaction] { return store.All(v.db, tableRedactions) }

// WatchRedactions fires when any redaction changes.
func (v View) WatchRedactions() Watch { return watchTable(v, tableRedactions) }

// redactions restores the redaction rules. A rule whose hash key is lost masks instead of hashing until it is applied again.
func (m *merge) redactions() error { return restoreAll[Redaction](m) }
