package upstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// stallTimeout is the longest pause allowed within a response body. It does not limit the wait for the first byte.
const stallTimeout = 2 * time.Minute

// Stream yields what an upstream sends in response to a request.
type Stream interface {
	// Next returns the next event. When the stream has ended or broken, its error matches pipeline.ErrNoReply.
	Next() (Event, error)
}

// Event is a server-sent event from an upstream. A plain JSON response is represented as a single Event too.
type Event struct {
	mcp.Event
	// HTTPStatus is the status to send the client with a plain JSON response. It is zero for a real server-sent event.
	HTTPStatus int
	// OutOfBand is true if the event came on the session's GET stream, not in the call's own response. It may then concern any call in the
	// session.
	OutOfBand bool
}

func messageEvent(body []byte) Event { return Event{Event: mcp.Event{Type: "message", Data: body}} }

// StatusError is the HTTP status of an upstream's response that contained no MCP message.
type StatusError int

func (s StatusError) Error() string { return s.About(pipeline.Unnamed) }

// About words the status with the name of its upstream.
func (s StatusError) About(name string) string {
	return fmt.Sprintf("%s answered with status %d", name, int(s))
}

// UpstreamStatus implements availability.StatusError.
func (s StatusError) UpstreamStatus() int { return int(s) }

// ErrForbidden is the pipeline.ErrCredentialRefused with which AWS answers a signed request. Its status is 403.
var ErrForbidden = pipeline.NewFault("refuses the credential that this gateway has for it", pipeline.ErrCredentialRefused)

var errStalled = pipeline.NewFault("stopped in the middle of its response")

// CheckResponse returns an error for a response that cannot hold an MCP message. A status that MCP does not define is accepted only with a
// JSON body, which may be a JSON-RPC error.
func CheckResponse(resp *http.Response) error {
	if _, ok := resp.Header[mcp.HeaderServerFailing]; ok {
		return readStartFailure(resp)
	}
	switch status := resp.StatusCode; status {
	case http.StatusOK, http.StatusAccepted, http.StatusNoContent, http.StatusBadRequest, http.StatusNotFound, http.StatusMethodNotAllowed:
	case http.StatusUnauthorized:
		return pipeline.ErrCredentialRefused
	default:
		if status/100 == 3 {
			return pipeline.NewRedirectError(resp)
		}
		if mcp.MediaType(resp.Header) != "application/json" {
			return Unreadable(resp, nil)
		}
	}
	if hasUnknownEncoding(resp) {
		return pipeline.NewFault("compressed its response in a way that the gateway cannot read: it supports only gzip, applied once")
	}
	return nil
}

// hasUnknownEncoding reports whether a body has a coding in which credentials could not be masked. The transport has decoded gzip.
func hasUnknownEncoding(resp *http.Response) bool {
	return slices.ContainsFunc(resp.Header["Content-Encoding"], func(encoding string) bool { return encoding != "" && encoding != "identity" })
}

// Unreadable returns the error for a response that holds no MCP message. With status 200 that is err, the parse error. Other statuses
// usually come from a proxy in front of the upstream, so the status is reported instead.
func Unreadable(resp *http.Response, err error) error {
	status := resp.StatusCode
	switch status {
	case http.StatusOK:
		return err
	case http.StatusForbidden:
		return throttled(pipeline.ErrRequestForbidden, resp.Header)
	case http.StatusNotFound:
		return pipeline.NewFault("answered with status 404: check spec.url", StatusError(status), pipeline.ErrNoEndpoint)
	}
	return throttled(StatusError(status), resp.Header)
}

// clientStatus returns the HTTP status with which to send an upstream's JSON response to the client. Statuses that MCP does not define
// become 200, because clients would discard the body.
func clientStatus(resp *http.Response) int {
	if resp.StatusCode == http.StatusBadRequest || resp.StatusCode == http.StatusNotFound {
		return resp.StatusCode
	}
	return http.StatusOK
}

// IsEventStream reports whether a response is a successful event stream.
func IsEventStream(resp *http.Response) bool {
	return resp.StatusCode == http.StatusOK && mcp.MediaType(resp.Header) == "text/event-stream"
}

// responseStream reads one HTTP response.
type responseStream struct {
	resp   *http.Response
	events *mcp.EventReader // nil for a JSON body
	done   bool
}

// NewStream reads the messages of a response. The caller still has to close the response.
func NewStream(resp *http.Response) (Stream, error) {
	if err := CheckResponse(resp); err != nil {
		return nil, err
	}
	switch mcp.MediaType(resp.Header) {
	case "application/json":
		return &responseStream{resp: resp}, nil
	case "text/event-stream":
		return &responseStream{resp: resp, events: newEventReader(resp, resp.Body)}, nil
	}
	fault := pipeline.NewFault("answered with neither JSON nor an event stream: check spec.url", mcp.ErrReply, pipeline.ErrNoEndpoint)
	return nil, Unreadable(resp, fault)
}

func (s *responseStream) Next() (Event, error) {
	if s.events != nil {
		e, err := s.events.Next()
		switch {
		case errors.Is(err, io.EOF):
			err = pipeline.ErrNoReply
		case err != nil && !errors.Is(err, mcp.ErrEventSize) && !errors.Is(err, compression.ErrTooLarge):
			err = brokenStream{err}
		}
		return Event{Event: e}, err
	}
	if s.done {
		return Event{}, s.noReply()
	}
	s.done = true
	body, err := mcp.ReadPooled(&StallReader{Body: s.resp.Body}, s.resp.ContentLength, pipeline.MaxMessage)
	if errors.Is(err, mcp.ErrTooLarge) {
		return Event{}, pipeline.ErrMessageTooLarge
	} else if err != nil {
		return Event{}, err
	}
	e := messageEvent(body.Bytes)
	e.HTTPStatus, e.Buffer = clientStatus(s.resp), body
	if s.resp.StatusCode == http.StatusOK {
		return e, nil
	}
	switch m, err := mcp.ParseLenient(body.Bytes); {
	case err == nil && m.Error != nil:
	case err == nil && isFailedResult(m):
		e.HTTPStatus = http.StatusOK
	default:
		return e, s.noReply()
	}
	e.Data = withWaitNotice(e.Data, s.resp.Header)
	return e, nil
}

// noReply returns the error for a JSON body that is not the response to the request.
func (s *responseStream) noReply() error { return Unreadable(s.resp, mcp.ErrReply) }

// isFailedResult reports whether a response carries the result of a tool that has failed.
func isFailedResult(m *mcp.Message) bool {
	result, _ := mcp.ParseObject(m.Result)
	return m.Kind == mcp.Response && string(result.Get("isError")) == "true"
}

// brokenStream is the failure of an event stream's connection. Like a stream that ends early, such a stream may be resumable.
type brokenStream struct{ error }

func (e brokenStream) Unwrap() []error { return []error{e.error, pipeline.ErrNoReply} }

// StallReader reads a response body. It waits for the first byte without a limit, but fails if the body later pauses for stallTimeout. It
// can be reused with Reset.
type StallReader struct {
	Body  io.ReadCloser
	begun bool
	timer *time.Timer
}

// Reset prepares the reader for another body.
func (r *StallReader) Reset(body io.ReadCloser) { r.Body, r.begun = body, false }

// Read implements io.Reader.
func (r *StallReader) Read(p []byte) (int, error) {
	if !r.begun {
		n, err := r.Body.Read(p)
		r.begun = n > 0
		return n, err
	}
	if err := awaitMemory(r.Body); err != nil { // before the timer starts, because this wait is not the upstream's
		return 0, err
	}
	if r.timer == nil {
		r.timer = task.AfterFunc(stallTimeout, func() { _ = r.Body.Close() })
	} else {
		r.timer.Reset(stallTimeout)
	}
	n, err := r.Body.Read(p)
	if !r.timer.Stop() {
		return 0, errStalled
	}
	return n, err
}

// IsReply reports whether m is the response to the request with this id. An error with a null id counts too: a server sends that if it
// could not read the id.
func IsReply(m *mcp.Message, id jsontext.Value) bool {
	return m.Kind == mcp.Response && (mcp.SameID(id, m.ID) || (m.Error != nil && string(m.ID) == "null"))
}

// Ask sends one of the gateway's own requests and returns the response message. It skips everything that precedes the response.
func (c *Client) Ask(ctx context.Context, p *permit.Permit, id jsontext.Value, out Request) (*mcp.Message, http.Header, error) {
	resp, err := c.Do(ctx, p, out)
	if err != nil {
		return nil, nil, err
	}
	defer Discard(resp)
	m, err := readReply(resp, id)
	if err != nil {
		return nil, nil, &noResponseError{err}
	}
	return m, resp.Header, nil
}

func readReply(resp *http.Response, id jsontext.Value) (*mcp.Message, error) {
	in, err := NewStream(resp)
	if err != nil {
		return nil, err
	}
	if s := in.(*responseStream); s.events != nil {
		s.events = newEventReader(resp, &StallReader{Body: resp.Body})
	}
	for {
		e, err := in.Next()
		if err != nil {
			return nil, err
		}
		if m, err := mcp.ParseLenient(e.Data); err == nil && e.IsMessage() && IsReply(m, id) {
			return m, nil
		}
	}
}

// Peek returns up to limit bytes from the start of a response's body, without consuming them.
func Peek(resp *http.Response, limit int64) ([]byte, error) {
	start, err := io.ReadAll(io.LimitReader(resp.Body, limit))
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(start), resp.Body), resp.Body}
	return start, err
}

// retryDelay parses the retry field of a server-sent event, which says how long to wait before reconnecting. It caps the delay at a minute.
func retryDelay(field string) (time.Duration, bool) {
	millis, err := strconv.ParseUint(field, 10, 31)
	return min(time.Duration(millis)*time.Millisecond, time.Minute), err == nil
}
