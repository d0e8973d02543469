package pipeline

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// ErrNoReply means that a response ended without a result or an error.
var ErrNoReply = NewFault("ended its response without a result")

// Receiver collects the response to a request that the gateway makes itself, in place of a client's connection. It implements Sink. It
// ignores failures, because the handler also returns them.
type Receiver struct {
	// OnOpen is called when an event stream begins. It may be nil.
	OnOpen func() error
	// OnMessage is called with each message that precedes the reply. It may be nil.
	OnMessage func(body []byte) error
	// OnEventID is called for each event that has an id and no message. It may be nil.
	OnEventID func(id string) error

	opened  bool
	reply   []byte
	written int64
}

// IsOpen reports whether an event stream has begun.
func (r *Receiver) IsOpen() bool { return r.opened }

// Result returns the result of the reply. A JSON-RPC error is returned as a *ReplyError.
func (r *Receiver) Result() (mcp.Object, error) {
	if r.reply == nil {
		return nil, ErrNoReply
	}
	m, err := mcp.ParseLenient(r.reply)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", mcp.ErrReply, err)
	}
	if m.Error != nil {
		return nil, ParseReplyError(m.Error)
	}
	return mcp.ParseObject(m.Result)
}

// SetSession implements Sink. It does nothing, because the gateway's own requests use stateless MCP.
func (*Receiver) SetSession(string) {}

// Open implements Sink.
func (r *Receiver) Open() error {
	wasOpen := r.opened
	r.opened = true
	if wasOpen || r.OnOpen == nil {
		return nil
	}
	return r.OnOpen()
}

// Send implements Sink.
func (r *Receiver) Send(e mcp.Event) error {
	r.written += int64(len(e.Data))
	if err := r.Open(); err != nil {
		return err
	}
	switch {
	case e.IsMessage() && r.OnMessage != nil:
		return r.OnMessage(e.Data)
	case e.ID != "" && r.OnEventID != nil:
		return r.OnEventID(e.ID)
	}
	return nil
}

// Reply implements Sink.
func (r *Receiver) Reply(_ int, e mcp.Event) error {
	r.written += int64(len(e.Data))
	r.reply = bytes.Clone(e.Data) // the handler may reuse its buffer
	return nil
}

// BeginBody implements Sink. A Receiver takes only whole replies.
func (*Receiver) BeginBody(int, *mcp.Event) bool { return false }

// WriteBody implements Sink.
func (*Receiver) WriteBody([]byte) error { return errors.ErrUnsupported }

// WriteShared implements Sink.
func (*Receiver) WriteShared(compression.Shared) error { return errors.ErrUnsupported }

// EndBody implements Sink.
func (*Receiver) EndBody() error { return errors.ErrUnsupported }

// Fail implements Sink.
func (*Receiver) Fail(*Request, *Error, string) {}

// Written implements Sink.
func (r *Receiver) Written() int64 { return r.written }

// ReplyError is a JSON-RPC error that a server returned.
type ReplyError struct {
	Code    int // zero if the server sent no number
	Message string
	Data    jsontext.Value
}

func (e *ReplyError) Error() string { return e.Message }

// ParseReplyError reads the error member of a response, as far as it is well-formed.
func ParseReplyError(raw jsontext.Value) *ReplyError {
	members := mcp.ObjectOrEmpty(raw)
	e := &ReplyError{Data: members.Get("data")}
	e.Code, _ = strconv.Atoi(string(members.Get("code")))
	e.Message, _ = members.Text("message")
	return e
}

// IsMethodNotFound reports whether a request failed because the upstream or the gateway does not know its method.
func IsMethodNotFound(err error) bool {
	if e, ok := errors.AsType[*ReplyError](err); ok {
		return e.Code == mcp.CodeMethodNotFound
	}
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == mcp.CodeMethodNotFound
}
