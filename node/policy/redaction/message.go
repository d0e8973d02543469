package redaction

import (
	"regexp"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Result redacts a JSON-RPC result. names lists the rules that hid something. If the whole result must be withheld, err is an *Error.
func (r *Rules) Result(v jsontext.Value) (_ jsontext.Value, names []string, err error) {
	return (&pass{rules: r}).redact(v, asResult)
}

// AppendResult is like Result, but returns dst with the result appended. If names is empty, it returns v, and dst has not been used.
func (r *Rules) AppendResult(dst []byte, v jsontext.Value) (_ []byte, names []string, err error) {
	return (&pass{rules: r, dst: dst}).redact(v, asResult)
}

// Failure redacts a JSON-RPC error object.
func (r *Rules) Failure(v jsontext.Value) (_ jsontext.Value, names []string, err error) {
	p := &pass{rules: r}
	if r.hasPaths {
		p.note(r.firstFieldRule())
	}
	return p.redact(v, asFailure)
}

// Params redacts the params of a request or notification from an upstream. It returns nil params for a log message that must be dropped.
func (r *Rules) Params(method string, v jsontext.Value) (_ jsontext.Value, names []string, err error) {
	if len(v) == 0 {
		return v, nil, nil
	}
	return (&pass{rules: r, method: method}).redact(v, asParams)
}

// textParams returns the members of a method's params that hold free text.
func textParams(method string) []string {
	switch method {
	case "notifications/progress":
		return []string{"message"}
	case "notifications/cancelled":
		return []string{"reason"}
	case "notifications/message":
		return []string{"data"}
	case "sampling/createMessage", "elicitation/create":
		return []string{"messages", "message", "systemPrompt", "requestedSchema"}
	}
	return nil
}

// protocolParam returns the role of a member of params that the client needs unchanged. It is asData for all other members.
func protocolParam(method, name string) role {
	if name == "_meta" {
		return asMeta
	}
	switch method + " " + name {
	case "notifications/progress progressToken", "notifications/cancelled requestId", "notifications/resources/updated uri",
		"notifications/elicitation/complete elicitationId", "elicitation/create elicitationId", mcp.MethodAcknowledged + " notifications":
		return asFixed
	case "notifications/progress progress", "notifications/progress total", "notifications/message level", "elicitation/create mode",
		"sampling/createMessage maxTokens", "sampling/createMessage temperature":
		return asKeyword
	}
	return asData
}

// Arguments redacts a call's arguments before they are sent to the upstream.
func (r *Rules) Arguments(v jsontext.Value) (_ jsontext.Value, names []string, err error) {
	return (&pass{rules: r}).redact(v, asData)
}

// Documents is Arguments for several objects of one message. A value that is hidden in one is hidden in all.
func (r *Rules) Documents(documents []jsontext.Value) (_ []jsontext.Value, names []string, err error) {
	redacted, names, err := (&pass{rules: r}).redact(mcp.Array(documents), asDocuments)
	if err != nil || len(names) == 0 {
		return documents, nil, err
	}
	documents, err = mcp.ParseArray(redacted)
	return documents, names, err
}

// role is the meaning of a value in the protocol, which decides how it is redacted. A member that MCP does not define is data, and so is
// its name.
type role int

const (
	asData    role = iota
	asFixed        // an id or a sealed value, which is never redacted
	asKeyword      // a number or a word of the protocol, which is not redacted; anything else in its place is data
	asDocuments
	asResult
	asFailure
	asParams
	asMeta      // the _meta of params
	asContent   // MCP ContentBlock, PromptMessage or ResourceContents, or a list of them
	asFreeText  // the text of a content item
	asBinary    // the data of a content item
	asErrorText // the message of an error, in which fields cannot be found
	asWithheld  // any other value in which fields cannot be found
)

const freeTextReason = "the message is free text, in which fields cannot be found"

var mediaType = regexp.MustCompile(`^(text|image|audio|video|application|font|inode)/[a-z][a-z0-9.+-]*(; ?(charset|profile)=[\w-]+)?$`)

// isKeyword reports whether a text is a value that MCP enumerates, or a media type.
func isKeyword(text string) bool {
	switch text {
	case "text", "image", "audio", "resource", "resource_link", "tool_use", "tool_result", "user", "assistant", "form", "url",
		"complete", "input_required", "task", "public", "private", "working", "completed", "failed", "cancelled":
		return true
	}
	return slices.Contains(mcp.LogLevels(), text) || mediaType.MatchString(text)
}

// isDefined reports whether MCP defines a member of a value in the role parent.
func (p *pass) isDefined(parent role, name string) bool {
	switch parent {
	case asResult:
		return mcp.IsResultMember(name)
	case asContent:
		return mcp.IsContentMember(name)
	case asParams:
		return protocolParam(p.method, name) != asData || slices.Contains(textParams(p.method), name)
	case asMeta:
		return name == mcp.MetaSubscription
	case asFailure:
		return name == "code" || name == "message" || name == "data"
	}
	return false
}

// itemRole returns the role of a member or element of parent, and withholds a message that the rules cannot inspect.
func (p *pass) itemRole(parent role, name string, index int, isString bool) role {
	switch {
	case parent == asData, parent == asFixed:
		return parent
	case parent == asContent:
		return contentRole(name, isString)
	case index != member:
	case parent == asResult:
		return p.resultRole(name)
	case parent == asParams:
		return p.paramRole(name)
	case parent == asFailure:
		return p.failureRole(name)
	case parent == asMeta && name == mcp.MetaSubscription:
		return asFixed
	}
	return asData
}

func (p *pass) resultRole(name string) role {
	switch name {
	case "structuredContent", "_meta":
		return asData
	case "requestState":
		return asFixed
	case "resultType", "cacheScope", "status", "ttl", "ttlMs", "pollInterval", "pollIntervalMs":
		return asKeyword
	case "task":
		return asResult
	case "inputRequests", "completion":
		if p.rules.hasPaths {
			p.withhold(p.rules.firstFieldRule(), freeTextReason)
		}
		return asData
	}
	return asContent
}

func contentRole(name string, isString bool) role {
	switch {
	case !isString:
		return asContent
	case name == "type", name == "mimeType", name == "role":
		return asKeyword
	case name == "data", name == "blob":
		return asBinary
	case name == "text":
		return asFreeText
	}
	return asData
}

func (p *pass) failureRole(name string) role {
	switch {
	case name == "code":
		return asKeyword
	case !p.rules.hasPaths:
		return asData
	case name == "message":
		return asErrorText
	}
	return asWithheld
}

func (p *pass) paramRole(name string) role {
	switch {
	case !p.rules.hasPaths || !slices.Contains(textParams(p.method), name):
		return protocolParam(p.method, name)
	case p.method == "notifications/message":
		p.isDropped = true
	case !strings.HasPrefix(p.method, "notifications/"):
		p.withhold(p.rules.firstFieldRule(), freeTextReason)
	}
	return asWithheld
}

// notice returns the text that replaces a value in the role asErrorText or asWithheld.
func (p *pass) notice(as role) string {
	by := p.rules.firstFieldRule()
	if p.note(by); as == asErrorText {
		return p.hide("redaction "+by.Name+" withholds the text of this error", inText)
	}
	return "withheld by redaction " + by.Name
}

// withholdBinary withholds a message with binary content. contentType is the JSON of the item's type, if it has one.
func (p *pass) withholdBinary(contentType string) {
	kind := "binary"
	if contentType == `"image"` || contentType == `"audio"` {
		kind = strings.Trim(contentType, `"`)
	}
	p.withhold(p.rules.rules[0], "the message contains "+kind+" data, which cannot be redacted")
}
