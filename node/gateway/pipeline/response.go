package pipeline

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
)

// Status is how a request ended, as the audit log and the metrics name it.
type Status string

// The statuses.
const (
	OK             Status = "ok"
	RPCError       Status = "error" // the upstream returned a JSON-RPC error
	ToolError      Status = "tool_error"
	InputRequired  Status = "input_required"
	Refused        Status = "refused"
	Denied         Status = "denied"
	Limited        Status = "limited"
	Revoked        Status = "revoked"
	Redacted       Status = "redacted"
	Stale          Status = "stale"
	NeedsConnect   Status = "connect"
	AwaitsApproval Status = "approval"
	Cancelled      Status = "cancelled"
	Forwarded      Status = "forwarded"
	UpstreamError  Status = "upstream_error"
)

// Outcome collects what the audit log records about a request. Only the goroutine that serves the request touches it.
type Outcome struct {
	Status        Status // empty means OK
	Code, Problem string
	Cause         auditrecord.Cause
	IsUnsent      bool     // see audit.Record.Unsent
	Refusal       string   // see audit.Record.Refusal
	Redactions    []string // the names of the redactions that removed data from the request or response
	Checks        []string // the decisions of external checks on results

	Trace           string
	RecordID        string // the id of the audit record that allowed or denied the request, if one was written
	IsUse           bool   // the request was audited as allowed, so a second record must say how it ended
	IsDenialCounted bool   // the audit log has the request's refusal, if only in the count of another record
	StalenessMillis int64
	// Stale is set if the request was served under an onStale allowance.
	Stale bool
	// UpstreamStatus is the HTTP status of the upstream's last response, if the request has failed.
	UpstreamStatus int
	// Transcript is nil unless the upstream records the call's content.
	Transcript *Transcript
	// ArgumentSecrets are the secrets that were masked in the recorded arguments. The server's answer may repeat them.
	ArgumentSecrets []crypto.Secret
}

// AddRedactions records the names of redactions that removed data, without duplicates.
func (o *Outcome) AddRedactions(names []string) {
	for _, name := range names {
		if !slices.Contains(o.Redactions, name) {
			o.Redactions = append(o.Redactions, name)
		}
	}
}

// AddChecks records the decisions of external checks, without duplicates. It drops those beyond a limit, because a stream has no end.
func (o *Outcome) AddChecks(notes []string) {
	const maxNotes = 32
	for _, note := range notes {
		if len(o.Checks) < maxNotes && !slices.Contains(o.Checks, note) {
			o.Checks = append(o.Checks, note)
		}
	}
}

// Sink receives the output of a request. It is the client's connection, or a Receiver if the gateway made the request itself. Handlers
// write to it only through a Response.
type Sink interface {
	// SetSession sets the session id that the reply carries.
	SetSession(id string)
	// Open begins an event stream.
	Open() error
	// Send writes an event that is not the reply, and opens the stream if necessary.
	Send(mcp.Event) error
	// Reply writes the response message, and must not keep its data. If the event has none, the HTTP status is the whole response.
	Reply(httpStatus int, e mcp.Event) error
	// BeginBody starts a reply that is then written in parts with WriteBody. It returns false, and writes nothing, if the sink needs the whole
	// reply at once. event holds the type and id to use on an open event stream. It is nil if the reply may contain a line break.
	BeginBody(httpStatus int, event *mcp.Event) bool
	WriteBody([]byte) error
	// WriteShared is WriteBody for a part that many replies have.
	WriteShared(compression.Shared) error
	EndBody() error
	// Fail writes a failure. requestID is the id of the audit record, or "".
	Fail(req *Request, e *Error, requestID string)
	// Written returns the number of bytes written so far.
	Written() int64
}

// Response is what a handler writes to. Before it passes a write on to its Sink, it checks that the caller still has access. Only the
// goroutine that serves the request may use it.
type Response struct {
	Outcome Outcome
	// Delivery is shared with the goroutines that send the request.
	Delivery Delivery
	// Guard watches for the end of the caller's access. It is nil until the caller is authenticated, and only Fail may be called until then.
	Guard *access.Guard

	// Outline is set while the handler works on the outline of a reply, whose payload ReplyEvent then puts back.
	Outline *mcp.Outline
	// RewriteReply, if set, gets the whole reply and returns the one to send.
	RewriteReply func([]byte) ([]byte, error)

	sink    Sink
	failure *Error
	replied bool
	opened  time.Time
	// emptyStatus is the HTTP status of a reply without a body, which is held back until Finish.
	emptyStatus int
	isResumable bool // an event with an id has been sent, so the client can get the rest on another stream

	hinter Hinter // see AddHintsFrom; may be nil
	hinted *Request

	paced     *Request // see TakeTurnsFor; may be nil
	sinceTurn int      // bytes
}

// NewResponse returns a Response that writes to sink.
func NewResponse(guard *access.Guard, sink Sink) Response { return Response{Guard: guard, sink: sink} }

// Nested returns a Response that writes to another sink but shares r's access checks. It is for a handler whose output is translated before
// the client gets it.
func (r *Response) Nested(sink Sink) *Response { return &Response{Guard: r.Guard, sink: sink} }

// Rewind makes r ready for another attempt at a request of which nothing has been sent or written.
func (r *Response) Rewind() {
	r.Outcome = Outcome{Trace: r.Outcome.Trace}
	r.Delivery = Delivery{}
	r.RewriteReply = nil
}

// write runs a write to the sink, unless the caller's access has ended. Everything but failures is written through it, so this is where a
// revocation stops a running call.
func (r *Response) write(to func(Sink) error) error {
	if err := r.Guard.Wait(); err != nil {
		return err
	}
	return to(r.sink)
}

// SetSession sets the session id that the reply carries.
func (r *Response) SetSession(id string) { r.sink.SetSession(id) }

// Open begins an event stream.
func (r *Response) Open() error {
	r.noteOpened()
	return r.write(Sink.Open)
}

func (r *Response) noteOpened() {
	if r.opened.IsZero() {
		r.opened = time.Now()
	}
}

// Opened returns when the event stream began, or the zero time if there is none.
func (r *Response) Opened() time.Time { return r.opened }

// Send writes an event that is not the reply.
func (r *Response) Send(e mcp.Event) error {
	if err := r.awaitTurnToWrite(len(e.Data)); err != nil {
		return err
	}
	r.noteOpened()
	r.isResumable = r.isResumable || e.ID != ""
	return r.write(func(s Sink) error { return s.Send(e) })
}

// SendMessage writes a notification or a request to the client.
func (r *Response) SendMessage(body []byte) error {
	return r.Send(mcp.Event{Type: "message", Data: body})
}

// ReplyEvent is like Reply, but keeps the id of the server-sent event in which the response arrived.
func (r *Response) ReplyEvent(httpStatus int, e mcp.Event) error {
	if len(e.Data) == 0 {
		r.emptyStatus = httpStatus
		return nil
	}
	parts := [][]byte{e.Data}
	if r.Outline != nil {
		parts = r.Outline.Fill(e.Data)
	}
	return r.replyWith(httpStatus, e, parts)
}

// replyWith writes a reply that consists of parts, in place of the event's data.
func (r *Response) replyWith(httpStatus int, e mcp.Event, parts [][]byte) error {
	parts = r.withHint(parts)
	if r.RewriteReply != nil {
		rewritten, err := r.RewriteReply(slices.Concat(parts...))
		if err != nil {
			return err
		}
		parts = [][]byte{rewritten}
	}
	r.replied = true
	size := 0
	for _, part := range parts {
		size += len(part)
		r.Outcome.Transcript.add(part)
	}
	if size > BodyChunk {
		if inParts, err := r.replyInParts(httpStatus, e, parts); err != nil || inParts {
			return err
		}
	}
	e.Data = parts[0]
	if len(parts) > 1 {
		e.Data = slices.Concat(parts...)
	}
	return r.write(func(s Sink) error { return s.Reply(httpStatus, e) })
}

// replyInParts writes a large reply without copying it. It returns false if the sink needs the whole reply at once.
func (r *Response) replyInParts(httpStatus int, e mcp.Event, parts [][]byte) (inParts bool, err error) {
	if inParts, err = r.beginBody(httpStatus, headOf(e, parts, mcp.IsOneLine)); err != nil || !inParts {
		return false, err
	}
	for _, part := range parts {
		if err := r.writeBody(part); err != nil {
			return true, err
		}
	}
	return true, r.sink.EndBody()
}

// headOf returns the event for Sink.BeginBody, or nil if the parts do not fit into one line of a server-sent event.
func headOf[Part []byte | content.Run](e mcp.Event, parts []Part, isOneLine func(Part) bool) *mcp.Event {
	if slices.ContainsFunc(parts, func(part Part) bool { return !isOneLine(part) }) {
		return nil
	}
	return &e
}

// Reply writes the response message.
func (r *Response) Reply(httpStatus int, body []byte) error {
	return r.ReplyEvent(httpStatus, mcp.Event{Type: "message", Data: body})
}

// Accept acknowledges a notification or a client's response.
func (r *Response) Accept() error { return r.Reply(http.StatusAccepted, nil) }

// Result replies with a result in the form of stateless (modern) MCP. For a client of an earlier revision, it translates the result first.
func (r *Response) Result(req *Request, result mcp.Object) error {
	result, err := completeResult(req, result)
	if err != nil {
		return err
	}
	return r.Reply(http.StatusOK, mcp.ResultBody(req.Message.ID, result.JSON()))
}

func completeResult(req *Request, result mcp.Object) (mcp.Object, error) {
	result = result.Set("resultType", mcp.Quote("complete"))
	if req.Modern {
		return result, nil
	}
	return mcp.LegacyResult(result)
}

// Describe returns the failure that Fail would write, apart from whether the call may have run.
func (r *Response) Describe(req *Request, err error) *Error {
	return classify(req, r.Guard, err, false)
}

// Fail writes err to the client and records it for the audit log. All failures go through it. Calls after the first do nothing and return
// the first failure.
func (r *Response) Fail(req *Request, err error) *Error {
	if r.failure != nil {
		return r.failure
	}
	wasSent := r.Delivery.Settle()
	e := classify(req, r.Guard, err, wasSent)
	r.failure = e
	if req.Admin {
		e.Refusal = r.Outcome.Refusal
	}
	if r.Outcome.Status != Forwarded && e.Status != OK {
		r.Outcome.Status = e.Status
		r.Outcome.Cause = e.cause(wasSent)
		r.Outcome.IsUnsent = req.Is("tools/call") && !e.MayHaveRun
		r.Outcome.Code = ""
		r.Outcome.Problem = cmp.Or(e.Err, error(e)).Error()
		if e.Code != 0 {
			r.Outcome.Code = strconv.Itoa(e.Code)
		}
	}
	r.sink.Fail(req, e, r.Outcome.RecordID)
	return e
}

// Finish completes the response of a handler that has returned no error. It fails if a JSON-RPC request would be left with a success and
// no response, for which its client would wait forever.
func (r *Response) Finish(req *Request) error {
	switch {
	case r.replied:
		return nil
	case r.emptyStatus != 0 && !req.WantsResponse():
		return r.write(func(s Sink) error { return s.Reply(r.emptyStatus, mcp.Event{}) })
	}
	// A stream that the guard has cut can look to its handler like one that ended in order.
	if err := r.Guard.Err(); err != nil || !req.WantsResponse() {
		return err
	}
	if r.isResumable { // the request has not failed, but its record must not claim a result
		r.Outcome.Cause = auditrecord.CauseConnectionLost
		return nil
	}
	return ErrNoReply
}

// HasReplied reports whether the handler has written its response.
func (r *Response) HasReplied() bool { return r.replied }

// Written returns the number of bytes that the sink has received.
func (r *Response) Written() int64 { return r.sink.Written() }

func (r *Response) beginBody(httpStatus int, event *mcp.Event) (inParts bool, err error) {
	err = r.write(func(s Sink) error {
		inParts = s.BeginBody(httpStatus, event)
		return nil
	})
	return inParts, err
}

// writeBody writes a large body in chunks and checks the caller's access before each, so that a slow reader gets no more after a
// revocation.
func (r *Response) writeBody(body []byte) error {
	for chunk := range slices.Chunk(body, BodyChunk) {
		if err := r.awaitTurnToWrite(len(chunk)); err != nil {
			return err
		}
		if err := r.write(func(s Sink) error { return s.WriteBody(chunk) }); err != nil {
			return err
		}
	}
	return nil
}

const (
	// BodyChunk is the size of the parts in which a large reply is written.
	BodyChunk = content.ChunkSize
	// MaxMessage limits the bytes in a message from an upstream, if the gateway must buffer the whole message.
	MaxMessage = 16 << 20
	// MaxList limits the bytes in all pages of one upstream's list.
	MaxList = 16 << 20
	// heldBack is how many bytes of a reply are buffered before any is sent. If the reply turns out to be invalid within them, the client gets
	// an error response instead of a broken connection.
	heldBack = 64 << 10
)

var (
	// ErrMessageTooLarge means that a message exceeds MaxMessage.
	ErrMessageTooLarge = NewFault("sent a response that has more than 16 MiB")
	// ErrListTooLarge means that a list exceeds MaxList.
	ErrListTooLarge error = mcp.ListSizeError(MaxList)
)

// BodyWriter streams a JSON reply to the client while it arrives from the upstream. It can be reused with Reset.
type BodyWriter struct {
	out        *Response
	httpStatus int
	held       []byte
	// asked is true once Sink.BeginBody has been called. inParts is its result: whether the reply can be streamed.
	asked, inParts bool
}

// Reset prepares w for a reply.
func (w *BodyWriter) Reset(out *Response, httpStatus int) {
	if cap(w.held) > 4*heldBack {
		w.held = nil
	}
	*w = BodyWriter{out: out, httpStatus: httpStatus, held: w.held[:0]}
}

// Write implements io.Writer.
func (w *BodyWriter) Write(p []byte) (n int, err error) {
	if w.inParts {
		return len(p), w.out.writeBody(p)
	}
	w.held = append(w.held, p...)
	if len(w.held) > MaxMessage {
		return 0, ErrMessageTooLarge
	}
	if len(w.held) > heldBack && !w.asked && w.out.RewriteReply == nil {
		w.asked = true
		w.inParts, err = w.out.beginBody(w.httpStatus, nil)
		if w.inParts {
			w.out.Outcome.Transcript.add(w.held) // more is held back than a transcript keeps
			err = w.out.writeBody(w.held)
		}
	}
	return len(p), err
}

// Buffered implements budget.Consumer. The bytes that are held back before a reply is streamed do not count.
func (w *BodyWriter) Buffered() int {
	if w.inParts || (!w.asked && w.out.RewriteReply == nil) {
		return 0
	}
	return len(w.held)
}

// Unsent returns the reply so far, or nil if a part of it has been streamed.
func (w *BodyWriter) Unsent() []byte {
	if w.inParts {
		return nil
	}
	return w.held
}

// Close sends the buffered reply, if it has not been streamed. Call it only if the whole reply was written.
func (w *BodyWriter) Close() error {
	if w.inParts {
		w.out.replied = true
		return w.out.sink.EndBody()
	}
	return w.out.Reply(w.httpStatus, w.held)
}
