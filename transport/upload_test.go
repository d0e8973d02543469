package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
)

const (
	uploadRoundTrip = 80 * time.Millisecond
	// clientBuffer is the tolerance, in bytes, for request data that an HTTP client has buffered but not sent yet.
	clientBuffer = 64 << 10
	// settled is how long a test waits, in virtual time, for uploads to fill their flow control windows and for the
	// server to drop unread bodies.
	settled = 5 * time.Second
)

// uploadLink is a client and a server on one simulated connection, for testing uploads. If a request has the query parameter "first", the
// handler reads that many bytes of the body, and then pauses until the channel resume is closed.
type uploadLink struct {
	t      *testing.T
	client http.RoundTripper
	url    string
	resume atomic.Pointer[chan struct{}]
	calls  sync.WaitGroup

	sent, completed, dropped atomic.Int64
}

func (l *uploadLink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if first, err := strconv.ParseInt(r.URL.Query().Get("first"), 10, 64); err == nil {
		// The error is ignored because reading the rest of the body, below, returns the same error.
		_, _ = io.CopyN(io.Discard, r.Body, first)
		<-*l.resume.Load()
	}
	switch _, err := io.Copy(io.Discard, r.Body); {
	case err == nil:
		l.completed.Add(1)
	case errors.Is(err, ErrBodyDropped):
		l.dropped.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

// Read provides an endless request body, and counts the bytes that the client has read from it.
func (l *uploadLink) Read(p []byte) (int, error) {
	p = p[:min(len(p), clientBuffer/2)]
	l.sent.Add(int64(len(p)))
	return len(p), nil
}

func (l *uploadLink) body(size int64) io.Reader { return io.LimitReader(l, size) }

// send makes a call and waits for its response. A length of -1 omits the Content-Length.
func (l *uploadLink) send(ctx context.Context, method, query string, body io.Reader, length int64) {
	r, err := http.NewRequestWithContext(ctx, method, l.url+"?"+query, body)
	if err != nil {
		l.t.Error(err)
		return
	}
	r.ContentLength = length
	answer, err := l.client.RoundTrip(r)
	if err == nil {
		_ = answer.Body.Close()
	} else if ctx.Err() == nil {
		l.t.Errorf("%s with %q: %v", method, query, err)
	}
}

// park starts count uploads in the background. The server reads the beginning of each body and then pauses. The parameter first is the
// number of bytes that it reads.
func (l *uploadLink) park(count int, first, size int64) {
	for range count {
		l.calls.Go(func() {
			l.send(l.t.Context(), http.MethodPost, "first="+strconv.FormatInt(first, 10), l.body(size), size)
		})
	}
}

// roundTrips uploads size bytes, and returns how many network round trips that took. It fails the test if the upload stalls.
func (l *uploadLink) roundTrips(size int64) float64 {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), settled)
	defer cancel()
	began, before := time.Now(), l.completed.Load()
	if l.send(ctx, http.MethodPost, "", l.body(size), size); l.completed.Load() == before {
		l.t.Errorf("an upload of %d bytes has stalled", size)
	}
	// Wait until the client has released this upload's stream. Otherwise the next call could hit the stream limit and open a new connection.
	synctest.Wait()
	return float64(time.Since(began)) / float64(uploadRoundTrip)
}

func (l *uploadLink) finish() (completed, dropped int64) {
	close(*l.resume.Load())
	l.calls.Wait()
	synctest.Wait() // Wait for the handlers of cancelled calls to return.
	l.resume.Store(new(make(chan struct{})))
	return l.completed.Swap(0), l.dropped.Swap(0)
}

func uploadServerConfig(t *testing.T) (ServerConfig, *tls.Config) {
	pair := newTestPair(t, "test")
	return ServerConfig{GetCertificate: pair.always(t), Logger: slog.New(slog.DiscardHandler)},
		&tls.Config{RootCAs: pair.pool(t), ServerName: "localhost"}
}

func (l *uploadLink) connectHTTP3() {
	config, trust := uploadServerConfig(l.t)
	_, conns := newTestNetwork(l.t, uploadRoundTrip/2, uploadRoundTrip/2)
	near := &quic.Transport{Conn: conns[0]}
	far := &quic.Transport{Conn: conns[1]}
	limits := Limits{}.withDefaults()
	listener, err := far.Listen(http3.ConfigureTLSConfig(&tls.Config{GetCertificate: config.GetCertificate}), quicConfig(limits))
	if err != nil {
		l.t.Fatal(err)
	}
	server := newQUICServer(l.ServeHTTP, config, limits)
	go func() { _ = server.ServeListener(listener) }()
	client := &http3.Transport{TLSClientConfig: trust}
	client.Dial = func(ctx context.Context, _ string, trust *tls.Config, config *quic.Config) (*quic.Conn, error) {
		return near.Dial(ctx, far.Conn.LocalAddr(), trust, config)
	}
	l.client = client
	l.t.Cleanup(func() { _ = errors.Join(client.Close(), server.Close(), near.Close(), far.Close()) })
}

func (l *uploadLink) connectPeer() {
	c := newTestCluster(l.t)
	_, conns := newTestNetwork(l.t, uploadRoundTrip/2, uploadRoundTrip/2)
	l.client, l.url = c.start(l.t, "node-a", conns[0], nil).calls, "https://node-b/upload"
	c.start(l.t, "node-b", conns[1], func(_ *PeerConfig, mux *http.ServeMux) { mux.Handle("/upload", l) })
}

func (l *uploadLink) connectHTTP2() {
	config, trust := uploadServerConfig(l.t)
	near, nearWire := net.Pipe()
	far, farWire := net.Pipe()
	go delay(nearWire, farWire)
	go delay(farWire, nearWire)
	listener := make(connQueue, 1)
	listener <- far
	server := newTCPServer(l.ServeHTTP, config, Limits{}.withDefaults())
	go func() { _ = server.ServeTLS(listener, "", "") }()
	var isDialled atomic.Bool
	dial := func(context.Context, string, string) (net.Conn, error) {
		if isDialled.Swap(true) {
			return nil, errors.New("the client wants a second connection")
		}
		return near, nil
	}
	l.client = &http.Transport{TLSClientConfig: trust, ForceAttemptHTTP2: true, DialContext: dial}
	l.t.Cleanup(func() {
		_ = errors.Join(near.Close(), server.Close())
		// Let the goroutines that simulate latency deliver their last bytes and exit. Virtual time stops once the test returns.
		time.Sleep(settled)
	})
}

// connQueue is a net.Listener that accepts the connections sent to the channel.
type connQueue chan net.Conn

func (q connQueue) Addr() net.Addr { return &net.TCPAddr{} }

func (q connQueue) Close() error {
	close(q)
	return nil
}

func (q connQueue) Accept() (net.Conn, error) {
	if conn, ok := <-q; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// delay simulates one direction of a network link: it copies bytes between two connections, with a latency of half of
// uploadRoundTrip and unlimited bandwidth.
func delay(from, to net.Conn) {
	type chunk struct {
		bytes []byte
		due   time.Time
	}
	wire := make(chan chunk, 1<<16)
	defer close(wire)
	go func() {
		defer to.Close()
		for c := range wire {
			time.Sleep(time.Until(c.due))
			_, _ = to.Write(c.bytes) // The error is ignored because a write fails only after the test has closed the connection.
		}
	}()
	for buffer := make([]byte, 32<<10); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		wire <- chunk{append([]byte(nil), buffer[:n]...), time.Now().Add(uploadRoundTrip / 2)}
	}
}

// forEachLink runs the function test over HTTP/2, HTTP/3 and a connection between nodes. If kinds are given, it runs only those.
func forEachLink(t *testing.T, test func(t *testing.T, kind string, l *uploadLink), kinds ...string) {
	connect := map[string]func(*uploadLink){
		"HTTP2": (*uploadLink).connectHTTP2, "HTTP3": (*uploadLink).connectHTTP3, "peer": (*uploadLink).connectPeer,
	}
	if kinds == nil {
		kinds = []string{"HTTP2", "HTTP3", "peer"}
	}
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &uploadLink{t: t, url: "https://localhost/"}
				l.resume.Store(new(make(chan struct{})))
				connect[kind](l)
				l.roundTrips(1)
				l.finish()
				l.sent.Store(0)
				defer l.finish()
				test(t, kind, l)
			})
		})
	}
}

func TestLargeUploadTakesFewRoundTrips(t *testing.T) {
	forEachLink(t, func(t *testing.T, kind string, l *uploadLink) {
		for range 3 { // Upload three times before measuring, so that the slow start of congestion control does not affect the result.
			l.roundTrips(1e6)
		}
		if got, most := l.roundTrips(1e6), cmp.Or(map[string]float64{"HTTP2": 1.1}[kind], 3); got > most {
			t.Errorf("1 MB took %.2f round trips, want at most %.1f", got, most)
		}
	})
}

func TestFlowControlWindowGrowsAsTheBodyIsRead(t *testing.T) {
	forEachLink(t, func(t *testing.T, _ string, l *uploadLink) {
		for _, step := range []struct{ read, window int64 }{{0, initialUploadWindow}, {3 << 20, uploadWindow}} {
			l.sent.Store(0)
			l.park(1, step.read, 5<<20)
			time.Sleep(settled)
			if unread := l.sent.Load() - step.read; unread < step.window*3/4 || unread > step.window+clientBuffer {
				t.Errorf("after %d bytes were read the stream accepted %d more, want about %d", step.read, unread, step.window)
			}
			l.finish()
		}
	}, "HTTP3", "peer")
}

// A connection may buffer only a limited amount of request data that no handler has read. Otherwise even an unauthenticated client could
// exhaust the server's memory.
func TestUnreadBodiesAreBounded(t *testing.T) {
	forEachLink(t, func(t *testing.T, _ string, l *uploadLink) { checkHTTP2Window(t, l) }, "HTTP2")
}

func checkHTTP2Window(t *testing.T, l *uploadLink) {
	t.Helper()
	const streams = 60
	l.sent.Store(0)
	l.park(streams, 0, uploadWindow)
	time.Sleep(unreadGrace / 2)
	if sent := l.sent.Load(); sent > clientWindow+streams*clientBuffer || sent < clientWindow-clientBuffer {
		t.Errorf("the connection accepted %d unread bytes, want about %d", sent, clientWindow)
	}
}

// A QUIC client can send data on streams that the server never accepts. The connection's flow control window must limit how much of
// that data the server buffers.
func TestDataBufferedOnUnacceptedQUICStreamsIsLimited(t *testing.T) {
	for name, window := range map[string]int{"client": clientWindow, "anonymous peer": peerWindow} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, conns := newTestNetwork(t, time.Millisecond, time.Millisecond)
				config, _ := uploadServerConfig(t)
				if window == peerWindow {
					newTestCluster(t).start(t, "node-b", conns[1], nil)
				} else {
					far := &quic.Transport{Conn: conns[1]}
					defer far.Close()
					identity := &tls.Config{GetCertificate: config.GetCertificate, NextProtos: []string{ProbeProtocol}}
					if _, err := far.Listen(identity, quicConfig(Limits{}.withDefaults())); err != nil {
						t.Fatal(err)
					}
				}
				near := &quic.Transport{Conn: conns[0]}
				defer near.Close()
				anonymous := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{ProbeProtocol}}
				conn, err := near.Dial(t.Context(), conns[1].LocalAddr(), anonymous, nil)
				if err != nil {
					t.Fatal(err)
				}
				accepted, full := 0, make([]byte, initialUploadWindow)
				for range 250 {
					stream, err := conn.OpenStream()
					if err != nil {
						t.Fatal(err)
					}
					if stream.TryWriteAll(full) == nil {
						accepted += len(full)
					}
				}
				if accepted != window {
					t.Errorf("flow control allowed %d unread bytes, want %d", accepted, window)
				}
			})
		})
	}
}

// A cancelled upload must return its share of the connection's flow control window exactly once, so that the window
// neither shrinks nor grows.
func TestCancelledUploadsLeaveTheFlowControlWindowUnchanged_Long(t *testing.T) {
	forEachLink(t, func(t *testing.T, kind string, l *uploadLink) {
		// Four rounds of cancelled uploads exceed the connection's flow control window, so a leak would stall the upload that follows.
		for range 4 {
			ctx, cancel := context.WithTimeout(t.Context(), settled)
			for range unreadBudget / uploadWindow {
				l.calls.Go(func() { l.send(ctx, http.MethodPost, "first=0", l.body(2*uploadWindow), 2*uploadWindow) })
			}
			time.Sleep(2 * settled)
			cancel()
			l.finish()
		}
		l.roundTrips(4 << 20)
		if kind == "HTTP2" {
			checkHTTP2Window(t, l)
		}
	}, "HTTP2", "HTTP3")
}

func TestUnreadRequestBodiesDoNotStallOtherUploadsOnTheConnection_Long(t *testing.T) {
	forEachLink(t, func(t *testing.T, kind string, l *uploadLink) {
		const kept = unreadBudget / uploadWindow
		large := cmp.Or(map[string]int{"peer": peerWindow}[kind], clientWindow)/initialUploadWindow + 5
		l.park(large, 0, uploadWindow)
		l.park(249-large, 0, smallBody)
		time.Sleep(settled)
		// The unread bodies now occupy part of the connection's flow control window. Another 16 MiB of uploads must still get through.
		for range 4 {
			l.roundTrips(4 << 20)
		}
		if completed, dropped := l.finish(); dropped != int64(large-kept) || completed+dropped != 249+4 {
			t.Errorf("%d calls completed and %d were dropped, want %d dropped of 253", completed, dropped, large-kept)
		}
	})
}

func TestServerKeepsPausedUploadsOpenIfTheyCannotBlockOtherRequests(t *testing.T) {
	forEachLink(t, func(t *testing.T, _ string, l *uploadLink) {
		const many, size = 2 * unreadBudget / uploadWindow, 2 * smallBody
		// Run twice, to check that the first round's uploads no longer count towards the connection's limit on unread request data.
		for range 2 {
			for range many {
				slow, w := io.Pipe()
				l.calls.Go(func() { l.send(t.Context(), http.MethodPost, "", slow, -1) })
				time.AfterFunc(settled, func() { _ = w.Close() })
				l.calls.Go(func() { l.send(t.Context(), http.MethodPost, "first="+strconv.Itoa(size+1), l.body(size), -1) })
				l.calls.Go(func() { l.send(t.Context(), http.MethodGet, "first=0", l.body(size), -1) })
			}
			for range many / 2 {
				l.calls.Go(func() { l.send(t.Context(), http.MethodPost, "first=0", l.body(size), -1) })
			}
			time.Sleep(settled)
			if completed, dropped := l.finish(); completed != 3*many+many/2 {
				t.Errorf("%d calls completed and %d were dropped, want all %d to complete", completed, dropped, 3*many+many/2)
			}
		}
	})
}
