package mcp

import (
	"net/http"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
)

// Envelope is the client metadata that every request of MCP 2026-07-28 carries in _meta.
type Envelope struct {
	Client       jsontext.Value // the client's name and version
	Capabilities jsontext.Value
	LogLevel     string
}

// Request returns the headers and body of a request of MCP 2026-07-28. params may be nil.
func (e Envelope) Request(id jsontext.Value, method string, params Object) (http.Header, buffer.Spliced) {
	meta, err := ParseObject(params.Get("_meta"))
	if err != nil {
		meta = Object{}
	}
	meta = meta.Set(MetaProtocolVersion, Quote(LatestModern)).Set(MetaClientInfo, e.Client).Set(MetaClientCaps, e.Capabilities)
	if e.LogLevel != "" {
		meta = meta.Set(MetaLogLevel, Quote(e.LogLevel))
	}
	params = params.Set("_meta", meta.JSON())
	h := http.Header{HeaderVersion: {LatestModern}, HeaderMethod: {method}}
	if member, named := nameMember(method); named {
		name, _ := params.Text(member)
		h.Set(HeaderName, EncodeHeaderValue(name))
	}
	return h, SplicedRequest(id, method, params)
}

// ModernResult translates a result of an earlier revision for a client of MCP 2026-07-28. It marks lists and resources as uncacheable,
// because the earlier results have no TTL.
func ModernResult(method string, result Object) Object {
	if _, list := IsList(method); list || method == "resources/read" {
		result = result.Set("ttlMs", jsontext.Value("0")).Set("cacheScope", jsontext.Value(`"private"`))
	}
	return result.Set("resultType", jsontext.Value(`"complete"`))
}

// ModernError returns the HTTP status and the error code that MCP 2026-07-28 uses for an error code of an earlier revision.
func ModernError(code int) (status, modern int) {
	switch code {
	case CodeLegacyNotFound: // MCP 2026-07-28 no longer has this code
		return http.StatusOK, CodeInvalidParams
	case CodeMethodNotFound:
		return http.StatusNotFound, code
	case CodeHeaderMismatch: // it is the server's own code in earlier revisions, but a modern client would repeat the call
		return http.StatusOK, CodeInternal
	case CodeMissingCapability, CodeUnsupportedVersion:
		return http.StatusBadRequest, code
	}
	return http.StatusOK, code
}

// ModernNotification translates, for a client of MCP 2026-07-28, a notification that an older upstream sent during its request. It returns
// nil if the request did not ask for progress, or for log messages of that level.
func ModernNotification(n *Message, asked Meta) []byte {
	switch {
	case n.Method == "notifications/progress" && asked.ProgressToken != nil:
		return WithProgressToken(n, asked.ProgressToken)
	case n.Method == "notifications/message" && AtLeast(n.Level, asked.LogLevel):
		return RequestBody(nil, n.Method, n.Params())
	}
	return nil
}

// WithProgressToken encodes a progress notification with the client's own token.
func WithProgressToken(n *Message, token jsontext.Value) []byte {
	params, err := ParseObject(n.Params())
	if err != nil {
		return nil
	}
	return RequestBody(nil, n.Method, params.Set("progressToken", token).JSON())
}

// DiscoverResult builds a server/discover result from an initialize result.
func DiscoverResult(init Object) Object {
	out := Object{
		{Name: "resultType", Value: jsontext.Value(`"complete"`)},
		{Name: "supportedVersions", Value: Texts(Versions())},
		{Name: "capabilities", Value: capabilitiesForOtherEra(init.Get("capabilities"))},
	}
	out = out.Set("instructions", init.Get("instructions")).Set("ttlMs", jsontext.Value("0")).Set("cacheScope", jsontext.Value(`"private"`))
	if info := init.Get("serverInfo"); info != nil {
		out = out.Set("_meta", Object{{Name: MetaServerInfo, Value: info}}.JSON())
	}
	return out
}
