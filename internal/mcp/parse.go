package mcp

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// SyntaxError reports a body that is not a valid message. Code is the JSON-RPC error code for the response.
type SyntaxError struct {
	Code int
	Text string
}

func (e *SyntaxError) Error() string { return e.Text }

func invalid(format string, args ...any) error {
	return &SyntaxError{CodeInvalidRequest, fmt.Sprintf(format, args...)}
}

func unparsable(err error) error {
	if own, ok := errors.AsType[*SyntaxError](err); ok {
		return own
	}
	text := strings.TrimPrefix(err.Error(), "jsontext: ")
	return &SyntaxError{CodeParse, "the body is not valid JSON: " + text}
}

// Parse parses a client's JSON-RPC message. It refuses anything that the gateway and an upstream could read differently: duplicate members,
// members that differ from a known one only in case, invalid UTF-8, batches and trailing data.
func Parse(body []byte) (*Message, error) {
	m := new(Message)
	if err := m.Parse(body); err != nil {
		return nil, err
	}
	return m, nil
}

// Parse is like the function Parse, but fills in m, which must be empty.
func (m *Message) Parse(body []byte) error {
	return m.read(parser{body: body, dec: newDecoder(body, jsontext.AllowInvalidUTF8(false)), m: m})
}

// ParseLenient parses an upstream's JSON-RPC message leniently. No access decision depends on the message, and the call has already run, so
// invalid Unicode, members of the wrong type and "error": null must not cause the result to be lost.
func ParseLenient(body []byte) (*Message, error) {
	m := new(Message)
	if err := m.read(parser{body: body, dec: newDecoder(body, allowInvalidUTF8), m: m, lenient: true}); err != nil {
		return nil, err
	}
	return m, nil
}

func (m *Message) read(p parser) error {
	defer p.dec.free()
	body := p.body
	if err := checkDepth(body); err != nil && !p.relayed {
		return err
	}
	switch p.dec.PeekKind() {
	case '{':
	case '[':
		return invalid("batches are not part of MCP since 2025-06-18: send one message per request")
	case jsontext.KindInvalid:
		if len(bytes.TrimSpace(body)) == 0 {
			return &SyntaxError{CodeParse, "the body is empty: send one JSON-RPC message"}
		}
		_, err := p.dec.ReadValue()
		return unparsable(err)
	default:
		return invalid("the body is not a JSON object: send one JSON-RPC message")
	}
	if err := p.object(p.envelope); err != nil {
		return unparsable(err)
	}
	if len(bytes.TrimSpace(body[p.dec.InputOffset():])) != 0 {
		return &SyntaxError{CodeParse, "the body has data after the message: send one JSON-RPC message per request"}
	}
	if p.relayed {
		return m.classify()
	}
	return p.check()
}

// checkDepth bounds nesting before any parser recurses.
func checkDepth(body []byte) error {
	if len(body) <= MaxDepth {
		return nil
	}
	if end, _, inString := skipNested(body, 0, 0, -len(body)); !inString && end < len(body) {
		return invalid("the message nests deeper than %d levels", MaxDepth)
	}
	return nil
}

type parser struct {
	body    []byte
	dec     *decoder
	m       *Message
	lenient bool // tolerate invalid Unicode and wrong types, as in upstreams' messages
	relayed bool // also tolerate duplicate members and unusual ids, for messages that are only relayed

	version, hasID, hasMethod bool // which members of the envelope are present

	filterMembers int
}

// object calls member for each member of the next object. member must consume the value.
func (p *parser) object(member func(name string) error) error {
	if k := p.dec.PeekKind(); k != '{' {
		if _, err := p.dec.ReadValue(); err != nil || p.lenient {
			return err
		}
		return invalid("an object was expected, not %s", k)
	}
	if _, err := p.dec.ReadToken(); err != nil {
		return err
	}
	for p.dec.PeekKind() != '}' {
		raw, err := p.dec.ReadValue()
		if err != nil {
			return err
		}
		if err := member(unquote(raw)); err != nil {
			return err
		}
	}
	_, err := p.dec.ReadToken()
	return err
}

// value returns the next value as a slice of the body.
func (p *parser) value() (jsontext.Value, error) {
	v, err := p.dec.ReadValue()
	if err != nil {
		return nil, err
	}
	end := p.dec.InputOffset()
	return jsontext.Value(p.body[end-int64(len(v)) : end : end]), nil
}

func (p *parser) skip(string) error { return p.dec.SkipValue() }

func (p *parser) text(name string, into *string) error {
	v, err := p.value()
	if err != nil {
		return err
	}
	if v.Kind() != '"' {
		if p.lenient {
			return nil
		}
		return &SyntaxError{CodeInvalidParams, fmt.Sprintf("%q must be a string", name)}
	}
	*into = unquote(v)
	return nil
}

func (p *parser) raw(into *jsontext.Value) (err error) {
	*into, err = p.value()
	return err
}

func (p *parser) envelope(name string) error {
	switch name {
	case "jsonrpc":
		var v string
		if err := p.text(name, &v); err != nil || (v != "2.0" && !p.lenient) {
			return errors.Join(err, invalid(`"jsonrpc" must be "2.0"`))
		}
		p.version, p.m.IsIrregular = true, p.m.IsIrregular || v != "2.0"
		return nil
	case "id":
		p.hasID = true
		return p.raw(&p.m.ID)
	case "method":
		p.hasMethod = true
		return p.text(name, &p.m.Method)
	case "params":
		start := p.dec.InputOffset()
		if err := p.object(p.params); err != nil {
			return err
		}
		p.m.params = jsontext.Value(trimValue(p.body[start:p.dec.InputOffset()]))
		return nil
	case "result":
		return p.raw(&p.m.Result)
	case "error":
		if p.lenient && p.dec.PeekKind() == 'n' {
			p.m.IsIrregular = true
			return p.skip(name)
		}
		return p.raw(&p.m.Error)
	}
	p.m.IsIrregular = true
	return p.skipUnknown(name, "jsonrpc", "id", "method", "params", "result", "error")
}

// trimValue removes the colon and white space before a member's value.
func trimValue(b []byte) []byte { return bytes.TrimLeft(b, " \t\r\n:") }

// skipUnknown skips an unknown member. It refuses one that a case-insensitive parser would mistake for a known member.
func (p *parser) skipUnknown(name string, known ...string) error {
	for _, k := range known {
		if !p.lenient && strings.EqualFold(name, k) {
			return invalid("member %q differs only in case from %q: the name must be exact", name, k)
		}
	}
	return p.skip(name)
}

func (p *parser) params(name string) error {
	m := p.m
	switch name {
	case "name":
		return p.text(name, &m.Name)
	case "uri":
		return p.text(name, &m.URI)
	case "arguments":
		if k := p.dec.PeekKind(); k != '{' && !p.lenient {
			return &SyntaxError{CodeInvalidParams, `"arguments" must be an object`}
		}
		return p.raw(&m.Arguments)
	case "_meta":
		start := p.dec.InputOffset()
		if err := p.object(p.meta); err != nil {
			return err
		}
		m.Meta.Raw = jsontext.Value(trimValue(p.body[start:p.dec.InputOffset()]))
		return nil
	case "taskId":
		return p.text(name, &m.TaskID)
	case "task":
		m.HasTask = true
		return p.skip(name)
	case "cursor":
		if p.dec.PeekKind() == 'n' { // MCP Events starts a subscription with a null cursor (SEP-3415)
			return p.skip(name)
		}
		return p.text(name, &m.Cursor)
	case "level":
		return p.text(name, &m.Level)
	case "protocolVersion":
		return p.text(name, &m.Version)
	case "requestState":
		m.HasState = true
		return p.text(name, &m.RequestState)
	case "inputResponses":
		m.HasInput = true
		return p.skip(name)
	case "ref":
		return p.object(p.ref)
	case "requestId":
		return p.raw(&m.CancelID)
	case "notifications":
		start := p.dec.InputOffset()
		if err := p.object(p.filter); err != nil {
			return err
		}
		m.Filter = jsontext.Value(trimValue(p.body[start:p.dec.InputOffset()]))
		return nil
	}
	return p.skipUnknown(name, "name", "uri", "arguments", "_meta", "taskId", "task", "cursor", "level", "protocolVersion", "requestState",
		"inputResponses",
		"ref", "requestId", "notifications")
}

func (p *parser) filter(name string) (err error) {
	const uris, tasks = "resourceSubscriptions", "taskIds"
	p.filterMembers++
	if p.filterMembers > maxFilterMembers && !p.relayed {
		return &SyntaxError{CodeInvalidParams, fmt.Sprintf(`"notifications" has more than %d members`, maxFilterMembers)}
	}
	switch name {
	case uris:
		p.m.Subscriptions, err = p.texts(name)
	case tasks:
		p.m.TaskIDs, err = p.texts(name)
	default:
		err = p.skipUnknown(name, uris, tasks)
	}
	return err
}

// texts reads a list of strings, and stops at the first entry beyond the limit.
func (p *parser) texts(name string) (texts []string, err error) {
	isList := p.dec.PeekKind() == '['
	if p.relayed || (p.lenient && !isList) {
		return nil, p.skip(name)
	}
	notTexts := &SyntaxError{CodeInvalidParams, fmt.Sprintf("%q must be a list of strings", name)}
	if _, err := p.dec.ReadToken(); err != nil || !isList {
		return nil, cmp.Or[error](err, notTexts)
	}
	for p.dec.PeekKind() != ']' {
		item, err := p.value()
		switch {
		case err != nil:
			return nil, err
		case item.Kind() != '"':
			return nil, notTexts
		case len(texts) == maxFilter:
			return nil, &SyntaxError{CodeInvalidParams, fmt.Sprintf("%q has more than %d entries", name, maxFilter)}
		}
		texts = append(texts, unquote(item))
	}
	_, err = p.dec.ReadToken()
	return texts, err
}

func (p *parser) meta(name string) error {
	m := &p.m.Meta
	switch name {
	case MetaProtocolVersion:
		return p.text(name, &m.ProtocolVersion)
	case MetaLogLevel:
		return p.text(name, &m.LogLevel)
	case MetaClientCaps:
		return p.raw(&m.ClientCapabilities)
	case "progressToken":
		return p.raw(&m.ProgressToken)
	case "traceparent":
		return p.text(name, &m.TraceParent)
	}
	return p.skip(name)
}

func (p *parser) ref(name string) error {
	r := &p.m.Ref
	switch name {
	case "type":
		return p.text(name, &r.Type)
	case "name":
		return p.text(name, &r.Name)
	case "uri":
		return p.text(name, &r.URI)
	}
	return p.skipUnknown(name, "type", "name", "uri")
}

func (p *parser) check() error {
	m := p.m
	if !p.version && !p.lenient {
		return invalid(`"jsonrpc": "2.0" is missing`)
	}
	if p.hasID && !validID(m.ID) && (m.Method != "" || string(m.ID) != "null") {
		return invalid(`"id" must be a string or an integer`)
	}
	switch {
	case m.Method != "":
		if m.Result != nil || m.Error != nil {
			return invalid("a message cannot have both a method and a result or error")
		}
		if len(m.Method) > maxMethod {
			return invalid("the method's name has more than %d bytes", maxMethod)
		}
		if m.Method == "completion/complete" && m.Ref.Type != "ref/prompt" && m.Ref.Type != "ref/resource" {
			return &SyntaxError{CodeInvalidParams, `"ref" must be of the type "ref/prompt" or "ref/resource"`}
		}
		m.Kind = Request
		if !p.hasID {
			m.Kind = Notification
		}
		return nil
	}
	if p.lenient && m.Error != nil && string(m.Result) == "null" { // as in JSON-RPC 1.0
		m.Result, m.IsIrregular = nil, true
	}
	// Without an id, only the rest of the envelope tells an upstream's error from the JSON error page of a proxy.
	if p.lenient && (!p.hasID || string(m.ID) == "null") {
		m.ID = orNull(m.ID)
		m.IsIrregular = true
		p.hasID = (p.version || p.hasID) && m.Error.Kind() == '{'
	}
	if (m.Result != nil) == (m.Error != nil) || !p.hasID {
		return invalid("the message has no method and is not a valid response")
	}
	m.Kind, m.IsIrregular = Response, m.IsIrregular || m.params != nil || p.hasMethod
	return nil
}

// validID accepts strings, and integers of any magnitude. MCP forbids null ids, and many parsers would alter a fraction.
func validID(id jsontext.Value) bool {
	const longest = 256
	if len(id) == 0 || len(id) > longest {
		return false
	}
	return id.Kind() == '"' || (id.Kind() == '0' && !bytes.ContainsAny(id, ".eE"))
}
