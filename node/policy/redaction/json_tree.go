package redaction

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/theory/jsonpath/spec"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// node is a parsed JSON value that keeps member order and number spelling. Only schemas and the fields that need a tree are parsed so.
type node struct {
	kind  jsontext.Kind
	text  string   // the decoded string, or the literal text of any other scalar
	names []string // an object's member names
	items []*node  // an object's member values, or an array's elements
}

// parse parses one JSON value. It rejects duplicate member names and tolerates invalid UTF-8, as the scanner does.
func parse(v jsontext.Value) (*node, error) {
	dec := jsontext.NewDecoder(bytes.NewReader(v), jsontext.AllowInvalidUTF8(true))
	n, err := read(dec, 0)
	if err != nil {
		return nil, err
	}
	if _, err := dec.ReadToken(); err != io.EOF {
		return nil, fmt.Errorf("read JSON: unexpected data after the value")
	}
	return n, nil
}

func read(dec *jsontext.Decoder, depth int) (*node, error) {
	if depth > mcp.MaxDepth {
		return nil, fmt.Errorf("read JSON: it nests deeper than %d levels", mcp.MaxDepth)
	}
	token, err := dec.ReadToken()
	if err != nil {
		return nil, fmt.Errorf("read JSON: %w", err)
	}
	n := &node{kind: token.Kind()}
	if n.kind != '{' && n.kind != '[' {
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
		item, err := read(dec, depth+1)
		if err != nil {
			return nil, err
		}
		n.items = append(n.items, item)
	}
	_, err = dec.ReadToken()
	return n, err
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
		f, _ := strconv.ParseFloat(n.text, 64) // out-of-range numbers become infinite, which still compares correctly
		return f
	case 'n':
		return nil
	default:
		return n.kind == 't'
	}
}

// plain appends n to dst.
func (n *node) plain(dst []byte) []byte {
	switch n.kind {
	case '"':
		return appendQuoted(dst, n.text)
	case '{', '[':
		dst = append(dst, byte(n.kind))
		for i, item := range n.items {
			if i > 0 {
				dst = append(dst, ',')
			}
			if n.kind == '{' {
				dst = append(appendQuoted(dst, n.names[i]), ':')
			}
			dst = item.plain(dst)
		}
		return append(dst, byte(n.kind)+2) // in ASCII, '}' is '{'+2 and ']' is '['+2
	}
	return append(dst, n.text...)
}

// located holds what fields select in one value of a document.
type located struct {
	field *field // the strongest field that selects the value itself, or nil
	items map[spec.NormalSelector]*located
}

// locate evaluates fields on a tree of the document.
func locate(fields []*field, document string) (*located, error) {
	tree, err := parse(jsontext.Value(document))
	if err != nil {
		return nil, err
	}
	root := new(located)
	value := tree.value()
	for _, f := range fields {
		for path := range f.path.SelectLocated(value).Paths() {
			at := root
			for _, selector := range path {
				if at.items == nil {
					at.items = map[spec.NormalSelector]*located{}
				}
				if at.items[selector] == nil {
					at.items[selector] = new(located)
				}
				at = at.items[selector]
			}
			at.field = stronger(claim{field: at.field}, claim{field: f}).field
		}
	}
	return root, nil
}

// merge adds what other selects in the same value, and returns the sum. Either may be nil.
func (l *located) merge(other *located) *located {
	if l == nil || other == nil {
		return cmp.Or(l, other)
	}
	l.field = stronger(claim{field: l.field}, claim{field: other.field}).field
	if l.items == nil {
		l.items = map[spec.NormalSelector]*located{}
	}
	for selector, item := range other.items {
		l.items[selector] = l.items[selector].merge(item)
	}
	return l
}

// item returns what is selected in a member or element, or nil.
func (l *located) item(name string, index int) *located {
	switch {
	case l == nil:
		return nil
	case index == member:
		return l.items[spec.Name(name)]
	}
	return l.items[spec.Index(index)]
}
