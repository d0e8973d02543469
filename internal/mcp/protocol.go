package mcp

import (
	"regexp"
	"slices"

	"github.com/go-json-experiment/json/jsontext"
)

// The MCP revisions that the gateway supports, oldest first.
const (
	Version20241105 = "2024-11-05"
	Version20250326 = "2025-03-26"
	Version20250618 = "2025-06-18"
	Version20251125 = "2025-11-25"
	Version20260728 = "2026-07-28"
)

// LatestLegacy is the newest revision with `initialize` and sessions.
const LatestLegacy = Version20251125

// LatestModern is the newest stateless revision.
const LatestModern = Version20260728

// Header names of the streamable HTTP transport.
const (
	HeaderVersion     = "Mcp-Protocol-Version"
	HeaderSession     = "Mcp-Session-Id"
	HeaderMethod      = "Mcp-Method"
	HeaderName        = "Mcp-Name"
	HeaderParamPrefix = "Mcp-Param-"
	HeaderLastEvent   = "Last-Event-Id"
)

// Header names of W3C Trace Context and W3C Baggage.
const (
	HeaderTraceparent = "Traceparent"
	HeaderTracestate  = "Tracestate"
	HeaderBaggage     = "Baggage"
)

// A client that sends HeaderWantRequestID with a tool call gets the id of the call's audit record in HeaderRequestID. Other calls do not
// pay for the header.
const (
	HeaderWantRequestID = "Sallyport-Want-Request-Id"
	HeaderRequestID     = "Sallyport-Request-Id"
)

// HeaderClientName is the header in which `sallyport connect` passes on what its client calls itself, encoded by EncodeHeaderValue.
const HeaderClientName = "Sallyport-Client-Name"

// Members of _meta that the specification reserves.
const (
	MetaProtocolVersion = "io.modelcontextprotocol/protocolVersion"
	MetaClientInfo      = "io.modelcontextprotocol/clientInfo"
	MetaClientCaps      = "io.modelcontextprotocol/clientCapabilities"
	MetaLogLevel        = "io.modelcontextprotocol/logLevel"
	MetaServerInfo      = "io.modelcontextprotocol/serverInfo"
	MetaSubscription    = "io.modelcontextprotocol/subscriptionId"
)

// JSON-RPC and MCP error codes, then Sallyport's own (outside the range that JSON-RPC reserves).
const (
	CodeParse              = -32700 // The body is not valid JSON.
	CodeInvalidRequest     = -32600 // The message is not a valid request.
	CodeMethodNotFound     = -32601 // The method is unknown or not supported.
	CodeInvalidParams      = -32602 // The parameters are invalid.
	CodeInternal           = -32603 // An internal error occurred.
	CodeHeaderMismatch     = -32020 // An MCP header is missing or does not match the body.
	CodeMissingCapability  = -32021 // The client has not declared a required capability, such as tasks.
	CodeUnsupportedVersion = -32022 // The protocol version is not supported.
	CodeLegacyNotFound     = -32002 // The resource was not found. MCP 2026-07-28 uses -32602 instead.
	CodeElicitationNeeded  = -32042 // The user must open the link in this error. MCP 2025-11-25 calls this URL elicitation.

	CodeDenied        = 1001 // No policy permits the call, a policy forbids it, or access was revoked.
	CodeStale         = 1002 // The node cannot confirm that its configuration is current. Retry, or call another node.
	CodeUpstream      = 1003 // The MCP server or its OAuth server failed. Retrying is unsafe if the error says "may have run".
	CodeConnectNeeded = 1004 // The user must open `data.url` to connect an account, grant more scopes or sign in.
	CodeLimited       = 1005 // A rate limit, concurrency limit or daily cap was reached. `data.advice` says when to retry.
	CodeRedaction     = 1006 // A redaction rule refused the call's arguments or result.
)

// Versions lists all supported MCP revisions, newest first.
func Versions() []string {
	return []string{Version20260728, Version20251125, Version20250618, Version20250326, Version20241105}
}

// IsLegacy reports whether version is a known revision with sessions.
func IsLegacy(version string) bool {
	return version != Version20260728 && slices.Contains(Versions(), version)
}

// IsModern reports whether version is a known stateless revision.
func IsModern(version string) bool { return version == Version20260728 }

// LooksModern reports whether version is 2026-07-28 or later, even if it is unknown. Versions are dates, so they compare as strings.
func LooksModern(version string) bool {
	return len(version) == len(Version20260728) && version >= Version20260728
}

// IsList reports whether a method lists items that policies filter, and returns the result member that holds them.
func IsList(method string) (member string, ok bool) {
	switch method {
	case "tools/list":
		return "tools", true
	case "prompts/list":
		return "prompts", true
	case "resources/list":
		return "resources", true
	case "resources/templates/list":
		return "resourceTemplates", true
	case "skills/list":
		return "skills", true
	}
	return "", false
}

// MayAskForInput reports whether a method's result may be an InputRequiredResult (2026-07-28, multi round-trip requests).
func MayAskForInput(method string) bool {
	return method == "tools/call" || method == "prompts/get" || method == "resources/read"
}

// LogLevels returns the MCP log levels (RFC 5424), least severe first.
func LogLevels() []string {
	return []string{"debug", "info", "notice", "warning", "error", "critical", "alert", "emergency"}
}

// AtLeast reports whether the log level is at least as severe as the minimum in least. An empty minimum means that the client wants no log
// messages.
func AtLeast(level, least string) bool {
	return least != "" && slices.Index(LogLevels(), level) >= slices.Index(LogLevels(), least)
}

var dates = regexp.MustCompile(`20\d\d-[01]\d-[0-3]\d`)

// FallbackVersion finds an MCP version to retry with after an upstream has refused the newest revision with sessions. It returns the newest
// other such revision that the error's data or message names.
func FallbackVersion(refusal jsontext.Value) (version string, named bool) {
	o, err := ParseObject(refusal)
	if err != nil {
		return "", false
	}
	text, _ := o.Text("message")
	names := dates.FindAllString(text, -1)
	if data, err := ParseObject(o.Get("data")); err == nil {
		names = append(names, TextsOf(data.Get("supported"))...)
	}
	for _, name := range names {
		if !LooksModern(name) && name != LatestLegacy && name > version {
			version, named = name, true
		}
	}
	return version, named
}
