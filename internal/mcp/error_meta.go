package mcp

import (
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// MetaError is the key in a result's _meta under which the gateway describes its own failures. Programs trust the link in it, so this file
// removes the key from upstreams' results. Names match in any case, because Go's encoding/json reads them so.
const MetaError = "sallyport/error"

// WithoutMetaError removes MetaError from a result that ParseObject has accepted. It may modify result.
func WithoutMetaError(result Object) (_ Object, wasRemoved bool) {
	for i, m := range result {
		if !strings.EqualFold(m.Name, "_meta") || m.Value.Kind() != '{' {
			continue
		}
		var probe, copier metaCopier
		if _, _, err := probe.copyMembers(io.Discard, m.Value[1:]); err == nil && !probe.hasDropped {
			continue
		}
		kept := bytes.NewBufferString("{")
		if _, _, err := copier.copyMembers(kept, m.Value[1:]); err != nil { // a name is too long to be examined
			kept.Truncate(1)
		}
		result[i].Value, wasRemoved = append(kept.Bytes(), '}'), true
	}
	return result, wasRemoved
}

// metaCopier streams the members of a _meta object, except MetaError. It buffers only names.
type metaCopier struct {
	// held is the text from the end of the previous value to the end of a name.
	held []byte
	// inValue is true from the end of a name to the end of its value, and isDropping if that name was MetaError.
	inValue, isDropping bool
	hasKept, hasDropped bool
	depth               int // within the value
	inString, escaped   bool
}

// copyMembers consumes p up to the object's closing brace. It returns the offset of that brace, or len(p) if isClosed is false.
func (c *metaCopier) copyMembers(dst io.Writer, p []byte) (n int, isClosed bool, err error) {
	for n < len(p) && err == nil {
		from := n
		switch {
		case c.inValue:
			n, err = c.skipValue(p, n)
			if err == nil && !c.isDropping {
				_, err = dst.Write(p[from:n])
			}
		case c.inString:
			n = c.skipString(p, n)
			c.held = append(c.held, p[from:n]...)
			if !c.inString {
				err = c.endName(dst)
			}
		case p[n] == '}':
			_, err = dst.Write(c.held)
			return n, true, err
		case strings.IndexByte("\", \t\r\n", p[n]) >= 0:
			c.held, c.inString = append(c.held, p[n]), p[n] == '"'
			n++
		default:
			err = fmt.Errorf("%w: a member of _meta has no name", ErrReply)
		}
		if len(c.held) > maxReplyScalar {
			err = fmt.Errorf("%w: a name in _meta has more than %d bytes", ErrReply, maxReplyScalar)
		}
	}
	return n, false, err
}

// skipString returns the offset after the closing quote of the current string, or len(p).
func (c *metaCopier) skipString(p []byte, i int) int {
	if c.escaped {
		c.escaped = false
		return i + 1
	}
	end := closingQuote(p, i)
	if end < 0 {
		c.escaped = endsInEscape(p[i:])
		return len(p)
	}
	c.inString = false
	return end + 1
}

// skipValue returns the offset of the comma or bracket that follows the current value, or len(p).
func (c *metaCopier) skipValue(p []byte, i int) (int, error) {
	const metaDepth = 3 // the message, its result and _meta
	for i < len(p) {
		if c.inString {
			i = c.skipString(p, i)
			continue
		}
		switch b := p[i]; {
		case c.depth == 0 && (b == ',' || b == '}' || b == ']'):
			c.inValue = false
			return i, nil
		case b == '"':
			c.inString = true
		case b == '}', b == ']':
			c.depth--
		case b == '{', b == '[':
			c.depth++
			if metaDepth+c.depth > MaxDepth {
				return i, fmt.Errorf("%w: the body nests too deeply", ErrReply)
			}
		}
		i++
	}
	return i, nil
}

// endName decides on the member whose name is held, and forwards that name if the member stays.
func (c *metaCopier) endName(dst io.Writer) (err error) {
	held := c.held
	if len(held) > maxReplyScalar {
		return nil // copyMembers reports the error, in the same way for a name that arrived in parts
	}
	quoted := held[bytes.IndexByte(held, '"'):]
	name := quoted[1 : len(quoted)-1]
	if bytes.IndexByte(name, '\\') >= 0 {
		name, _ = jsontext.AppendUnquote(nil, quoted) // as in clients, invalid Unicode becomes the replacement character
	}
	c.held, c.inValue, c.isDropping = held[:0], true, bytes.EqualFold(name, []byte(MetaError))
	switch {
	case c.isDropping:
		c.hasDropped = true
		return nil
	case c.hasDropped && !c.hasKept: // this member is now the first, so its comma must go
		held = quoted
	}
	c.hasKept = true
	_, err = dst.Write(held)
	return err
}
