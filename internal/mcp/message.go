// Package mcp implements the wire format of the Model Context Protocol for a gateway. It parses JSON-RPC envelopes without decoding the
// payloads that are only forwarded, checks MCP headers, and reads and writes server-sent events.
//
// The protocol has two eras: legacy revisions (up to 2025-11-25) use initialize and sessions, and modern ones (from 2026-07-28) are
// stateless.
package mcp

import (
	"bytes"

	"github.com/go-json-experiment/json/jsontext"
)

// MaxDepth limits the nesting of a message. It is generous because a document tree in JSON takes two levels per node.
const MaxDepth = 512

const (
	maxMethod = 128
	maxFilter = 1000 // the most resources or tasks that one subscription may name
	// maxFilterMembers limits the members of a subscription's filter. MCP defines only a few, and extensions may add some.
	maxFilterMembers = 64
)

// Kind is the type of a JSON-RPC message.
type Kind int

// The kinds of messages.
const (
	Request Kind = iota + 1
	Notification
	Response
)

// Message is a parsed JSON-RPC message. Its jsontext.Value fields are unmodified slices of the original body.
type Message struct {
	Kind   Kind
	ID     jsontext.Value // exactly as sent; nil for a notification
	Method string
	params jsontext.Value // nil if absent
	// isSpliced is set if params has an empty object in the place of Arguments.
	isSpliced bool
	// Result and Error are set in a response.
	Result jsontext.Value
	Error  jsontext.Value
	// IsIrregular is set if the body holds something that Encode would leave out, such as an unknown member of the envelope.
	IsIrregular bool

	// The members of params that the gateway uses.
	Name         string // the tool of tools/call, or the prompt of prompts/get
	URI          string // the resource that a resources/... request names
	TaskID       string
	Cursor       string
	Level        string // the log level that logging/setLevel requests
	Version      string // the protocolVersion of an initialize request
	RequestState string
	HasState     bool // requestState is present, possibly empty
	HasTask      bool // params.task is present, which asks to run the call as a task (MCP 2025-11-25)
	Arguments    jsontext.Value
	Ref          Ref // the prompt or resource that a completion/complete request is about
	CancelID     jsontext.Value
	Meta         Meta
	HasInput     bool           // inputResponses is present
	Filter       jsontext.Value // the notifications that a subscriptions/listen request asks for
	// Subscriptions are the resource URIs in Filter.
	Subscriptions []string
	// TaskIDs are the task ids in Filter.
	TaskIDs []string
}

// Meta holds the members of params._meta that the gateway uses.
type Meta struct {
	Raw             jsontext.Value
	ProtocolVersion string
	LogLevel        string
	ProgressToken   jsontext.Value
	TraceParent     string
	// ClientCapabilities is nil if the request declares none.
	ClientCapabilities jsontext.Value
}

// Ref identifies the prompt or resource of a completion request.
type Ref struct {
	Type string `json:"type"`
	Name string `json:"name,omitempty"`
	URI  string `json:"uri,omitempty"`
}

// SameID reports whether two JSON-RPC ids are equal. It tolerates servers that echo an id with other escapes, or a number as a string.
func SameID(a, b jsontext.Value) bool {
	if bytes.Equal(a, b) {
		return true
	}
	if len(a) == 0 || len(b) == 0 {
		return false
	}
	return (a.Kind() == '"' || b.Kind() == '"') && plainID(a) == plainID(b)
}

func plainID(id jsontext.Value) string {
	if id.Kind() == '"' {
		return unquote(id)
	}
	return string(id)
}

// Item returns the tool name, prompt name or resource URI that policies evaluate for the request.
func (m *Message) Item() string {
	switch m.Method {
	case "tools/call", "prompts/get":
		return m.Name
	case "resources/read", "resources/subscribe", "resources/unsubscribe", "skills/get":
		return m.URI
	case "completion/complete":
		if m.Ref.Type == "ref/resource" {
			return m.Ref.URI
		}
		return m.Ref.Name
	}
	return ""
}
