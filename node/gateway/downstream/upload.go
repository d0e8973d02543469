package downstream

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	maxBody         = 4 << 20
	bodyReadTimeout = 30 * time.Second
	// uploadWeight allows for the body as it arrived, and for the copies that redactions and checks make before it is sent.
	uploadWeight = 3
)

// Gate decides whether a large body is read.
type Gate interface {
	// AdmitLargeBody is called at most once, before budget.Small bytes have been read.
	AdmitLargeBody() error
}

// Upload reads the body of one request. The zero value is ready to use.
type Upload struct {
	// Charge holds the body's part of the memory budget. It must be released when the request ends.
	Charge   budget.Reader
	source   uploadSource
	watchdog watchdog
}

// uploadSource implements budget.Source.
type uploadSource struct {
	request *http.Request
	writer  http.ResponseWriter
	gate    Gate
	wasRead bool
}

func (s *uploadSource) Read(p []byte) (int, error) {
	s.wasRead = true
	return s.request.Body.Read(p)
}

func (s *uploadSource) Interrupt() { s.setDeadline(time.Unix(1, 0)) }

func (s *uploadSource) Weigh() (int64, error) {
	if s.request.ContentLength > maxBody {
		return 0, mcp.ErrTooLarge
	}
	return uploadWeight, s.gate.AdmitLargeBody()
}

// setDeadline ignores errors: if the connection does not support deadlines, the listener's idle timeout still applies.
func (s *uploadSource) setDeadline(deadline time.Time) {
	_ = http.NewResponseController(s.writer).SetReadDeadline(deadline)
}

// drain discards the rest of a refused body. net/http would close an HTTP/1.1 connection instead, and a client that reads only after it has
// written everything would see a reset in place of the response. A client that awaits 100 Continue has sent nothing.
func (s *uploadSource) drain() {
	if s.request.ProtoMajor != 1 || (!s.wasRead && s.request.Header.Get("Expect") != "") {
		return
	}
	if _, err := io.CopyN(io.Discard, s.request.Body, maxBody+1); err == io.EOF {
		s.setDeadline(time.Time{})
	}
}

func (u *Upload) read(w http.ResponseWriter, r *http.Request, payer budget.Payer, gate Gate) ([]byte, error) {
	u.source = uploadSource{request: r, writer: w, gate: gate}
	u.Charge.ReadUpload(r.Context(), payer, &u.source, r.ContentLength)
	body, err := u.readWithTimeout(r)
	if err == nil {
		return trimBuffer(body), nil
	}
	u.Charge.Release()
	refusal, isRefused := errors.AsType[*pipeline.Error](err)
	switch {
	case isRefused:
	case errors.Is(err, mcp.ErrTooLarge):
		refusal = pipeline.Problem(http.StatusRequestEntityTooLarge, "too_large", "the message has more than 4 MiB")
	case errors.Is(err, budget.ErrFull):
		refusal = pipeline.Overloaded(err)
	case errors.Is(err, budget.ErrTooSlow):
		return nil, pipeline.Overloaded(err)
	case errors.Is(err, transport.ErrBodyDropped):
		return nil, pipeline.Problem(http.StatusServiceUnavailable, "unavailable", err.Error()).WithHeader("Retry-After", "1")
	default:
		return nil, pipeline.Problem(http.StatusBadRequest, "unreadable", "the body ended before it was complete")
	}
	u.source.drain()
	return nil, refusal
}

// trimBuffer frees the unused part of a large buffer. That of a body without Content-Length can have four times the body's size, and would
// stay until the call ends.
func trimBuffer(body []byte) []byte {
	if cap(body)-len(body) > budget.Small {
		return bytes.Clone(body)
	}
	return body
}

// readWithTimeout limits the read by the cheaper means: a watchdog on HTTP/2, and otherwise a deadline.
func (u *Upload) readWithTimeout(r *http.Request) ([]byte, error) {
	if r.ProtoMajor == 2 {
		u.watchdog.start(bodyReadTimeout, &u.source)
		defer u.watchdog.stop()
		return mcp.ReadBody(&u.Charge, r.ContentLength, maxBody)
	}
	u.source.setDeadline(time.Now().Add(bodyReadTimeout))
	body, err := mcp.ReadBody(&u.Charge, r.ContentLength, maxBody)
	// After a failed read the deadline stays, so that net/http closes the connection, whose context that read has cancelled for good.
	if err == nil {
		u.source.setDeadline(time.Time{})
	}
	return body, err
}
