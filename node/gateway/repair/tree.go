package repair

import (
	"net/url"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// node is a parsed JSON value. A schema is parsed once, because splitting each level again would take quadratic time.
type node struct {
	kind     jsontext.Kind
	text     string   // of a string
	children []*node  // of an array or object
	names    []string // of an object's children
	members  map[string]*node
}

func readNode(decoder *jsontext.Decoder) (*node, error) {
	token, err := decoder.ReadToken()
	if err != nil {
		return nil, err
	}
	n := &node{kind: token.Kind()}
	switch n.kind {
	case '"':
		n.text = token.String()
	case '{':
		n.members = map[string]*node{}
		err = n.readChildren(decoder, '}')
	case '[':
		err = n.readChildren(decoder, ']')
	}
	return n, err
}

func (n *node) readChildren(decoder *jsontext.Decoder, closing jsontext.Kind) error {
	for decoder.PeekKind() != closing {
		if n.kind == '{' {
			name, err := decoder.ReadToken()
			if err != nil {
				return err
			}
			n.names = append(n.names, name.String())
		}
		child, err := readNode(decoder)
		if err != nil {
			return err
		}
		if n.kind == '{' {
			n.members[n.names[len(n.children)]] = child
		}
		n.children = append(n.children, child)
	}
	_, err := decoder.ReadToken()
	return err
}

// find returns the value at a JSON pointer that is written as a URI's fragment (RFC 6901, section 6), or nil.
func (n *node) find(pointer string) *node {
	for _, escaped := range strings.Split(pointer, "/")[1:] {
		name, err := url.PathUnescape(escaped)
		if err != nil || n == nil {
			return nil
		}
		n = n.child(strings.ReplaceAll(strings.ReplaceAll(name, "~1", "/"), "~0", "~"))
	}
	return n
}

func (n *node) child(name string) *node {
	if n.kind != '[' {
		return n.members[name]
	}
	i, err := strconv.Atoi(name)
	if err != nil || i < 0 || i >= len(n.children) || strconv.Itoa(i) != name {
		return nil
	}
	return n.children[i]
}

// all reports whether every child of n passes a test.
func (n *node) all(test func(*node) bool) bool {
	for _, child := range n.children {
		if !test(child) {
			return false
		}
	}
	return true
}
