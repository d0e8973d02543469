package content

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash/maphash"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/memlimit"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/gateway/repair"
)

const (
	// itemOverhead and toolOverhead estimate the memory of an Item and a Tool, apart from their strings.
	itemOverhead, toolOverhead = 64, 128
	// maxToolBytes limits the total length of a known tool's name and header parameters, which an upstream can make as long as it likes.
	maxToolBytes = 4 << 10
)

// Page holds the items of one list result.
type Page struct {
	Digest Digest
	// ShortHash identifies the items to other nodes and in cursors, so its form must not change.
	ShortHash string
	// IsModern is the era in which the upstream has listed the items.
	IsModern bool
	Items    []Item
	// Bytes is the length of the items as JSON.
	Bytes int64
	// Tools is nil unless the page lists tools.
	Tools *Tools
	// HasViewDomain is set if an item has the member _meta.ui.domain of MCP Apps.
	HasViewDomain bool

	text jsontext.Value // the array, of which the texts of the items are parts
	size int
}

// textKey finds a page many times faster than its digest does. Two texts can have the same key, so the page's text must be compared.
type textKey struct {
	hash     uint64
	member   string
	isModern bool
}

// Item is a tool, prompt or resource as the upstream defines it.
type Item struct {
	Name    string // or its URI
	IsNamed bool
	Text    jsontext.Value
	Tool    *Tool // nil for other items
	// Repaired is nil if all clients can read Text.
	Repaired *repair.Forms
}

// TextFor returns the item in a form that a client of an era can read, or the reason why it must be left out.
func (i Item) TextFor(era string) (jsontext.Value, error) {
	switch {
	case i.Repaired == nil:
		return i.Text, nil
	case era == "modern":
		return i.Repaired.Modern, i.Repaired.Err
	}
	return i.Repaired.Legacy, i.Repaired.Err
}

// Tool is what calls and policies need to know about a tool's definition.
type Tool struct {
	// Digest is a hash of the definition in canonical JSON, so whitespace and key order do not change it.
	Digest                  Digest
	ReadOnly, Destructive   bool
	HasDescription, HasView bool
	// Params are the arguments that a call must repeat in Mcp-Param headers (MCP 2026-07-28).
	Params []mcp.Param
}

// Size estimates the memory of a tool that is stored under a name.
func (t *Tool) Size(name string) int {
	size := toolOverhead + len(name)
	for _, p := range t.Params {
		size += len(p.Header) + len(p.At)
	}
	return size
}

// Tools holds the tools of a page without their definitions, so that it can be kept for longer.
type Tools struct {
	ByName   map[string]*Tool
	HasViews bool
	Size     int
}

// Parse returns the page for a JSON array, and parses it only if it is new. member is the array's name in the result, such as "tools".
func (s *Store) Parse(member string, array jsontext.Value, isModern bool) (*Page, error) {
	key := textKey{maphash.Bytes(s.seed, array), member, isModern}
	candidate, _ := s.byText.Get(key)
	if known, ok := s.pages.Get(candidate); ok && bytes.Equal(known.text, array) {
		return known, nil
	}
	page, err := s.parsePage(member, array, isModern)
	if err != nil {
		return nil, err
	}
	s.byText.Put(key, page.Digest)
	return page, nil
}

func (s *Store) parsePage(member string, array jsontext.Value, isModern bool) (*Page, error) {
	sum := sha256.Sum256(array)
	digest := Digest(sha256.Sum256(fmt.Appendf(sum[:], "%s %t", member, isModern)))
	if known, ok := s.pages.Get(digest); ok {
		return known, nil
	}
	array = array.Clone()
	texts, err := mcp.ParseArray(array)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", mcp.ErrReply, member, err)
	}
	page := &Page{Digest: digest, ShortHash: hex.EncodeToString(sum[:8]), IsModern: isModern, text: array, size: overhead + len(array)}
	page.Bytes = int64(len(array))
	page.Items = make([]Item, len(texts))
	for i, text := range texts {
		definition := mcp.ObjectOrEmpty(text) // any other value has no name, and is therefore shown to no caller
		item := &page.Items[i]
		item.Text = text
		item.Name, item.IsNamed = definition.Text(prefix.KeyOf(member))
		page.HasViewDomain = page.HasViewDomain || hasViewDomain(definition)
		page.size += itemOverhead + len(item.Name)
		if member == "tools" {
			parsed := s.parseTool(text, definition)
			item.Tool = parsed.tool
			item.Repaired = parsed.repaired
			page.size += item.Tool.Size("")
		} else {
			item.Repaired = repair.Entry(member, text)
		}
		page.size += item.Repaired.Size()
	}
	if member == "tools" {
		page.Tools = toolsOf(page.Items)
	}
	if page.size <= memlimit.Pages.Bytes()/4 { // a larger one would evict the pages of all other upstreams
		s.pages.PutSized(digest, page, page.size, 0)
	}
	return page, nil
}

func hasViewDomain(definition mcp.Object) bool {
	meta := definition.Get("_meta")
	return meta != nil && mcp.ObjectOrEmpty(mcp.ObjectOrEmpty(meta).Get("ui")).Get("domain") != nil
}

// parsedTool keeps the repaired definitions out of Tool, which outlives its page.
type parsedTool struct {
	tool     *Tool
	repaired *repair.Forms
}

// parseTool parses a definition once for all pages, because the lists of two accounts often differ in only a few tools.
func (s *Store) parseTool(text jsontext.Value, definition mcp.Object) parsedTool {
	key := Digest(sha256.Sum256(text))
	if known, ok := s.tools.Get(key); ok {
		return known
	}
	description, _ := definition.Text("description")
	tool := &Tool{Digest: canonicalDigest(definition), HasDescription: description != "", HasView: prefix.HasView(definition)}
	// Ignore invalid x-mcp-header annotations here; they are checked when the tool is listed to a client.
	tool.Params, _ = mcp.ToolParams(definition.Get("inputSchema"))
	tool.ReadOnly, tool.Destructive = mcp.Hints(definition)
	parsed := parsedTool{tool, repair.Entry("tools", text)}
	s.tools.PutSized(key, parsed, tool.Size("")+parsed.repaired.Size()+overhead, unusedLifetime)
	return parsed
}

func toolsOf(items []Item) *Tools {
	tools := &Tools{ByName: make(map[string]*Tool, len(items)), Size: overhead}
	for _, item := range items {
		if size := item.Tool.Size(item.Name); item.IsNamed && size <= toolOverhead+maxToolBytes {
			tools.ByName[item.Name] = item.Tool
			tools.HasViews = tools.HasViews || item.Tool.HasView
			tools.Size += size
		}
	}
	return tools
}

func canonicalDigest(definition mcp.Object) Digest {
	text := definition.JSON()
	if err := text.Canonicalize(); err != nil {
		text = definition.JSON() // canonicalizing fails for some numbers, so hash the JSON as it is
	}
	return sha256.Sum256(text)
}
