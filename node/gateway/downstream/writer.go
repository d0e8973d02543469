// Package downstream is the client-facing side of the gateway: it checks and parses HTTP requests, writes responses and failures as JSON
// or server-sent events, and keeps the sessions of legacy clients.
package downstream

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	// maxSilence is how long a client is left without a first byte. After that the response becomes an event stream with keep-alives, because
	// proxies close silent requests.
	maxSilence        = 10 * time.Second
	keepAliveInterval = 15 * time.Second
	// maxEndWait is how long the flush of a reply in an event stream is delayed, so that the reply and the end of the response go out in
	// one write. The end takes longer only if the upstream keeps its own stream open.
	maxEndWait = time.Millisecond
	// writeTimeout is how long a client may take to read one write.
	writeTimeout = 30 * time.Second
	// Writes of up to bufferedSize bytes fit in the buffers of any connection. They cannot block, and so need no deadline.
	bufferedSize = 2 << 10
)

// Header values that many responses share. They are never modified.
var (
	contentJSON   = []string{"application/json"}
	contentEvents = []string{"text/event-stream"}
	noStore       = []string{"no-store"}
	noCache       = []string{"no-cache, no-store"}
	noBuffering   = []string{"no"}
)

type writerState int

const (
	unwritten writerState = iota
	streaming             // an event stream is open
	partial               // part of a JSON body or of an event has been written
	replied               // the last event is written, but not flushed
	complete
)

// Writer writes the response to a client's HTTP request, and implements pipeline.Sink. The reply is normally a JSON body. If other messages
// precede it, or it takes longer than maxSilence, it is sent as the last event of an event stream instead.
type Writer struct {
	http     http.ResponseWriter
	metadata *Metadata
	guarded  context.Context // nil before the caller is known
	payer    budget.Payer    // set together with guarded
	// IsGET makes an event stream begin with a comment. Such a stream may be silent for long, and some proxies and clients pass on no headers
	// before the first byte of the body.
	IsGET bool
	// OnlyJSON keeps the response from becoming an event stream. Keep-alives and all messages but the reply are dropped.
	OnlyJSON bool

	mu        sync.Mutex // protects http and the following fields, which the keep-alive timer also uses
	state     writerState
	isInEvent bool // the partial message is an event
	keepAlive *time.Timer
	written   int64
	watchdog  watchdog
	pace      *budget.Pace // nil until the response is long
	isLarge   bool         // the present message is large enough to have been charged

	mayCompress bool
	effort      compression.Effort
	gzip        *compression.Writer // nil unless the response has that coding
}

// Init prepares the writer. The caller must close it before the HTTP handler returns.
func (w *Writer) Init(out http.ResponseWriter, metadata *Metadata) {
	w.http, w.metadata = out, metadata
}

// SetCaller makes the writer break off a large event when ctx ends, so that a slow reader does not get the rest after a revocation. It also
// breaks off a response that is read too slowly while other calls need the payer's memory.
func (w *Writer) SetCaller(ctx context.Context, payer budget.Payer) {
	w.guarded, w.payer = ctx, payer
}

// KeepAlive makes the writer open an event stream if the response takes long.
func (w *Writer) KeepAlive() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.armLocked(maxSilence)
}

func (w *Writer) armLocked(after time.Duration) {
	if w.keepAlive == nil {
		w.keepAlive = task.AfterFunc(after, w.endSilence)
	} else {
		w.keepAlive.Reset(after)
	}
}

// endSilence sends what a waiting client needs: the header, a keep-alive or the rest of the reply.
func (w *Writer) endSilence() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch w.state {
	case unwritten:
		w.openLocked()
	case streaming:
		_ = w.sendEventLocked([]byte(": keep-alive\n\n")) // if the client has gone, the request's context is cancelled anyway
	case replied:
		_ = w.flushLocked()
	}
}

// Close waits for a keep-alive that is being written, and prevents further ones.
func (w *Writer) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.state = complete
	if w.keepAlive != nil {
		w.keepAlive.Stop()
	}
	w.pace.Stop()
}

// SetRequestID puts the id of the audit record into the response's header, unless that has been sent.
func (w *Writer) SetRequestID(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state == unwritten {
		w.http.Header().Set(mcp.HeaderRequestID, id)
	}
}

// SetSession implements pipeline.Sink.
func (w *Writer) SetSession(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.http.Header().Set(mcp.HeaderSession, id)
}

// Open implements pipeline.Sink.
func (w *Writer) Open() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.openLocked()
	return nil
}

func (w *Writer) openLocked() {
	if w.state != unwritten || w.OnlyJSON {
		return
	}
	h := w.http.Header()
	h["Content-Type"] = contentEvents
	h["Cache-Control"] = noCache
	h["X-Accel-Buffering"] = noBuffering
	w.beginGzipLocked() // the size of the result is not known yet
	if w.http.WriteHeader(http.StatusOK); w.IsGET {
		_ = w.writePartLocked([]byte(": open\n\n"), false, false)
	}
	_ = http.NewResponseController(w.http).Flush()
	w.state = streaming
	w.armLocked(keepAliveInterval)
}

// Send implements pipeline.Sink.
func (w *Writer) Send(e mcp.Event) error {
	if w.OnlyJSON {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.openLocked()
	return w.sendEventLocked(mcp.AppendEvent(nil, e))
}

func (w *Writer) isOpen() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state == streaming
}

// sendIfOpen writes an encoded event. It ignores an error, because the request's context ends anyway if the client has gone.
func (w *Writer) sendIfOpen(event []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state == streaming {
		_ = w.sendEventLocked(event)
	}
}

// Reply implements pipeline.Sink.
func (w *Writer) Reply(httpStatus int, e mcp.Event) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.replyLocked(httpStatus, contentJSON, e)
}

func (w *Writer) replyLocked(httpStatus int, contentType []string, e mcp.Event) (err error) {
	switch {
	case w.state == streaming && len(e.Data) > 0:
		err = w.replyAsEventLocked(e)
	case w.state != unwritten:
	case len(e.Data) == 0:
		w.http.WriteHeader(httpStatus)
	default:
		if len(e.Data) >= compression.MinSize {
			w.beginGzipLocked()
		}
		w.writeHeaderLocked(httpStatus, contentType)
		err = w.writePartLocked(e.Data, true, false)
	}
	if w.state != partial && w.state != replied {
		w.state = complete
	}
	return err
}

func (w *Writer) replyAsEventLocked(e mcp.Event) error {
	var encoded buffer.Buffer
	if len(e.Data) <= pipeline.BodyChunk { // the pool rounds sizes up, which the memory budget does not allow for
		encoded.Grow(e.EncodedSize())
	}
	compress := w.mayCompress && len(e.Data) >= compression.MinSize
	if err := w.writeEventLocked(mcp.AppendEvent(encoded.Bytes, e), compress, false); err != nil {
		return err // keep the buffer out of the pool, because Go's HTTP/2 server may still be reading it after a failed write
	}
	encoded.Release()
	w.awaitEndLocked()
	return nil
}

func (w *Writer) awaitEndLocked() {
	w.state = replied
	w.armLocked(maxEndWait)
}

func (w *Writer) writeHeaderLocked(httpStatus int, contentType []string) {
	h := w.http.Header()
	h["Content-Type"], h["Cache-Control"] = contentType, noStore
	w.http.WriteHeader(httpStatus)
}

// BeginBody implements pipeline.Sink.
func (w *Writer) BeginBody(httpStatus int, event *mcp.Event) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.state == unwritten:
		w.state = partial
		w.beginGzipLocked()
		w.writeHeaderLocked(httpStatus, contentJSON)
	case w.state == streaming && event != nil:
		w.state, w.isInEvent = partial, true
		w.keepAlive.Stop()
		_ = w.writePartLocked(mcp.AppendEventHead(nil, *event), true, false) // if the client has gone, the next write fails too
	default:
		return false
	}
	return true
}

// EndBody implements pipeline.Sink.
func (w *Writer) EndBody() (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isInEvent {
		w.state = complete
		return nil
	}
	err = w.writePartLocked([]byte(mcp.EndOfEvent), true, false)
	w.awaitEndLocked()
	return err
}

// WriteBody implements pipeline.Sink.
func (w *Writer) WriteBody(p []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.writePartLocked(p, true, false)
}

// Written implements pipeline.Sink.
func (w *Writer) Written() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.written
}

// IsPartial reports whether part of a message has been written. If the request then fails, only a broken connection tells the client
// that the rest is missing.
func (w *Writer) IsPartial() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state == partial
}

// AcceptNow sends status 202 at once, instead of when the handler returns.
func (w *Writer) AcceptNow() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.http.Header().Set("Content-Length", "0")
	_ = w.replyLocked(http.StatusAccepted, nil, mcp.Event{})
	_ = http.NewResponseController(w.http).Flush()
}

// sendEventLocked writes and flushes an event that is not the reply.
func (w *Writer) sendEventLocked(event []byte) error {
	defer w.armLocked(keepAliveInterval)
	return w.writeEventLocked(event, false, true)
}

func (w *Writer) writeEventLocked(event []byte, compress, flush bool) error {
	w.keepAlive.Stop()
	w.isLarge = len(event) >= budget.Small
	for len(event) > pipeline.BodyChunk {
		if err := w.writePartLocked(event[:pipeline.BodyChunk], compress, false); err != nil || (w.guarded != nil && w.guarded.Err() != nil) {
			w.state = partial
			return cmp.Or(err, pipeline.ErrClientGone)
		}
		event = event[pipeline.BodyChunk:]
	}
	return w.writePartLocked(event, compress, flush)
}

// writeLocked writes p to the client, and breaks the write off after writeTimeout.
func (w *Writer) writeLocked(p []byte, flush bool) error {
	control := http.NewResponseController(w.http)
	if flush || len(p) > bufferedSize || w.state == partial || w.gzip != nil {
		w.watchdog.start(writeTimeout, w)
		defer w.watchdog.stop()
	}
	if w.pace == nil && w.guarded != nil && w.written+int64(len(p)) >= pipeline.BodyChunk {
		w.pace = w.payer.NewPace(w.Interrupt)
	}
	if w.pace != nil {
		w.pace.Begin(w.isLarge || w.state != streaming)
	}
	n, err := w.http.Write(p)
	if err == nil && flush {
		err = control.Flush()
	}
	if w.pace != nil {
		if cause := w.pace.End(n); cause != nil {
			return fmt.Errorf("%w: %w", pipeline.ErrClientGone, cause)
		}
	}
	if err != nil {
		return pipeline.ErrClientGone
	}
	return nil
}

// Interrupt makes a write that is in progress fail. On a connection that does not support deadlines, the idle timeout applies.
func (w *Writer) Interrupt() {
	_ = http.NewResponseController(w.http).SetWriteDeadline(time.Now().Add(-time.Second))
}
