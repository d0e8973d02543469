package mcp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// ReplyCopier streams the JSON-RPC response to one request, byte for byte and in constant memory. It checks the id, records the outcome,
// seals the result members that must not reach the client in clear, makes the cacheScope private, and removes MetaError.
type ReplyCopier struct {
	// IsCacheable may be set after Start. A result with a ttlMs then gets a cacheScope if it has none.
	IsCacheable bool

	dst  io.Writer
	ids  RequestIDs
	seal Sealer

	depth     int
	object    [3]bool   // by depth: whether the container is an object
	name      [3]string // by depth: the name of the current member
	inString  bool
	escaped   bool
	expectKey bool
	inKey     bool
	key       []byte
	capture   scalar // the kind of value being buffered, or none
	value     []byte
	began     bool
	ended     bool
	sawID     bool
	sawTask   bool
	sawTTL    bool // only if IsCacheable
	sawScope  bool
	sawRPC    bool // the member jsonrpc, or an id of null
	// errorIsObject and resultIsNull describe the values of these members.
	errorIsObject, resultIsNull bool
	// inMeta is true while meta copies the members of the result's _meta.
	inMeta bool
	meta   metaCopier

	Reply Reply

	scratch [3][48]byte // initial storage for key, value and meta, which avoids allocations
}

// RequestIDs are the ids of a request as the upstream and the client know it.
type RequestIDs struct{ Upstream, Client jsontext.Value }

// Sealer encrypts the request state and the task id in a result, so that the client cannot read or forge them.
type Sealer interface {
	// Seals reports whether a member of the result is to be encrypted. If task ids are not, a result that starts a task is refused.
	Seals(member string) bool
	Seal(member, value string) (string, error)
}

// The members of a result that a Sealer may encrypt.
const (
	MemberState = "requestState"
	MemberTask  = "taskId"
)

// scalar identifies a value that is buffered and inspected before it is forwarded.
type scalar int

const (
	none scalar = iota
	scalarID
	scalarCode
	scalarToolError
	scalarResultType
	scalarSealed
	scalarCacheScope
)

// Reply summarizes the outcome of a response.
type Reply struct {
	IsError    bool // the response is a JSON-RPC error
	Code       string
	ToolError  bool // the tool reported a failure in result.isError
	ResultType string
	HasResult  bool
}

// ErrReply means that an upstream sent something other than a valid response to the request.
var ErrReply = errors.New("the server's answer is not a JSON-RPC response to this request")

const (
	maxReplyKey    = 1 << 10
	maxReplyScalar = 256 << 10
)

// Start resets c to copy the response to a request to dst. The copy has the client's id.
func (c *ReplyCopier) Start(dst io.Writer, ids RequestIDs, seal Sealer) {
	*c = ReplyCopier{dst: dst, ids: ids, seal: seal}
	c.key, c.value = c.scratch[0][:0], c.scratch[1][:0]
}

// Write implements io.Writer. An error that wraps ErrReply ends the copy.
func (c *ReplyCopier) Write(p []byte) (int, error) {
	from := 0 // bytes before this offset are already forwarded or buffered
	for i := 0; i < len(p); i++ {
		if c.inMeta {
			n, err := c.copyMeta(p[from:i], p[i:])
			if err != nil {
				return 0, err
			}
			i += n
			from = i
		}
		if i == len(p) {
			break
		}
		if i = c.skip(p, i); i == len(p) {
			break
		}
		b := p[i]
		captured := c.capture != none
		if captured && !c.inString && (b == ',' || b == '}') {
			if err := c.endCapture(&from, i); err != nil {
				return 0, err
			}
			captured = false
		}
		if c.sawTTL && !c.sawScope && b == '}' && c.depth == 2 && !c.inString {
			if err := c.addScope(p[from:i]); err != nil {
				return 0, err
			}
			from = i
		}
		if err := c.step(b); err != nil {
			return 0, err
		}
		switch {
		case captured && c.capture != none:
			c.value = append(c.value, b)
			from = i + 1
			if len(c.value) > maxReplyScalar {
				return 0, fmt.Errorf("%w: a member has more than %d bytes", ErrReply, maxReplyScalar)
			}
		case !captured && c.capture != none:
			// The colon before a captured value has just been read.
			if _, err := c.dst.Write(p[from : i+1]); err != nil {
				return 0, err
			}
			from = i + 1
		}
	}
	if from < len(p) {
		if _, err := c.dst.Write(p[from:]); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// addScope forwards the last bytes of the result's members, and appends the cacheScope that they lack.
func (c *ReplyCopier) addScope(before []byte) error {
	c.sawScope = true
	if _, err := c.dst.Write(before); err != nil {
		return err
	}
	_, err := io.WriteString(c.dst, `,"`+memberCacheScope+`":`+privateScope)
	return err
}

// copyMeta forwards the bytes that precede rest, and then the members of _meta in rest. It returns how much of rest it has consumed.
func (c *ReplyCopier) copyMeta(before, rest []byte) (int, error) {
	if _, err := c.dst.Write(before); err != nil {
		return 0, err
	}
	n, isClosed, err := c.meta.copyMembers(c.dst, rest)
	c.inMeta = !isClosed
	return n, err
}

// skip passes over the content of strings and of deeply nested values, which is most of a response. It returns the offset of the next byte
// that step must see.
func (c *ReplyCopier) skip(p []byte, i int) int {
	switch {
	case c.inKey || c.escaped || c.capture != none:
		return i
	case c.inString:
		if end := closingQuote(p, i); end >= 0 {
			return end
		}
	case c.depth <= 2:
		return i
	default:
		i, c.depth, c.inString = skipNested(p, i, c.depth, 3)
		if !c.inString {
			return i
		}
	}
	c.escaped = endsInEscape(p[i:])
	return len(p)
}

func (c *ReplyCopier) endCapture(from *int, at int) error {
	core := bytes.TrimSpace(c.value)
	out, err := c.take(core)
	if err != nil {
		return err
	}
	start := bytes.Index(c.value, core)
	for _, b := range [][]byte{c.value[:start], out, c.value[start+len(core):]} {
		if _, err := c.dst.Write(b); err != nil {
			return err
		}
	}
	c.capture, c.value = none, c.value[:0]
	*from = at
	return nil
}

func (c *ReplyCopier) step(b byte) error {
	if c.inString {
		return c.stringByte(b)
	}
	switch b {
	case ' ', '\t', '\r', '\n':
		return nil
	case '"':
		c.inString = true
		c.inKey = c.expectKey && c.depth <= 2
		c.key = c.key[:0]
	case '{', '[':
		return c.open(b == '{')
	case '}', ']':
		c.depth--
		c.expectKey = false
		if c.depth < 0 {
			return fmt.Errorf("%w: unbalanced brackets", ErrReply)
		}
		c.ended = c.depth == 0
		return nil
	case ',':
		c.expectKey = c.depth <= 2 && c.depth > 0 && c.object[c.depth]
	case ':':
		if c.depth > 0 && c.depth <= 2 && c.object[c.depth] {
			c.begin()
		}
	case 'n': // outside strings, this letter occurs only in null
		if c.depth == 1 {
			c.Reply.IsError = c.Reply.IsError && c.name[1] != "error"
			c.resultIsNull = c.resultIsNull || c.name[1] == "result"
		}
	}
	if c.depth == 0 || c.ended {
		return fmt.Errorf("%w: the body is not one JSON object", ErrReply)
	}
	return nil
}

func (c *ReplyCopier) stringByte(b byte) error {
	if c.inKey && (b != '"' || c.escaped) {
		c.key = append(c.key, b)
		if len(c.key) > maxReplyKey {
			return fmt.Errorf("%w: a member's name has more than %d bytes", ErrReply, maxReplyKey)
		}
	}
	switch {
	case c.escaped:
		c.escaped = false
	case b == '\\':
		c.escaped = true
	case b == '"':
		c.inString = false
		if c.inKey {
			c.inKey, c.expectKey = false, false
			return c.endKey()
		}
	}
	return nil
}

func (c *ReplyCopier) endKey() error {
	name := c.key
	if bytes.IndexByte(name, '\\') >= 0 {
		quoted := append(append([]byte{'"'}, name...), '"')
		var err error
		if name, err = jsontext.AppendUnquote(nil, quoted); err != nil {
			return fmt.Errorf("%w: %w", ErrReply, err)
		}
	}
	c.name[c.depth] = intern(name)
	return nil
}

func (c *ReplyCopier) open(object bool) error {
	if c.ended || (c.depth == 0 && !object) {
		return fmt.Errorf("%w: the body is not one JSON object", ErrReply)
	}
	if c.capture == scalarCacheScope { // an extension's own data
		c.capture, c.value = none, c.value[:0]
	}
	if c.capture != none {
		return fmt.Errorf("%w: member %q has the wrong type", ErrReply, c.name[c.depth])
	}
	c.depth++
	if c.depth > MaxDepth {
		return fmt.Errorf("%w: the body nests too deeply", ErrReply)
	}
	c.began, c.errorIsObject = true, c.errorIsObject || (object && c.depth == 2 && c.name[1] == "error")
	if c.depth <= 2 {
		c.object[c.depth] = object
		c.expectKey = object
	}
	isNestedObject := object && c.depth == 3 && c.object[2]
	if isNestedObject && strings.EqualFold(c.name[1], "result") && strings.EqualFold(c.name[2], "_meta") {
		c.inMeta, c.meta = true, metaCopier{held: c.scratch[2][:0]}
	}
	return nil
}

// begin is called before a member's value, and decides whether to buffer it.
func (c *ReplyCopier) begin() {
	switch {
	case c.depth == 1 && c.name[1] == "id":
		c.capture = scalarID
	case c.depth == 1 && c.name[1] == "jsonrpc":
		c.sawRPC = true
	case c.depth == 1 && c.name[1] == "result":
		c.Reply.HasResult = true
	case c.depth == 1 && c.name[1] == "error":
		c.Reply.IsError = true
	case c.depth == 2 && c.name[1] == "error" && c.name[2] == "code":
		c.capture = scalarCode
	case c.depth == 2 && c.name[1] == "result" && c.name[2] == "isError":
		c.capture = scalarToolError
	case c.depth == 2 && c.name[1] == "result" && c.name[2] == "resultType":
		c.capture = scalarResultType
	case c.depth == 2 && c.name[1] == "result" && c.name[2] == memberCacheScope:
		c.sawScope = true
		c.capture = scalarCacheScope
	case c.IsCacheable && c.depth == 2 && c.name[1] == "result" && c.name[2] == "ttlMs":
		c.sawTTL = true
	case c.depth == 2 && c.name[1] == "result" && isSealable(c.name[2]) && c.seal.Seals(c.name[2]):
		c.sawTask = c.sawTask || c.name[2] == MemberTask
		c.capture = scalarSealed
	}
}

func isSealable(member string) bool {
	return member == MemberState || member == MemberTask
}

// take inspects a buffered value, and returns the bytes to forward in its place.
func (c *ReplyCopier) take(v []byte) ([]byte, error) {
	switch c.capture {
	case scalarID:
		return c.takeID(v)
	case scalarCode:
		c.Reply.Code = string(v)
	case scalarToolError:
		c.Reply.ToolError = string(v) == "true"
	case scalarResultType:
		return c.takeResultType(v)
	case scalarSealed:
		return c.sealed(v)
	case scalarCacheScope:
		return []byte(privateScope), nil
	}
	return v, nil
}

func (c *ReplyCopier) takeID(v []byte) ([]byte, error) {
	if string(v) == "null" {
		c.sawRPC = true
		return c.ids.Client, nil // an error from an upstream that could not parse the id; Close refuses a result without one
	}
	if !SameID(c.ids.Upstream, v) {
		return nil, fmt.Errorf("%w: the body carries another id", ErrReply)
	}
	c.sawID = true
	return c.ids.Client, nil
}

func (c *ReplyCopier) takeResultType(v []byte) ([]byte, error) {
	if bytes.Equal(v, []byte(`"task"`)) && !c.seal.Seals(MemberTask) {
		return nil, fmt.Errorf("%w: the server created a task that the client did not request", ErrReply)
	}
	c.Reply.ResultType = intern(bytes.Trim(v, `"`))
	return v, nil
}

func (c *ReplyCopier) sealed(v []byte) ([]byte, error) {
	if len(v) < 2 || v[0] != '"' {
		return nil, fmt.Errorf("%w: %s is not a string", ErrReply, c.name[2])
	}
	out, err := c.seal.Seal(c.name[2], unquote(v))
	if err != nil {
		return nil, err
	}
	return Quote(out), nil
}

// Close checks that the response was complete and belonged to the request.
func (c *ReplyCopier) Close() error {
	switch {
	case !c.began:
		return fmt.Errorf("%w: the body is empty", ErrReply)
	case !c.ended:
		return fmt.Errorf("%w: the body is cut short", ErrReply)
	case !c.sawID && !(c.sawRPC && c.errorIsObject): // a proxy's error page may have a member error too
		return fmt.Errorf("%w: the body carries no id", ErrReply)
	case c.Reply.ResultType == "task" && !c.sawTask:
		return fmt.Errorf("%w: the task result has no taskId", ErrReply)
	case c.Reply.IsError == c.Reply.HasResult && !c.resultIsNull:
		return fmt.Errorf("%w: the body must have exactly one of result and error", ErrReply)
	}
	return nil
}

// LooksLikeResponse reports whether data that cannot be parsed was meant as a response. Servers also send events that are no JSON at all.
func LooksLikeResponse(data []byte) bool {
	data = bytes.TrimSpace(data)
	if len(data) == 0 || (data[0] != '{' && data[0] != '[') {
		return false
	}
	before, _, _ := bytes.Cut(data, []byte(`"method"`))
	return bytes.Contains(before, []byte(`"result"`)) || bytes.Contains(before, []byte(`"error"`))
}
