package pipeline

import (
	"bytes"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Capabilities are a client's MCP capabilities. The zero value declares none.
//
// A call in a session needs their normal form several times, and deriving it takes several passes over the JSON. So that form is derived
// once, when the session begins, and travels in the session id.
type Capabilities struct {
	text         jsontext.Value
	isNormalized bool
}

// DeclaredCapabilities returns the capabilities that a client has sent.
func DeclaredCapabilities(text jsontext.Value) Capabilities { return Capabilities{text: text} }

// NormalizedCapabilities is like DeclaredCapabilities for an earlier result of Request.Capabilities. It must not be given a client's text,
// which would reach upstreams and the keys of caches unchanged.
func NormalizedCapabilities(text jsontext.Value) Capabilities {
	return Capabilities{text: text, isNormalized: len(text) > 0}
}

func (c Capabilities) clone() Capabilities {
	c.text = bytes.Clone(c.text)
	return c
}

// Capabilities returns those of the client's capabilities that the gateway passes on to upstreams, normalized so that equal sets compare
// equal. The caller must not modify them.
func (r *Request) Capabilities() jsontext.Value {
	c := r.Client.Capabilities
	if c.isNormalized {
		return c.text
	}
	return mcp.ClientCapabilities(c.text)
}

// AcceptsURLElicitation reports whether the client can show its user a link.
func (r *Request) AcceptsURLElicitation() bool {
	return mcp.AcceptsRequest(r.Capabilities(), "elicitation/create", jsontext.Value(`{"mode":"url"}`))
}

// MayElicitURL reports whether the result of a stateless client's request may ask the client to show its user a link.
func (r *Request) MayElicitURL() bool {
	return r.AcceptsURLElicitation() && mcp.MayAskForInput(r.Message.Method)
}
