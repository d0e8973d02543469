package redaction_test

import (
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// Result redacts a JSON-RPC result, and also returns the names of the rules that changed it. It returns an *Error if the result
// must not be delivered at all.
func (r *Rules) Result(v jsontext.Value) (_ jsontext.Value, names []string, err error) {
	p, n, err := r.begin(v)
	if err != nil {
		return nil, nil, err
	}
	if err := p.markDocuments(n); err != nil {
		return nil, nil, err
	}
	if err := p.envelope(n); err != nil {
		return nil, nil, err
	}
	return p.end(v, n)
}

// markDocuments finds the fields of a result that match the rules' JSONPaths, and flags them for redaction. It searches structuredContent,
// _meta, and every string that contains JSON.
func (p *pass) markDocuments(result *node) error {
	if !p.rules.hasPaths {
		return nil
	}
	for _, name := range []string{"structuredContent", "_meta"} {
		if document := result.member(name); document != nil {
			if err := p.mark(document); err != nil {
				return err
			}
		}
	}
	return p.inner(result)
}

func (p *pass) inner(n *node) error {
	if n.inner != nil {
		if err := p.mark(n.inner); err != nil {
			return err
		}
		if err := p.inner(n.inner); err != nil {
			return err
		}
	}
	for _, item := range n.items {
		if err := p.inner(item); err != nil {
			return err
		}
	}
	return nil
}

// envelope protects a result's protocol fields from redaction. It returns an *Error for content that the rules cannot inspect.
func (p *pass) envelope(result *node) error {
	result.envelope = true
	for i, name := range result.names {
		item := result.items[i]
		switch name {
		case "structuredContent", "_meta":
		case "resultType", "requestState", "nextCursor", "cacheScope":
			item.fixed = true
		case "inputRequests", "completion":
			if p.rules.hasPaths {
				return &Error{p.rules.firstFieldRule().Name, "the message is free text, in which fields cannot be found"}
			}
		default:
			if err := p.content(item, result); err != nil {
				return err
			}
		}
	}
	return nil
}

// content checks content items (MCP ContentBlock, PromptMessage and ResourceContents), and refuses binary data.
func (p *pass) content(n, result *node) error {
	n.envelope = true
	for i, item := range n.items {
		name := ""
		if n.kind == '{' {
			name = n.names[i]
		}
		switch {
		case item.kind != '"':
			if err := p.content(item, result); err != nil {
				return err
			}
		case name == "type" || name == "mimeType" || name == "role":
			item.fixed = true
		case name == "data" || name == "blob":
			return &Error{p.rules.rules[0].Name, "the message contains " + n.contentType() + " data, which cannot be redacted"}
		case name == "text":
			if err := p.checkFreeText(item, result); err != nil {
				return err
			}
		}
	}
	return nil
}

// contentType names the type of a binary content item, for error messages.
func (n *node) contentType() string {
	if kind := n.member("type"); kind != nil && (kind.text == "image" || kind.text == "audio") {
		return kind.text
	}
	return "binary"
}

// checkFreeText handles a text item that is not JSON, in which JSONPath rules cannot find their fields. It returns an error if the
// item could leak such a field.
func (p *pass) checkFreeText(text, result *node) error {
	structured, failed := result.member("structuredContent"), result.member("isError")
	switch {
	case !p.rules.hasPaths || text.inner != nil || strings.TrimSpace(text.text) == "":
		return nil
	case structured != nil && structured.kind == '{':
		// Allow free text next to structuredContent, which it usually repeats. Values redacted there are masked in the text too.
		return nil
	case failed != nil && failed.kind == 't':
		by := p.rules.firstFieldRule()
		text.text = "the tool reported an error, whose text is withheld by redaction " + by.Name
		p.note(by)
		return nil
	}
	return &Error{p.rules.firstFieldRule().Name, "the message contains text that is not JSON, in which fields cannot be found"}
}

// Failure redacts a JSON-RPC error object.
func (r *Rules) Failure(v jsontext.Value) (_ jsontext.Value, names []string, err error) {
	p, n, err := r.begin(v)
	if err != nil {
		return nil, nil, err
	}
	n.envelope = true
	if code := n.member("code"); code != nil {
		code.fixed = true
	}
	if r.hasPaths {
		by := r.firstFieldRule()
		p.note(by)
		if text := n.member("message"); text != nil {
			text.text, text.inner = "redaction "+by.Name+" withholds the text of this error", nil
		}
		if data := n.member("data"); data != nil {
			data.withhold(by)
		}
	}
	return p.end(v, n)
}

// Params redacts the params of a request or notification from an upstream. It returns nil params for a log message that must be dropped.
func (r *Rules) Params(method string, v jsontext.Value) (_ jsontext.Value, names []string, err error) {
	// read names the fields of params that can contain sensitive data and so must be redacted.
	var read []string
	switch method {
	case "notifications/progress":
		read = []string{"message"}
	case "notifications/message":
		read = []string{"data"}
	case "sampling/createMessage", "elicitation/create":
		read = []string{"messages", "message", "systemPrompt", "requestedSchema"}
	default:
		// Other messages, such as pings and list_changed notifications, have no data to redact.
		return v, nil, nil
	}
	if len(v) == 0 {
		return v, nil, nil
	}
	p, n, err := r.begin(v)
	if err != nil {
		return nil, nil, err
	}
	n.envelope = true
	for i, name := range n.names {
		switch item := n.items[i]; {
		case !slices.Contains(read, name):
			item.fixed = true
		case !r.hasPaths:
		case method == "notifications/progress":
			item.withhold(r.firstFieldRule())
			p.note(r.firstFieldRule())
		case method == "notifications/message":
			return nil, []string{r.firstFieldRule().Name}, nil
		default:
			return nil, nil, &Error{r.firstFieldRule().Name, "the message is free text, in which fields cannot be found"}
		}
	}
	return p.end(v, n)
}

// withhold replaces the whole value n with the notice "withheld by redaction NAME". It is for values, such as free text, in which a
// JSONPath rule cannot look for its fields.
func (n *node) withhold(by *rule) {
	*n = node{kind: '"', text: "withheld by redaction " + by.Name, fixed: true}
}

// Arguments redacts a call's arguments before they are sent to the upstream.
func (r *Rules) Arguments(v jsontext.Value) (_ jsontext.Value, names []string, err error) {
	p, n, err := r.begin(v)
	if err != nil {
		return nil, nil, err
	}
	if err := p.mark(n); err != nil {
		return nil, nil, err
	}
	if err := p.inner(n); err != nil {
		return nil, nil, err
	}
	return p.end(v, n)
}
