package transport

import (
	"context"
	"crypto/x509"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func (s *PeerSocket) count(which func(*livePeer) bool) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.live {
		if which(l) {
			n++
		}
	}
	return n
}

// awaitCount waits until the given number of the socket's connections satisfy the predicate, and fails the test after a timeout.
func (s *PeerSocket) awaitCount(t *testing.T, want int, which func(*livePeer) bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); s.count(which) != want; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d connections, want %d", s.count(which), want)
		}
	}
}

func TestConnectionsAreLimitedPerPeerAndPerAnonymousAddress(t *testing.T) {
	c, a, b := startTwo(t)
	incoming := func(l *livePeer) bool { return l.incoming && l.protocol == testCalls }
	clients := make([]*PeerClient, maxConnsPerPeer+3)
	for i := range clients {
		clients[i] = a.Client(testCalls)
		a.mustCall(t, clients[i], "https://node-b/who", `node-b sees "node-a" true 1`)
	}
	b.awaitCount(t, maxConnsPerPeer, incoming)
	// The server has closed the first client's connection to stay within the per-peer limit. That client must reconnect by itself.
	a.mustCall(t, clients[0], "https://node-b/who", `node-b sees "node-a" true 1`)

	for range anonymousConnsPerIP {
		a.mustCall(t, a.ClientTo(testJoin, b.Addr().String(), c.verifyAnyNode, false), "https://b/who", `node-b sees "" false 0`)
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	_, err := a.call(ctx, a.ClientTo(testJoin, b.Addr().String(), c.verifyAnyNode, false), "https://b/who")
	mustFail(t, "one more", err, "the peer refused the connection: too many connections without a certificate")
	a.mustCall(t, a.calls, "https://node-b/who", `node-b sees "node-a" true 1`)
}

func TestPeerConnectionLimitIsEnforcedWhileAHandlerIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, conns := newTestNetwork(t, time.Millisecond, time.Millisecond)
		release := make(chan struct{})
		defer close(release)
		a := c.start(t, "node-a", conns[0], nil)
		b := c.start(t, "node-b", conns[1], func(_ *PeerConfig, mux *http.ServeMux) {
			mux.HandleFunc("/linger", func(http.ResponseWriter, *http.Request) { <-release })
		})
		go func() { _, _ = a.call(t.Context(), a.Client(testCalls), "https://node-b/linger") }()
		time.Sleep(time.Second)
		for range maxConnsPerPeer + 3 {
			a.mustCall(t, a.Client(testCalls), "https://node-b/who", `node-b sees "node-a" true 1`)
		}
		a.awaitCount(t, maxConnsPerPeer, func(l *livePeer) bool { return l.peer == b.id })
	})
}

func TestAnonymousPeerConnectionsHaveALifetimeAndIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, conns := newTestNetwork(t, time.Millisecond, time.Millisecond)
		ended := make(chan time.Time, 2)
		a := c.start(t, "node-a", conns[0], nil)
		b := c.start(t, "node-b", conns[1], func(_ *PeerConfig, mux *http.ServeMux) {
			mux.HandleFunc("/wait", func(_ http.ResponseWriter, r *http.Request) {
				<-r.Context().Done()
				ended <- time.Now()
			})
		})
		begun := time.Now()
		_, err := a.call(t.Context(), a.ClientTo(testJoin, b.Addr().String(), c.verifyAnyNode, false), "https://b/wait")
		mustFail(t, "a long call", err, "open for too long")
		if lasted := (<-ended).Sub(begun); lasted < anonymousLifetime || lasted > anonymousLifetime+time.Second {
			t.Errorf("the anonymous connection lasted %s, want %s", lasted, anonymousLifetime)
		}

		a.mustCall(t, a.ClientTo(testJoin, b.Addr().String(), c.verifyAnyNode, false), "https://b/who", `node-b sees "" false 0`)
		time.Sleep(anonymousIdleTimeout + time.Second)
		if left := b.count(func(*livePeer) bool { return true }); left != 0 {
			t.Errorf("%d idle connections are left, want 0", left)
		}
	})
}

func TestPeerHandshakesInFlightAreLimited(t *testing.T) {
	_, a, b := startTwo(t)
	b.handshakes.Add(handshakesInFlight)
	mustFail(t, "one more handshake", attempts["stream"](a, "node-b"), "is not accepting connections at the moment")
	b.handshakes.Add(-handshakesInFlight)
	if err := attempts["stream"](a, "node-b"); err != nil {
		t.Error(err)
	}
	if got := b.handshakes.Load(); got != 0 {
		t.Errorf("%d handshakes are counted as in flight, want 0", got)
	}
}

func TestLoggingOfRefusedPeerConnectionsIsRateLimited(t *testing.T) {
	c := newTestCluster(t)
	logger, log := newTestLog()
	a := c.start(t, "node-a", listenLoopback(t), nil)
	c.start(t, "node-b", listenLoopback(t), func(config *PeerConfig, _ *http.ServeMux) {
		config.Logger = logger
		config.Verify = func(string, []*x509.Certificate) (string, error) { return "", errors.New("bad\x1b[31m\nline") }
	})
	begun := time.Now()
	for range 20 {
		mustFail(t, "stream", attempts["stream"](a, "node-b"), "the peer refused the connection: bad [31m line")
	}
	lines := strings.Count(log.String(), "refused a peer")
	if most := int(time.Since(begun).Seconds()) + 2; lines == 0 || lines > most {
		t.Errorf("%d lines, want at least 1 and at most %d:\n%s", lines, most, log)
	}
}
