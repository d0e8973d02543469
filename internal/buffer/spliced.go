package buffer

import (
	"bytes"
	"io"
	"slices"
)

// Spliced is a message in three consecutive parts. It lets a message be rewritten around a large part without copying that part.
type Spliced struct{ Head, Insert, Tail []byte }

// Whole returns a message that has only one part.
func Whole(message []byte) Spliced { return Spliced{Head: message} }

// Len returns the length of the message.
func (s Spliced) Len() int { return len(s.Head) + len(s.Insert) + len(s.Tail) }

// IsWhole reports whether Head is the whole message.
func (s Spliced) IsWhole() bool { return len(s.Head) == s.Len() }

// Bytes returns the message in one piece, which is a copy unless the message is whole.
func (s Spliced) Bytes() []byte {
	if s.IsWhole() {
		return s.Head
	}
	return slices.Concat(s.Head, s.Insert, s.Tail)
}

// Reader returns a new reader of the message.
func (s Spliced) Reader() io.Reader {
	if s.IsWhole() { // net/http recognizes this type, and sends the body together with the header
		return bytes.NewReader(s.Head)
	}
	return io.MultiReader(bytes.NewReader(s.Head), bytes.NewReader(s.Insert), bytes.NewReader(s.Tail))
}
