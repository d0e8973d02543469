package mcp

import (
	"bytes"
	"crypto/rand"
	"slices"
)

// MinOutlined is the size from which a response is worth an Outline.
const MinOutlined = 2 << 10

// minCut is the size from which a value is cut out.
const minCut = 128

// Outline is the response to a tool call or resources/read with placeholders instead of its payload: the text and data of its content,
// and its structuredContent. The gateway parses, prefixes, seals and translates the outline, so that it looks at the payload only once.
type Outline struct {
	body, text []byte
	result     []byte // the part of body
	structured []byte // the part of result
	// placeholder is a random JSON string, which an upstream cannot guess and so cannot use to move or repeat a value.
	placeholder []byte
	cuts        [][]byte
}

// NewOutline returns the outline of a response. It returns nil if the response has no payload or is malformed.
func NewOutline(body []byte) *Outline { return newOutline(body, "") }

// NewListOutline is NewOutline for the response to a list method, whose payload is the result's member with the items, such as "tools".
func NewListOutline(body []byte, member string) *Outline { return newOutline(body, member) }

func newOutline(body []byte, listMember string) *Outline {
	s := outliner{Outline: Outline{body: body, placeholder: Quote(rand.Text())}, listMember: listMember}
	if !s.value(atMessage, 0) || len(s.cuts) == 0 {
		return nil
	}
	s.text = append(s.text, body[s.copied:]...)
	return &s.Outline
}

// Text returns the response with placeholders.
func (o *Outline) Text() []byte { return o.text }

// Result returns the response's result with its whole payload, which has not been validated. The caller must not keep it.
func (o *Outline) Result() []byte { return o.result }

// StructuredContent returns that member of Result. It returns nil if the member is absent, or if its name is written with escapes, in
// which case Text has the value.
func (o *Outline) StructuredContent() []byte { return o.structured }

// Items returns the items that NewListOutline has cut out, which have not been validated. The caller must not keep them.
func (o *Outline) Items() []byte { return o.cuts[0] }

// Fill returns the parts of text with the payload put back, which the caller must not keep. text is o.Text(), or was derived from it
// without reordering the placeholders.
func (o *Outline) Fill(text []byte) [][]byte {
	if bytes.Equal(text, o.text) {
		return [][]byte{o.body}
	}
	parts := make([][]byte, 0, 2*len(o.cuts)+1)
	for _, cut := range o.cuts {
		before, after, found := bytes.Cut(text, o.placeholder)
		if !found {
			break
		}
		parts, text = append(parts, before, cut), after
	}
	return append(parts, text)
}

// position is where in a response a value is.
type position int

const (
	atOther position = iota
	atMessage
	atResult
	atBlocks // content or contents
	atBlock  // one of those, or the resource that it embeds
	atPayload
	atStructured // the payload in structuredContent
)

// member returns the position of an object's member. A name that is written with escapes is not recognized, so its value stays in place.
func (s *outliner) member(at position, name []byte) position {
	is := func(names ...string) bool { return slices.Contains(names, string(name)) }
	switch {
	case at == atMessage && is("result"):
		return atResult
	case at == atResult && s.listMember != "":
		if is(s.listMember) {
			return atPayload
		}
	case at == atResult && is("content", "contents"):
		return atBlocks
	case at == atBlock && is("resource"):
		return atBlock
	case at == atResult && is("structuredContent"):
		return atStructured
	case at == atBlock && is("text", "data", "blob"):
		return atPayload
	}
	return atOther
}

// outliner builds an Outline. It checks only as much syntax as it needs, since the outline is parsed afterwards.
type outliner struct {
	Outline
	listMember     string // empty unless the response is a list
	offset, copied int    // how far body has been read, and how far it has been copied to text
}

// peek skips white space and separators, and returns the next byte, or 0 at the end.
func (s *outliner) peek() byte {
	for ; s.offset < len(s.body); s.offset++ {
		switch c := s.body[s.offset]; c {
		case ' ', '\t', '\r', '\n', ',', ':':
		default:
			return c
		}
	}
	return 0
}

// value reads one value, which is inside depth objects and arrays. It returns false if that is malformed.
func (s *outliner) value(at position, depth int) bool {
	switch c := s.peek(); {
	case depth >= MaxDepth:
		return false
	case c == '[' && at == atBlocks:
		for s.offset++; s.peek() != ']'; {
			if !s.value(atBlock, depth+1) {
				return false
			}
		}
	case c == '{' && (at == atMessage || at == atResult || at == atBlock):
		opening := s.offset
		for s.offset++; s.peek() != '}'; {
			start := s.offset
			if s.peek() != '"' || !s.skip(depth) || !s.value(s.member(at, s.body[start+1:s.offset-1]), depth+1) {
				return false
			}
		}
		if at == atResult {
			s.result = s.body[opening : s.offset+1]
		}
	default:
		start := s.offset
		if !s.skip(depth) {
			return false
		}
		if at == atStructured {
			s.structured = s.body[start:s.offset]
		}
		if (at == atPayload || at == atStructured) && s.offset-start >= minCut {
			s.text = append(append(s.text, s.body[s.copied:start]...), s.placeholder...)
			s.cuts, s.copied = append(s.cuts, s.body[start:s.offset]), s.offset
		}
		return true
	}
	s.offset++
	return true
}

func (s *outliner) skip(depth int) bool {
	switch s.peek() {
	case 0, '}', ']':
		return false
	case '"':
		s.offset = closingQuote(s.body, s.offset+1) + 1
		return s.offset > 0
	case '{', '[':
		end, _, inString := skipNested(s.body, s.offset+1, depth+1, depth+1)
		s.offset = end + 1
		return !inString && end < len(s.body) && (s.body[end] == '}' || s.body[end] == ']')
	}
	length := bytes.IndexAny(s.body[s.offset:], ",}] \t\r\n\"{[")
	s.offset += length
	return length > 0
}
