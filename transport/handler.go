package transport

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"

	"golang.org/x/net/http/httpguts"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// serveQUIC handles a request that came over HTTP/3.
func (s *Server) serveQUIC(w http.ResponseWriter, r *http.Request) {
	s.quicCalls.begin()
	defer s.quicCalls.end()

	filtered := &quicResponseWriter{ResponseWriter: w}
	if expect := r.Header["Expect"]; expect != nil && httpguts.HeaderValuesContainsToken(expect, "100-continue") {
		r.Body = &expectContinueBody{ReadCloser: r.Body, writer: filtered}
	}
	s.handler.ServeHTTP(filtered, r)
	// Filter once more: if the handler wrote nothing, quic-go sends the header only after this function returns.
	filtered.dropHopByHop()
}

// serveTCP handles a request that came over HTTP/2 or HTTP/1.1.
func (s *Server) serveTCP(w http.ResponseWriter, r *http.Request) {
	s.tcpCalls.begin()
	defer s.tcpCalls.end()
	chargeRequest(r.Context())
	if s.altSvc != "" {
		w.Header().Set("Alt-Svc", s.altSvc)
	}
	s.handler.ServeHTTP(w, r)
}

// expectContinueBody answers "Expect: 100-continue" when the handler first reads (RFC 9110 section 10.1.1). net/http does so itself,
// but quic-go would leave the client waiting.
type expectContinueBody struct {
	io.ReadCloser
	writer  *quicResponseWriter
	wasRead bool
}

func (b *expectContinueBody) Read(p []byte) (int, error) {
	if !b.wasRead && !b.writer.sent {
		b.writer.WriteHeader(http.StatusContinue)
	}
	b.wasRead = true
	return b.ReadCloser.Read(p)
}

// quicResponseWriter removes HTTP/1.1 hop-by-hop headers, which RFC 9114 section 4.2 forbids. net/http drops them on HTTP/2, but quic-go
// sends them, and clients then reject the whole response.
type quicResponseWriter struct {
	http.ResponseWriter
	sent bool // true once the final (non-1xx) header is written
}

func (w *quicResponseWriter) WriteHeader(status int) {
	w.dropHopByHop()
	w.sent = w.sent || status >= http.StatusOK
	w.ResponseWriter.WriteHeader(status)
}

func (w *quicResponseWriter) Write(p []byte) (int, error) {
	w.dropHopByHop()
	w.sent = true
	return w.ResponseWriter.Write(p)
}

// FlushError is called by http.ResponseController.
func (w *quicResponseWriter) FlushError() error {
	w.dropHopByHop()
	w.sent = true
	return http.NewResponseController(w.ResponseWriter).Flush()
}

func (w *quicResponseWriter) Flush() { _ = w.FlushError() }

// Unwrap lets http.ResponseController reach deadlines.
func (w *quicResponseWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *quicResponseWriter) dropHopByHop() {
	if w.sent {
		return
	}
	header := w.Header()
	for _, name := range [...]string{"Connection", "Keep-Alive", "Proxy-Connection", "Transfer-Encoding", "Upgrade"} {
		delete(header, name)
	}
}

// callCounter counts the calls in flight, and can be waited on once no new ones are accepted.
type callCounter struct {
	inFlight atomic.Int64
	waiting  atomic.Bool
	emptied  chan struct{} // signalled when the last call ends while wait is blocked; has a buffer of 1
}

func newCallCounter() *callCounter { return &callCounter{emptied: make(chan struct{}, 1)} }

func (c *callCounter) begin() { c.inFlight.Add(1) }

func (c *callCounter) end() {
	// No wake-up is lost: wait sets waiting before it reads inFlight, so either wait sees zero or this code sees waiting.
	if c.inFlight.Add(-1) == 0 && c.waiting.Load() {
		c.wake()
	}
}

func (c *callCounter) wake() {
	select {
	case c.emptied <- struct{}{}:
	default:
	}
}

// wait blocks until no call is in flight or ctx is done.
func (c *callCounter) wait(ctx context.Context) error {
	c.waiting.Store(true)
	for c.inFlight.Load() > 0 {
		select {
		case <-c.emptied:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	c.wake() // pass the signal on to any other waiter
	return nil
}

// grownStack is a handler that first calls task.GrowStack, because the HTTP/3 and HTTP/2 servers start a new goroutine for each request.
// It must be the outermost handler.
type grownStack struct{ next http.Handler }

func (h *grownStack) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	task.GrowStack()
	h.next.ServeHTTP(w, r)
}
