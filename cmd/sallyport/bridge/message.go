package bridge

import (
	"bytes"
	"encoding/json"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// maxMessage limits one JSON-RPC message in either direction, in bytes.
const maxMessage = 16 << 20

// message is a JSON-RPC message together with its original bytes. The original bytes are what is forwarded, because decoding and
// re-encoding could change ids, large numbers and unknown members.
type message struct {
	mcp.Message
	raw []byte // the message on a single line
}

// parseMessage parses exactly one message.
func parseMessage(data []byte) (message, error) {
	raw, err := singleLine(data)
	if err != nil {
		return message{}, err
	}
	m, err := mcp.ParseEnvelope(raw)
	if err != nil {
		return message{}, err
	}
	return message{*m, raw}, nil
}

// singleLine removes newlines, which would break the framing of the stdio transport. In valid JSON they can only be white space.
func singleLine(data []byte) ([]byte, error) {
	data = bytes.TrimSpace(data)
	if !bytes.ContainsAny(data, "\r\n") {
		return data, nil
	}
	var line bytes.Buffer
	if err := json.Compact(&line, data); err != nil {
		return nil, err
	}
	return line.Bytes(), nil
}

// idKey returns a map key for an id. Strings compare by value and numbers by spelling, so 2^53+1 differs from 2^53, and 1 from "1".
func idKey(id jsontext.Value) string {
	if id.Kind() == '"' {
		return "s" + stringValue(id)
	}
	return "n" + string(id)
}

// isResponseTo reports whether m is the response to the request with this id. A peer that could not read the request's id sends an error
// with a null id or none. That error matches too, because each stream carries only one request.
func (m message) isResponseTo(id jsontext.Value) bool {
	return m.Kind == mcp.Response && (idKey(m.ID) == idKey(id) || (m.Error != nil && !m.HasID()))
}

// failedWith reports whether m is an error response with this code.
func (m message) failedWith(code int) bool {
	return string(member(m.Error, "code")) == strconv.Itoa(code)
}

// withID returns the bytes of a response, filling in id if the response is an error that has none.
func (m message) withID(id jsontext.Value) []byte {
	if m.HasID() {
		return m.raw
	}
	return mcp.Object{}.Set("jsonrpc", mcp.Quote("2.0")).Set("id", id).Set("error", m.Error).JSON()
}

// label returns the method name, truncated for logging.
func (m message) label() string { return truncate(m.Method) }

func truncate(name string) string {
	if len(name) > 100 {
		return name[:100] + "..."
	}
	return name
}

// member returns the raw value of an object's member, or nil if the member is missing or the object is invalid.
func member(object jsontext.Value, name string) jsontext.Value {
	members := mcp.ObjectOrEmpty(object)
	return members.Get(name)
}

// stringValue returns the value of a JSON string, or "" for any other JSON value.
func stringValue(raw jsontext.Value) string {
	var value string
	_ = json.Unmarshal(raw, &value)
	return value
}
