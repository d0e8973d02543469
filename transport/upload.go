package transport

import (
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// A sender can deliver one flow-control window per round trip, and the receiver must hold a window's bytes until they are read. The
// streams' windows add up to far more than a connection may hold, so a connection drops unread bodies before they fill its window.
const (
	// uploadWindow is how many unread bytes a stream may hold. It allows 100 Mbit/s at a round trip of 80 ms. An HTTP/2 stream has it from
	// the start, because net/http cannot change the window of one stream.
	uploadWindow = 1 << 20
	// initialUploadWindow is the window with which a QUIC stream starts. It grows to uploadWindow if the stream is read quickly. Every call
	// is a new stream, so each halving of this value costs a large call another round trip.
	initialUploadWindow = uploadWindow / 2

	// clientWindow bounds the unread bytes of all requests on one HTTP/2 or HTTP/3 connection, whether or not the client has authenticated.
	// Memory is taken only as bytes arrive. net/http documents a maximum of 4 MiB but honours this value, which TestUnreadBodiesAreBounded
	// verifies.
	clientWindow = 32 << 20
	// peerWindow is the same bound for a connection to the PeerSocket, which allows four times as many streams.
	peerWindow = 64 << 20

	// A body of more than smallBody that its handler has not read for unreadGrace counts against the connection's unreadBudget, and is
	// dropped if it does not fit. The budget and a small body on every stream together fit into three quarters of the connection's window,
	// which is all that is safe: quic-go extends a window only after a quarter of it has been read.
	smallBody    = 16 << 10
	unreadGrace  = 500 * time.Millisecond
	unreadBudget = 20 << 20
)

// ErrBodyDropped is the error from reading a request body that was dropped so that the other calls on its connection could proceed.
var ErrBodyDropped = errors.New("too many large requests were waiting on this connection: send the request again")

// TuneUploads sets the flow-control windows of an HTTP/2 server, and keeps unread request bodies from stalling the other calls on their
// connection. Call it after setting the server's Handler, HTTP2 and ConnContext.
func TuneUploads(server *http.Server) {
	if server.HTTP2 == nil {
		server.HTTP2 = new(http.HTTP2Config)
	}
	server.HTTP2.MaxReceiveBufferPerStream, server.HTTP2.MaxReceiveBufferPerConnection = uploadWindow, clientWindow
	server.Handler, server.ConnContext = watchBodies(server.Handler), withUnreadAccount(server.ConnContext)
}

// tuneQUICUploads keeps unread request bodies from stalling the other calls on a connection whose windows were set by withUploadWindows.
func tuneQUICUploads(server *http3.Server) {
	server.Handler, server.ConnContext = watchBodies(server.Handler), withUnreadAccount(server.ConnContext)
}

func withUploadWindows(connection uint64, config *quic.Config) *quic.Config {
	config.InitialStreamReceiveWindow, config.MaxStreamReceiveWindow = initialUploadWindow, uploadWindow
	config.InitialConnectionReceiveWindow, config.MaxConnectionReceiveWindow = connection, connection
	return config
}

// unreadAccount counts the bytes that a connection's unread bodies may hold. All calls on the connection share it.
type unreadAccount struct {
	mu    sync.Mutex
	bytes int64
}

type unreadAccountKey struct{}

// withUnreadAccount returns a ConnContext function that gives each connection an account. next may be nil.
func withUnreadAccount[Conn any](next func(context.Context, Conn) context.Context) func(context.Context, Conn) context.Context {
	return func(ctx context.Context, conn Conn) context.Context {
		if next != nil {
			ctx = next(ctx, conn)
		}
		return context.WithValue(ctx, unreadAccountKey{}, new(unreadAccount))
	}
}

// add changes the count by n, unless that would exceed the budget.
func (a *unreadAccount) add(n int64) (fits bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if fits = a.bytes+n <= unreadBudget; fits {
		a.bytes += n
	}
	return fits
}

func watchBodies(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.ProtoMajor == 1 || (0 <= r.ContentLength && r.ContentLength <= smallBody):
		case r.Method == http.MethodGet:
			// No handler reads such a body, and an event stream would keep its part of the budget for hours. HTTP/3 does not say whether
			// there is a body, so this usually ends at once.
			body := r.Body
			task.Go(func() { discard(body) })
			r.Body = http.NoBody
		default:
			body := watchBody(w, r)
			defer body.stopWatching()
			r.Body = body
		}
		next.ServeHTTP(w, r)
	})
}

func discard(body io.Reader) { _, _ = io.Copy(io.Discard, body) }

// watchedBody is a request body that notices when its handler does not read it. Waiting in Read for a slow client counts as reading.
type watchedBody struct {
	io.ReadCloser
	writer  http.ResponseWriter
	request context.Context
	isHTTP2 bool
	account *unreadAccount
	timer   *time.Timer

	mu        sync.Mutex // protects the following
	left      int64      // how many more bytes the client may send
	charged   int64      // this body's part of the account
	isReading bool
	isDropped bool
}

func watchBody(w http.ResponseWriter, r *http.Request) *watchedBody {
	b := &watchedBody{ReadCloser: r.Body, writer: w, request: r.Context(), isHTTP2: r.ProtoMajor == 2, left: r.ContentLength}
	if b.left < 0 {
		b.left = math.MaxInt64
	}
	b.account = b.request.Value(unreadAccountKey{}).(*unreadAccount)
	b.timer = task.AfterFunc(unreadGrace, b.chargeOrDrop)
	return b
}

// Read implements io.Reader.
func (b *watchedBody) Read(p []byte) (int, error) {
	if err := b.beginRead(); err != nil {
		return 0, err
	}
	n, err := b.ReadCloser.Read(p)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isReading = false
	b.left -= int64(n)
	if err != nil {
		b.left = 0
	}
	if b.left > smallBody {
		b.timer.Reset(unreadGrace)
	}
	return n, err
}

func (b *watchedBody) beginRead() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isDropped {
		return ErrBodyDropped
	}
	if b.isHTTP2 && b.request.Err() != nil {
		// net/http has given the bytes of a reset stream back to the connection's window. Reading would give them back again, and so
		// enlarge the window for good.
		return b.request.Err()
	}
	b.isReading = true
	b.refund()
	return nil
}

// stopWatching must be called before the handler returns, because the response writer is invalid afterwards.
func (b *watchedBody) stopWatching() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left = 0
	b.refund()
}

func (b *watchedBody) refund() {
	b.timer.Stop()
	if b.charged > 0 {
		b.account.add(-b.charged)
		b.charged = 0
	}
}

func (b *watchedBody) chargeOrDrop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isReading || b.isDropped || b.charged > 0 || b.left <= smallBody {
		return
	}
	if most := min(b.left, uploadWindow); b.account.add(most) {
		b.charged = most
		return
	}
	b.isDropped = true
	// net/http gives buffered bytes back to the connection's window when they are read, but not when the body is closed. The deadline ends
	// the body after those bytes.
	if b.isHTTP2 && b.request.Err() == nil && http.NewResponseController(b.writer).SetReadDeadline(time.Unix(1, 0)) == nil {
		discard(b.ReadCloser)
	}
	_ = b.Close() // never fails on a server
}
