package raftfsm

import (
	"bytes"
	"iter"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// MaxTools limits the number of tools stored per upstream, because a hostile upstream could list any number.
const MaxTools = 2000

// Tool is the most recently seen definition of an upstream's tool.
type Tool struct {
	Meta     `cbor:"1,keyasint"`
	Upstream string `cbor:"2,keyasint" json:"Upstream"`
	Name     string `cbor:"3,keyasint" json:"Name"`
	// Digest is the SHA-256 of the current definition, and Approved that of the approved one. The first definition is approved automatically,
	// unless the Pin is closed.
	Digest   []byte `cbor:"4,keyasint" json:"Digest"`
	Approved []byte `cbor:"5,keyasint,omitempty" json:"Approved"`
	// InputSchema is the JSON schema of the tool's arguments, or empty if it is too large to store.
	InputSchema []byte `cbor:"6,keyasint,omitempty" json:"InputSchema"`
	ReadOnly    bool   `cbor:"7,keyasint,omitempty" json:"ReadOnly"`
	Destructive bool   `cbor:"8,keyasint,omitempty" json:"Destructive"`
	// ApprovedCopy is the latest copy that KeepApprovedTools made of the approved definition.
	ApprovedCopy *ToolVersion `cbor:"9,keyasint,omitempty" json:"Kept"`
	// Description is the tool's description, truncated by TruncateDescription. It is empty if the tool has none or it was not stored.
	Description string `cbor:"10,keyasint,omitempty" json:"Description"`

	// IsProvisional is set until a complete list has the tool. See config_tool_presence.go.
	IsProvisional bool `cbor:"11,keyasint,omitempty" json:"Provisional,omitempty" since:"16"`
	// ListedWithout names the restricted tools that were missing from the list that settled this tool. ApproveTools clears it.
	ListedWithout []string `cbor:"12,keyasint,omitempty" json:"ListedWithout,omitempty" since:"16"`
	// GoneTime is set while the upstream does not list the tool. ReturnTime is when it last came back. Both are in Unix milliseconds.
	GoneTime   int64 `cbor:"13,keyasint,omitempty" json:"GoneTime,omitempty" since:"16"`
	ReturnTime int64 `cbor:"14,keyasint,omitempty" json:"ReturnTime,omitempty" since:"16"`
}

// ToolID returns the key of a tool. Upstream names cannot contain a slash.
func ToolID(upstream, name string) string { return upstream + "/" + name }

// Changed reports whether the current definition differs from the approved one.
func (t *Tool) Changed() bool { return !bytes.Equal(t.Digest, t.Approved) }

// IsNew reports whether no definition of the tool has ever been approved.
func (t *Tool) IsNew() bool { return len(t.Approved) == 0 }

// PutTools records the current definitions of some of an upstream's tools. Its other tools are left unchanged.
type PutTools struct {
	Time     int64  `cbor:"1,keyasint"`
	Upstream string `cbor:"2,keyasint"`
	Tools    []Tool `cbor:"3,keyasint"`
	// Gone names the tools that a complete list has lacked.
	Gone []string `cbor:"4,keyasint,omitempty" since:"16"`
}

// ApproveTools approves the current definitions of the named tools, which may be none, and closes the upstream's Pin.
type ApproveTools struct {
	Time     int64    `cbor:"1,keyasint"`
	Upstream string   `cbor:"2,keyasint"`
	Names    []string `cbor:"3,keyasint"`
	// Digests are those of the definitions that the approver saw, in the order of Names. If a tool has another one, nothing is approved.
	Digests [][]byte `cbor:"4,keyasint,omitempty"`
}

func (c *PutTools) apply(tx *txn) (any, error) {
	if _, ok := store.Get(tx.db, tableUpstreams, c.Upstream); !ok {
		return nil, ErrNotFound
	}
	isClosed := tx.view().IsPinClosed(c.Upstream)
	known := tx.view().CountDefinitions(c.Upstream)
	markToolsGone(tx, c.Upstream, c.Gone, c.Time)
	for i := range c.Tools {
		t := &c.Tools[i]
		if !isValidName(t.Name) || len(t.Digest) == 0 {
			return nil, ErrInvalid
		}
		t.Upstream = c.Upstream
		t.Approved = t.Digest
		if isClosed {
			t.Approved = nil
		}
		t.ApprovedCopy = nil
		t.GoneTime = 0
		t.ReturnTime = 0
		var before *Meta
		old, isRecorded := tx.view().ToolRecord(c.Upstream, t.Name)
		if isRecorded {
			before = &old.Meta
			t.inheritPresence(old, c.Time)
		}
		if isRecorded && old.HasDefinition() {
			t.Approved = old.Approved
			t.ApprovedCopy = old.ApprovedCopy
		} else if known++; known > MaxTools {
			continue
		}
		if err := stamp(tx, c.Time, &t.Meta, before, nil); err != nil {
			return nil, err
		}
		put(tx, tableTools, t)
	}
	return nil, nil
}

func (c *ApproveTools) apply(tx *txn) (any, error) {
	if len(c.Digests) > 0 && len(c.Digests) != len(c.Names) {
		return nil, ErrInvalid
	}
	for i, name := range c.Names {
		t, ok := tx.view().Tool(c.Upstream, name)
		if !ok {
			return nil, ErrNotFound
		}
		if len(c.Digests) > 0 && !bytes.Equal(c.Digests[i], t.Digest) {
			return nil, ErrConflict
		}
		next := *t
		next.Approved = t.Digest
		next.IsProvisional = false
		next.ListedWithout = nil
		next.ModifyIndex = tx.index
		next.ModifyTime = c.Time
		put(tx, tableTools, &next)
	}
	return nil, closePin(tx, c.Upstream, c.Time)
}

func (t *Tool) id() string { return ToolID(t.Upstream, t.Name) }

// dropTools deletes an upstream's tools.
func dropTools(tx *txn, upstream string) {
	removeEach(tx, tableTools, toolsOf(tx.db, upstream))
}

func toolsOf(db *store.DB, upstream string) iter.Seq[*Tool] {
	return store.Lookup(db, toolsByUpstream, upstream)
}

// Tool finds the recorded definition of a tool, unless the tool has gone.
func (v View) Tool(upstream, name string) (*Tool, bool) {
	if t, ok := v.ToolRecord(upstream, name); ok && !t.IsGone() {
		return t, true
	}
	return nil, false
}

// Tools lists an upstream's recorded tools by name, or those of all upstreams if upstream is empty. It leaves out those that have gone.
func (v View) Tools(upstream string) iter.Seq[*Tool] {
	records := toolsOf(v.db, upstream)
	if upstream == "" {
		records = store.All(v.db, tableTools)
	}
	return func(yield func(*Tool) bool) {
		for t := range records {
			if !t.IsGone() && !yield(t) {
				return
			}
		}
	}
}

// ToolCatalog is the tools of one view. Unlike a View, it may be kept for long, because it holds no other records. The zero value is empty.
type ToolCatalog struct{ db *store.DB }

// ToolCatalog copies no tool.
func (v View) ToolCatalog() ToolCatalog { return ToolCatalog{v.db.Only(tableTools.Schema)} }

// Tool is View.Tool.
func (c ToolCatalog) Tool(upstream, name string) (*Tool, bool) {
	if c.db == nil {
		return nil, false
	}
	return View{db: c.db}.Tool(upstream, name)
}

// WatchTools fires when any recorded tool changes.
func (v View) WatchTools() Watch { return watchTable(v, tableTools) }

func (m *merge) tools() error { return restoreAll[Tool](m) }
