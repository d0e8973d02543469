package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go/http3"
)

func TestPeerCallsCarryIdentityHeadersAndLargeBodies(t *testing.T) {
	c := newTestCluster(t)
	a := c.start(t, "node-a", listenLoopback(t), nil)
	b := c.start(t, "node-b", listenLoopback(t), func(_ *PeerConfig, mux *http.ServeMux) {
		mux.HandleFunc("/echo", func(w http.ResponseWriter, r *http.Request) {
			// MCP servers often send this header, but HTTP/3 forbids it, so the peer transport has to remove it.
			w.Header().Set("Connection", "keep-alive")
			w.Header().Set("Request-Host", r.Host)
			w.Header().Set("Answer", r.Header.Get("Question"))
			w.WriteHeader(http.StatusAccepted)
			_, _ = io.Copy(w, r.Body)
		})
		mux.HandleFunc("/nothing", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Transfer-Encoding", "chunked") })
	})
	a.mustCall(t, a.calls, "https://node-b/who", `node-b sees "node-a" true 1`)
	b.mustCall(t, b.calls, "https://node-a/who", `node-a sees "node-b" true 1`)
	// A node must be able to call itself, because a leader may forward a request to its own node ID.
	b.mustCall(t, b.calls, "https://node-b/who", `node-b sees "node-b" true 1`)
	a.mustCall(t, a.calls, "https://node-b/nothing", "")

	body := strings.Repeat("a large body, larger than a window;", 100_000)
	r, err := http.NewRequest(http.MethodPost, "https://node-b/echo", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Question", "x\ty")
	answer, err := (&http.Client{Transport: a.calls, Timeout: patience}).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	got, err := io.ReadAll(answer.Body)
	if err != nil || string(got) != body {
		t.Errorf("read %d bytes, %v; want %d", len(got), err, len(body))
	}
	if answer.StatusCode != http.StatusAccepted || answer.Header.Get("Answer") != "x\ty" || answer.Header.Get("Request-Host") != "node-b" {
		t.Errorf("response = %s with headers %v, want 202 with the Answer and Request-Host headers", answer.Status, answer.Header)
	}
}

func TestPeerClientRejectsInvalidRequests(t *testing.T) {
	_, a, _ := startTwo(t)
	for url, want := range map[string]string{
		"http://node-b/who": "the URL must be https://NODE-ID/path",
		"https:///who":      "the URL must be https://NODE-ID/path",
		"https://node-x/":   "reach node-x for test-calls/1: find its address: node-x is not a node of this cluster",
	} {
		body := &closeRecorder{Reader: strings.NewReader("body")}
		r, err := http.NewRequest(http.MethodPost, url, body)
		if err != nil {
			t.Fatal(err)
		}
		_, err = a.calls.RoundTrip(r)
		mustFail(t, url, err, want)
		if !body.closed.Load() {
			t.Errorf("%s: the body was not closed", url)
		}
	}

	large, err := http.NewRequest(http.MethodGet, "https://node-b/who", nil)
	if err != nil {
		t.Fatal(err)
	}
	large.Header.Set("Large", strings.Repeat("x", peerHeaderBytes))
	answer, err := a.calls.RoundTrip(large)
	if err != nil || answer.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Fatalf("a large header: %v, %v; want 431", answer, err)
	}
	_ = answer.Body.Close()
}

// waiting is a handler that signals when a request starts and when its context is cancelled.
type waiting struct {
	begun chan struct{}
	ended chan error
}

func newWaiting() *waiting {
	return &waiting{begun: make(chan struct{}, 100), ended: make(chan error, 100)}
}

// ServeHTTP sends the response headers, and then blocks until the request is cancelled.
func (h *waiting) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).Flush()
	h.begun <- struct{}{}
	<-r.Context().Done()
	h.ended <- r.Context().Err()
}

func TestPeerCallsEndOnCancelDisconnectOrSocketClose(t *testing.T) {
	tests := map[string]struct {
		end  func(c *testCluster, a, b *testPeer, cancel context.CancelFunc)
		want string // want is part of the error from reading the rest of the response.
	}{
		"cancelled":              {func(_ *testCluster, _, _ *testPeer, cancel context.CancelFunc) { cancel() }, ""},
		"disconnected by callee": {func(_ *testCluster, _, b *testPeer, _ context.CancelFunc) { b.Disconnect("node-a") }, "disconnected"},
		"disconnected by caller": {func(_ *testCluster, a, _ *testPeer, _ context.CancelFunc) { a.Disconnect("node-b") }, "disconnected"},
		"disconnected by handler": {func(_ *testCluster, a, _ *testPeer, _ context.CancelFunc) {
			_, _ = a.call(context.Background(), a.calls, "https://node-b/disconnect")
		}, "disconnected"},
		"the caller's socket ends": {func(_ *testCluster, a, _ *testPeer, _ context.CancelFunc) { _ = a.Close() }, ""},
		"the callee's socket ends": {func(_ *testCluster, _, b *testPeer, _ context.CancelFunc) { _ = b.Close() }, ""},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t)
			handler := newWaiting()
			a := c.start(t, "node-a", listenLoopback(t), nil)
			var b *testPeer
			b = c.start(t, "node-b", listenLoopback(t), func(_ *PeerConfig, mux *http.ServeMux) {
				mux.Handle("/wait", handler)
				mux.HandleFunc("/disconnect", func(http.ResponseWriter, *http.Request) { b.Disconnect("node-a") })
			})
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://node-b/wait", nil)
			if err != nil {
				t.Fatal(err)
			}
			answer, err := a.calls.RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			defer answer.Body.Close()
			read := make(chan error, 1)
			go func() {
				_, err := answer.Body.Read(make([]byte, 1))
				read <- err
			}()
			await(t, "the handler to begin", handler.begun)
			test.end(c, a, b, cancel)
			await(t, "the handler to end", handler.ended)
			err = await(t, "the read to end", read)
			mustFail(t, "read of the answer", err, test.want)
			if errors.Is(err, net.ErrClosed) {
				t.Error("the error matches net.ErrClosed, which must mean that the local socket is closed")
			}
		})
	}
}

func TestTwoHTTPClientsUseSeparateConnectionsToTheSamePeer(t *testing.T) {
	c := newTestCluster(t)
	handler := newWaiting()
	a := c.start(t, "node-a", listenLoopback(t), nil)
	b := c.start(t, "node-b", listenLoopback(t), func(_ *PeerConfig, mux *http.ServeMux) { mux.Handle("/wait", handler) })
	calls := func(l *livePeer) bool { return l.incoming && l.protocol == testCalls }

	other := a.Client(testCalls)
	a.mustCall(t, other, "https://node-b/who", `node-b sees "node-a" true 1`)
	r, err := http.NewRequest(http.MethodGet, "https://node-b/wait", nil)
	if err != nil {
		t.Fatal(err)
	}
	answer, err := a.calls.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	await(t, "the handler to begin", handler.begun)
	if got := b.count(calls); got != 2 {
		t.Errorf("two clients have %d connections, want 2", got)
	}

	// This client is still receiving a response, so CloseIdleConnections must leave its connection open.
	a.calls.CloseIdleConnections()
	other.CloseIdleConnections()
	b.awaitCount(t, 1, calls)
	a.mustCall(t, a.calls, "https://node-b/who", `node-b sees "node-a" true 1`)
	if got := b.count(calls); got != 1 {
		t.Errorf("%d connections are open, want only the one in use", got)
	}
	select {
	case <-handler.ended:
		t.Error("a connection was closed during a call")
	default:
	}
	_ = answer.Body.Close()
	await(t, "the handler to end", handler.ended)
	a.calls.CloseIdleConnections()
	b.awaitCount(t, 0, calls)
	a.mustCall(t, a.calls, "https://node-b/who", `node-b sees "node-a" true 1`)
}

func TestConcurrentPeerCallsAreLimited(t *testing.T) {
	c := newTestCluster(t)
	handler := newWaiting()
	a := c.start(t, "node-a", listenLoopback(t), nil)
	b := c.start(t, "node-b", listenLoopback(t), func(_ *PeerConfig, mux *http.ServeMux) { mux.Handle("/wait", handler) })
	join := a.ClientTo(testJoin, b.Addr().String(), c.verifyAnyNode, false)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var calls sync.WaitGroup
	for range anonymousStreams {
		calls.Go(func() { _, _ = a.call(ctx, join, "https://b/wait") })
	}
	for range anonymousStreams {
		await(t, "the handlers to begin", handler.begun)
	}
	_, err := a.call(ctx, join, "https://b/who")
	var rejected *http3.Error
	if !errors.As(err, &rejected) || rejected.ErrorCode != http3.ErrCodeRequestRejected {
		t.Errorf("one call too many: %v, want H3_REQUEST_REJECTED", err)
	}
	cancel()
	calls.Wait()
	ctx, cancel = context.WithTimeout(context.Background(), patience)
	defer cancel()
	// Retry, because the cancelled calls count towards the concurrency limit until their handlers have returned.
	for err != nil && ctx.Err() == nil {
		_, err = a.call(ctx, join, "https://b/who")
	}
	if err != nil {
		t.Error(err)
	}

	a.mustCall(t, a.calls, "https://node-b/who", `node-b sees "node-a" true 1`)
	link, err := a.calls.links.acquire(ctx, "node-b")
	if err != nil {
		t.Fatal(err)
	}
	link.change(peerStreams-1, false)
	_, err = a.call(ctx, a.calls, "https://node-b/who")
	mustFail(t, "a call too many to a peer", err, "reach node-b for test-calls/1: 1000 streams or calls are already open")
	link.change(-peerStreams, false)
	a.mustCall(t, a.calls, "https://node-b/who", `node-b sees "node-a" true 1`)
}

// Responses that agents leave unread must not block other calls on the same connection.
func TestUnreadPeerResponsesDoNotStallOtherCallsOnTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, conns := newTestNetwork(t, time.Millisecond, time.Millisecond)
		a := c.start(t, "node-a", conns[0], nil)
		c.start(t, "node-b", conns[1], func(_ *PeerConfig, mux *http.ServeMux) {
			mux.HandleFunc("/much", func(w http.ResponseWriter, r *http.Request) {
				for r.Context().Err() == nil {
					_, _ = w.Write(make([]byte, 32<<10))
				}
			})
		})
		for range 60 {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://node-b/much", nil)
			if err != nil {
				t.Fatal(err)
			}
			answer, err := a.calls.RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			defer answer.Body.Close()
		}
		time.Sleep(time.Second)
		synctest.Wait()
		a.mustCall(t, a.calls, "https://node-b/who", `node-b sees "node-a" true 1`)
	})
}

func BenchmarkPeerCall(b *testing.B) {
	c := newTestCluster(b)
	caller := c.start(b, "node-a", listenLoopback(b), nil)
	c.start(b, "node-b", listenLoopback(b), nil)
	b.ReportAllocs()
	for b.Loop() {
		caller.mustCall(b, caller.calls, "https://node-b/who", `node-b sees "node-a" true 1`)
	}
}

func BenchmarkPeerStream(b *testing.B) {
	c := newTestCluster(b)
	caller := c.start(b, "node-a", listenLoopback(b), nil)
	c.start(b, "node-b", listenLoopback(b), nil).echo(b)
	conn := caller.dial(b, "node-b")
	b.ReportAllocs()
	for b.Loop() {
		exchange(b, conn, conn, "a heartbeat of some forty bytes or so.")
	}
	_ = conn.Close()
}
