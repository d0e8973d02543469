package redaction_test

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/theory/jsonpath/spec"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// maxInner is the maximum depth of JSON nested inside JSON strings that is parsed.
const maxInner = 3

// node is a parsed JSON value that keeps member order and number spelling, so that it can be written back with only the redactions changed.
type node struct {
	kind jsontext.Kind
	// The flag fixed exempts a value from redaction because MCP needs it, as with a cursor. The flag envelope exempts only the
	// member names of an object.
	fixed, envelope bool

	text  string   // the decoded string, or the literal text of any other scalar
	names []string // an object's member names
	items []*node  // an object's member values, or an array's elements
	// index maps member names to their positions. It is built on the first lookup in a large object.
	index map[string]int
	// inner is the JSON object or array that this string contains, or nil.
	inner *node
	// The field by is the redaction rule whose JSONPath matches this value, or nil if no rule does.
	by *rule
}

// parse parses one JSON value. It rejects duplicate member names, because the next parser might pick the unredacted one. It tolerates
// invalid UTF-8, which occurs in truncated strings.
func parse(v jsontext.Value) (*node, error) {
	dec := jsontext.NewDecoder(bytes.NewReader(v), jsontext.AllowInvalidUTF8(true))
	n, err := read(dec, 0, 0)
	if err != nil {
		return nil, err
	}
	if _, err := dec.ReadToken(); err != io.EOF {
		return nil, fmt.Errorf("read JSON: unexpected data after the value")
	}
	return n, nil
}

func read(dec *jsontext.Decoder, depth, within int) (*node, error) {
	if depth > mcp.MaxDepth {
		return nil, fmt.Errorf("read JSON: it nests deeper than %d levels", mcp.MaxDepth)
	}
	token, err := dec.ReadToken()
	if err != nil {
		return nil, fmt.Errorf("read JSON: %w", err)
	}
	n := &node{kind: token.Kind()}
	switch n.kind {
	case '"':
		n.text = token.String()
		n.inner = innerOf(n.text, within)
		return n, nil
	case '{', '[':
	default:
		n.text = token.String()
		return n, nil
	}
	for dec.PeekKind() != '}' && dec.PeekKind() != ']' {
		if n.kind == '{' {
			name, err := dec.ReadToken()
			if err != nil {
				return nil, fmt.Errorf("read JSON: %w", err)
			}
			n.names = append(n.names, name.String())
		}
		item, err := read(dec, depth+1, within)
		if err != nil {
			return nil, err
		}
		n.items = append(n.items, item)
	}
	_, err = dec.ReadToken()
	return n, err
}

// innerOf parses text if it is a JSON object or array, and otherwise returns nil. The parameter within counts how many JSON strings
// already enclose the text.
func innerOf(text string, within int) *node {
	trimmed := strings.TrimLeft(text, " \t\r\n")
	if within == maxInner || trimmed == "" || (trimmed[0] != '{' && trimmed[0] != '[') {
		return nil
	}
	dec := jsontext.NewDecoder(strings.NewReader(text))
	n, err := read(dec, 0, within+1)
	if err != nil {
		return nil
	}
	if _, err := dec.ReadToken(); err != io.EOF {
		return nil
	}
	return n
}

// member returns the named member of an object, or nil.
func (n *node) member(name string) *node {
	if n == nil {
		return nil
	}
	const few = 16
	if len(n.names) <= few {
		if i := slices.Index(n.names, name); i >= 0 {
			return n.items[i]
		}
		return nil
	}
	if n.index == nil {
		n.index = make(map[string]int, len(n.names))
		for i, other := range n.names {
			n.index[other] = i
		}
	}
	if i, ok := n.index[name]; ok {
		return n.items[i]
	}
	return nil
}

// value converts n to the generic form that package jsonpath queries.
func (n *node) value() any {
	switch n.kind {
	case '{':
		o := make(map[string]any, len(n.items))
		for i, name := range n.names {
			o[name] = n.items[i].value()
		}
		return o
	case '[':
		list := make([]any, len(n.items))
		for i, item := range n.items {
			list[i] = item.value()
		}
		return list
	case '"':
		return n.text
	case '0':
		// The error is ignored: a number that is out of range becomes infinity, which JSONPath filters still compare correctly.
		f, _ := strconv.ParseFloat(n.text, 64)
		return f
	case 'n':
		return nil
	default:
		return n.kind == 't'
	}
}

// at returns the descendant of n at the given path, which must be the location of a JSONPath match in n.
func (n *node) at(path spec.NormalizedPath) *node {
	for _, selector := range path {
		switch s := selector.(type) {
		case spec.Name:
			n = n.member(string(s))
		case spec.Index:
			n = n.items[s]
		}
	}
	return n
}
