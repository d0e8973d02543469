package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// Toolset is a selection of tools, prompts and resources with its own endpoint. It grants no permissions.
type Toolset struct {
	Meta    `cbor:"1,keyasint" team:"free"`
	Name    string            `cbor:"2,keyasint" team:"own:toolset"`
	Labels  map[string]string `cbor:"3,keyasint,omitempty" team:"label"`
	Include []ToolsetChoice   `cbor:"4,keyasint,omitempty" team:"free"`
	Items   []ToolsetItem     `cbor:"5,keyasint,omitempty" team:"free"`
	// Description is free text for administrators.
	Description string `cbor:"60,keyasint,omitempty" team:"free"`
}

// ToolsetChoice selects upstreams, and their items that match the patterns. Without patterns it selects all of their items.
type ToolsetChoice struct {
	Upstream  string            `cbor:"1,keyasint,omitempty"` // a pattern; empty: any
	Labels    map[string]string `cbor:"2,keyasint,omitempty"`
	Tools     []string          `cbor:"3,keyasint,omitempty"`
	Prompts   []string          `cbor:"4,keyasint,omitempty"`
	Resources []string          `cbor:"5,keyasint,omitempty"`
}

// ToolsetItem names one tool, prompt or resource as UPSTREAM/NAME, and sets how the tool set presents it.
type ToolsetItem struct {
	Tool        string `cbor:"1,keyasint,omitempty"`
	Prompt      string `cbor:"2,keyasint,omitempty"`
	Resource    string `cbor:"3,keyasint,omitempty"`
	Name        string `cbor:"4,keyasint,omitempty"`
	Description string `cbor:"5,keyasint,omitempty"`
	Pinned      bool   `cbor:"6,keyasint,omitempty"`
}

// PutToolset creates or replaces a tool set.
type PutToolset struct {
	Time    int64   `cbor:"1,keyasint"`
	Toolset Toolset `cbor:"2,keyasint"`
	Expect  Expect  `cbor:"3,keyasint,omitempty"`
}

// DeleteToolset removes a tool set.
type DeleteToolset struct {
	Name string `cbor:"1,keyasint"`
}

func (c *PutToolset) apply(tx *txn) (any, error) {
	return nil, replace(tx, tableToolsets, c.Toolset.Name, &c.Toolset, func(r *Toolset) *Meta { return &r.Meta }, c.Time, c.Expect)
}

func (c *DeleteToolset) apply(tx *txn) (any, error) {
	return nil, removeNamed(tx, tableToolsets, c.Name)
}

// Toolset finds a tool set by name.
func (v View) Toolset(name string) (*Toolset, bool) {
	return store.Get(v.db, tableToolsets, name)
}

// WatchToolsets fires when any tool set changes.
func (v View) WatchToolsets() Watch { return watchTable(v, tableToolsets) }

func (m *merge) toolsets() error { return restoreAll[Toolset](m) }
