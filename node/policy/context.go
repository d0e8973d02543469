package policy

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/cedar-policy/cedar-go/types"
	"github.com/cedar-policy/cedar-go/x/exp/ast"
	"github.com/cedar-policy/cedar-go/x/exp/eval"
)

// The attributes of Cedar's context record.
const (
	attrArguments   types.String = "arguments"
	attrDecimals    types.String = "decimals"    // the numeric arguments, as decimals
	attrEra         types.String = "era"         // "modern" for MCP 2026-07-28, "legacy" for earlier revisions
	attrNetwork     types.String = "network"     // the caller's address
	attrTime        types.String = "time"        // the time of the decision
	attrOnBehalfOf  types.String = "onBehalfOf"  // the user for whom an agent acts, if there is one
	attrReadOnly    types.String = "readOnly"    // the tool's readOnlyHint annotation
	attrDestructive types.String = "destructive" // the tool's destructiveHint annotation
	attrHeaders     types.String = "headers"     // the client's headers that are forwarded to the upstream
	attrWorkload    types.String = "workload"    // the claims of a workload's token
)

func contextAttributes() []types.String {
	return []types.String{
		attrArguments, attrEra, attrNetwork, attrTime, attrOnBehalfOf, attrReadOnly, attrDestructive, attrHeaders, attrWorkload,
	}
}

// reads is the set of context attributes that a policy reads.
type reads map[types.String]bool

// volatile reports whether the set has an attribute, besides the arguments, that the keys of the caches do not include.
func (r reads) volatile() bool { return r[attrTime] || r[attrHeaders] }

func (r reads) add(more reads) {
	for name := range more {
		r[name] = true
	}
}

// readsOf returns the context attributes that a policy reads. A policy that uses context as a whole counts as reading all of them.
func readsOf(p *ast.Policy) reads {
	found := reads{}
	whole := 0
	ast.Inspect(eval.PolicyToNode(p), func(n ast.IsNode) bool {
		switch v := n.(type) {
		case ast.NodeTypeVariable:
			if v.Name == "context" {
				whole++
			}
		case ast.NodeTypeAccess:
			if isContext(v.Arg) {
				found[v.Value] = true
				whole--
			}
		case ast.NodeTypeHas:
			if isContext(v.Arg) {
				found[v.Value] = true
				whole--
			}
		}
		return true
	})
	if found[attrDecimals] {
		found[attrArguments] = true
	}
	if whole != 0 {
		for _, name := range contextAttributes() {
			found[name] = true
		}
	}
	return found
}

func isContext(n ast.IsNode) bool {
	v, is := n.(ast.NodeTypeVariable)
	return is && v.Name == "context"
}

// context builds the Cedar context of a request. To save work it omits attributes that no policy reads.
func (q *query) context(arguments argumentValues, onBehalfOf types.Value) types.RecordMap {
	c := q.c
	r := &q.Request
	fields := types.RecordMap{attrArguments: arguments.record}
	if c.reads[attrDecimals] {
		fields[attrDecimals] = arguments.decimals
	}
	if c.reads[attrEra] {
		fields[attrEra] = types.String(r.Era)
	}
	if c.reads[attrNetwork] && r.Network.IsValid() {
		fields[attrNetwork] = types.IPAddr(netip.PrefixFrom(r.Network.Unmap().WithZone(""), r.Network.Unmap().BitLen()))
	}
	if c.reads[attrTime] {
		fields[attrTime] = types.NewDatetime(r.Time)
	}
	if r.User != "" {
		fields[attrOnBehalfOf] = onBehalfOf
	}
	if c.reads[attrHeaders] {
		fields[attrHeaders] = uidHeaders
	}
	if c.reads[attrWorkload] {
		fields[attrWorkload] = uidWorkload
	}
	if c.hintReaders != nil {
		readOnly, destructive := c.hints(r)
		fields[attrReadOnly], fields[attrDestructive] = types.Boolean(readOnly), types.Boolean(destructive)
	}
	return fields
}

// Hints holds a tool's readOnlyHint and destructiveHint annotations, if IsSet is true.
type Hints struct{ IsSet, ReadOnly, Destructive bool }

// ReadsHints reports whether any policy of a version reads the annotations of an upstream's tools.
func (e *Engine) ReadsHints(version Version, upstream string) bool {
	c := e.load(version)
	return c.hintReaders != nil && slices.ContainsFunc(c.placesOf(upstream), func(p place) bool { return c.hintReaders[p] != nil })
}

// hints returns the annotations of the requested tool. A tool that the gateway has not seen counts as destructive and not read-only, which
// are the defaults in MCP's ToolAnnotations.
func (c *compiled) hints(r *Request) (readOnly, destructive bool) {
	if r.Action != "tools/call" {
		return true, false
	}
	if r.Hints.IsSet {
		return r.Hints.ReadOnly, r.Hints.Destructive
	}
	if t, ok := c.tools.Tool(r.Upstream, r.Item); ok {
		return t.ReadOnly, t.Destructive
	}
	return false, true
}

func splitUser(id string) (idp, subject string) {
	idp, subject, _ = strings.Cut(id, "#")
	return idp, subject
}
