package mcp

import (
	"bytes"
	"sync"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"
)

// decoder is a pooled JSON decoder. Allocating its tables of member names costs more than parsing a small message.
type decoder struct {
	jsontext.Decoder
	in   bytes.Buffer
	size int
}

var decoders = sync.Pool{New: func() any { return new(decoder) }}

func newDecoder(body []byte, text jsontext.Options) *decoder {
	d := decoders.Get().(*decoder)
	d.in, d.size = *bytes.NewBuffer(body), len(body)
	d.Reset(&d.in, text)
	return d
}

// allowInvalidUTF8 accepts strings with invalid Unicode, such as a string truncated in the middle of a surrogate pair.
var allowInvalidUTF8 = jsontext.AllowInvalidUTF8(true)

// free clears the decoder and returns it to the pool. A decoder that read a large input is discarded, because its tables have grown.
func (d *decoder) free() {
	const short = 16 << 10
	if d.size > short {
		return
	}
	d.in = bytes.Buffer{}
	d.Reset(&d.in)
	decoders.Put(d)
}

// interned interns the strings that most messages contain, to avoid allocating them for each message.
var interned = func() map[string]string {
	m := map[string]string{}
	for _, w := range append(Versions(),
		"jsonrpc", "2.0", "id", "method", "params", "result", "error", "name", "arguments", "_meta", "tools/call", "tools/list",
		MetaProtocolVersion, MetaClientCaps, MetaClientInfo, "resultType", "complete", "content", "structuredContent", "isError", "type", "text",
		"tools", "description", "inputSchema",
	) {
		m[w] = w
	}
	return m
}()

func intern(text []byte) string {
	if w, ok := interned[string(text)]; ok {
		return w
	}
	return string(text)
}

// unquote decodes a JSON string that a decoder has already validated. Invalid Unicode becomes the replacement character.
func unquote(v jsontext.Value) string {
	if bytes.IndexByte(v, '\\') < 0 && utf8.Valid(v) {
		return intern(v[1 : len(v)-1])
	}
	b, _ := jsontext.AppendUnquote(nil, v)
	return string(b)
}
