// Package yamltext decodes user-written YAML and JSON without YAML's type surprises. A string field gets exactly the text that was written,
// so 010, 1.10 and True stay unchanged. A number or boolean field also accepts a quoted value.
package yamltext

import (
	"bytes"
	"encoding"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// Place is a position in a file. Line and Column start at 1.
type Place struct{ Line, Column int }

func (p Place) String() string { return fmt.Sprintf("%d:%d", p.Line, p.Column) }

// Error is a syntax error at a position in the file.
type Error struct {
	Place
	Pointer string // the JSON pointer of the value, if known
	Message string
}

func (e *Error) Error() string { return e.Place.String() + ": " + e.Message }

// Document is one YAML or JSON document from a file.
type Document struct {
	value jsontext.Value
	root  string // the JSON pointer of value within the parsed document; it prefixes the keys of both lookup maps
	// places maps JSON pointers to positions. It is computed only when an error needs it.
	places     func() map[string]Place
	lineOffset int               // the number of file lines before this document; added to each position
	written    map[string]string // the source text of scalars whose JSON form differs
}

// FromJSON wraps a JSON value in a Document that has no positions.
func FromJSON(value []byte) *Document {
	return &Document{value: value, places: func() map[string]Place { return nil }}
}

// JSON returns the document with the types that YAML assigns to its values.
func (d *Document) JSON() jsontext.Value { return d.value }

// AsWritten is like JSON, but a number that YAML would alter, such as 2.10, becomes a string with the source text.
func (d *Document) AsWritten() (jsontext.Value, error) {
	var text bytes.Buffer
	in, out := jsontext.NewDecoder(bytes.NewReader(d.value)), jsontext.NewEncoder(&text)
	for {
		token, err := in.ReadToken()
		if err != nil {
			return nil, err
		}
		if written, ok := d.written[d.root+string(in.StackPointer())]; ok && token.Kind() == '0' {
			token = jsontext.String(written)
		}
		if err := out.WriteToken(token); err != nil || in.StackDepth() == 0 {
			return text.Bytes(), err
		}
	}
}

// Place returns the position of the value at a JSON pointer, or of its nearest existing parent.
func (d *Document) Place(pointer string) Place {
	places := d.places()
	for at := d.root + pointer; ; at = at[:strings.LastIndexByte(at, '/')] {
		if place, ok := places[at]; ok || at == "" {
			return Place{place.Line + d.lineOffset, place.Column}
		}
	}
}

// Items returns the documents in a list of the form {"items": [...]}, as commands print it. It returns nil for any other document.
func (d *Document) Items() []*Document {
	var list struct {
		Items []jsontext.Value `json:"items"`
		Kind  string           `json:"kind"`
	}
	if jsonv2.Unmarshal(d.value, &list) != nil || list.Items == nil || (list.Kind != "" && list.Kind != "List") {
		return nil
	}
	items := make([]*Document, len(list.Items))
	for i, value := range list.Items {
		items[i] = &Document{
			value: value, root: fmt.Sprintf("%s/items/%d", d.root, i), places: d.places, lineOffset: d.lineOffset,
			written: d.written,
		}
	}
	return items
}

// Decode unmarshals the document into v, with the conversions that the package comment describes.
func (d *Document) Decode(v any, options ...jsonv2.Options) error {
	texts := jsonv2.JoinUnmarshalers(
		jsonv2.UnmarshalFunc(readTime),
		jsonv2.UnmarshalFromFunc(func(in *jsontext.Decoder, text *string) (err error) {
			*text, err = d.scalar(in)
			return err
		}),
		jsonv2.UnmarshalFromFunc(func(in *jsontext.Decoder, v encoding.TextUnmarshaler) error {
			kind := in.PeekKind()
			text, err := d.scalar(in)
			if err != nil {
				return err
			}
			if err := v.UnmarshalText([]byte(text)); err != nil {
				return &jsonv2.SemanticError{JSONKind: kind, GoType: reflect.TypeOf(v), Err: err}
			}
			return nil
		}),
		jsonv2.UnmarshalFromFunc(quotedBool), jsonv2.UnmarshalFromFunc(quoted[int64]), jsonv2.UnmarshalFromFunc(quoted[uint32]),
	)
	return jsonv2.Unmarshal(d.value, v, append(options, jsonv2.WithUnmarshalers(texts))...)
}

// scalar returns the source text of a number or boolean. For other values it returns ErrUnsupported, which selects default decoding.
func (d *Document) scalar(in *jsontext.Decoder) (string, error) {
	if kind := in.PeekKind(); kind != '0' && kind != 't' && kind != 'f' {
		return "", errors.ErrUnsupported
	}
	value, err := in.ReadValue()
	if err != nil {
		return "", err
	}
	if text, ok := d.written[d.root+string(in.StackPointer())]; ok {
		return text, nil
	}
	return string(value), nil
}

// readTime reads RFC 3339, also with the space that the RFC and YAML allow in place of the T.
func readTime(text []byte, t *time.Time) error {
	return t.UnmarshalJSON(bytes.Replace(text, []byte(" "), []byte("T"), 1))
}

// quoted decodes a number written as a string.
func quoted[T int64 | uint32](in *jsontext.Decoder, number *T) error {
	if in.PeekKind() != '"' {
		return errors.ErrUnsupported
	}
	return jsonv2.UnmarshalDecode(in, number, jsonv2.WithUnmarshalers(nil), jsonv2.StringifyNumbers(true))
}

func quotedBool(in *jsontext.Decoder, v *bool) error {
	if in.PeekKind() != '"' {
		return errors.ErrUnsupported
	}
	text, err := in.ReadToken()
	switch {
	case err != nil:
		return err
	case strings.EqualFold(text.String(), "true"):
		*v = true
	case strings.EqualFold(text.String(), "false"):
		*v = false
	default:
		return &jsonv2.SemanticError{JSONKind: '"', GoType: reflect.TypeFor[bool]()}
	}
	return nil
}
