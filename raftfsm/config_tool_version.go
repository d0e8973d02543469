package raftfsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// ToolVersion is a stored copy of one definition of a tool.
type ToolVersion struct {
	Digest      []byte `cbor:"1,keyasint" json:"Digest"`
	InputSchema []byte `cbor:"2,keyasint,omitempty" json:"InputSchema"`
	ReadOnly    bool   `cbor:"3,keyasint,omitempty" json:"ReadOnly"`
	Destructive bool   `cbor:"4,keyasint,omitempty" json:"Destructive"`
	Description string `cbor:"5,keyasint,omitempty" json:"Description"`
}

const maxDescription = 8 << 10

// TruncateDescription truncates a tool's description for storage. It marks the cut, so that approvers see that agents receive more text.
func TruncateDescription(text string) string {
	kept := strings.ToValidUTF8(text[:min(len(text), maxDescription)], "")
	if len(kept) < len(text) {
		return fmt.Sprintf("%s\n[%d more bytes were not kept]", kept, len(text)-len(kept))
	}
	return strings.Clone(kept)
}

// ApprovedVersion returns the approved definition, or nil if no copy of it was kept.
func (t *Tool) ApprovedVersion() *ToolVersion {
	if t.ApprovedCopy == nil || !bytes.Equal(t.ApprovedCopy.Digest, t.Approved) {
		return nil
	}
	return t.ApprovedCopy
}

// NeedsCopy reports whether KeepApprovedTools would copy the tool's definition. A description can arrive after the first copy.
func (t *Tool) NeedsCopy() bool {
	kept := t.ApprovedVersion()
	return t.HasDefinition() && !t.Changed() && (kept == nil || (kept.Description == "" && t.Description != ""))
}

// KeepApprovedTools copies the approved definitions of an upstream's tools, so that a later change can be compared with them. It is a
// command of its own because older nodes apply PutTools and ApproveTools too, and have to end in the same state.
type KeepApprovedTools struct {
	Upstream string `cbor:"1,keyasint"`
}

func (c *KeepApprovedTools) apply(tx *txn) (any, error) {
	for _, t := range slices.Collect(toolsOf(tx.db, c.Upstream)) {
		if !t.NeedsCopy() {
			continue
		}
		next := *t
		next.ModifyIndex = tx.index
		next.ApprovedCopy = &ToolVersion{
			Digest: t.Digest, InputSchema: t.InputSchema, ReadOnly: t.ReadOnly, Destructive: t.Destructive, Description: t.Description,
		}
		put(tx, tableTools, &next)
	}
	return nil, nil
}
