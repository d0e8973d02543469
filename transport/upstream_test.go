package transport

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

// startUpstream starts a standard net/http server with TLS and HTTP/2.
func startUpstream(t *testing.T, handler http.HandlerFunc) (*httptest.Server, testPair) {
	t.Helper()
	pair := newTestPair(t, "upstream")
	upstream := httptest.NewUnstartedServer(handler)
	upstream.EnableHTTP2 = true
	// Discard the server's error log, because the tests abort connections on purpose.
	upstream.Config.ErrorLog = log.New(io.Discard, "", 0)
	upstream.TLS = newTLSConfig(pair.certificate(t))
	upstream.StartTLS()
	t.Cleanup(upstream.Close)
	return upstream, pair
}

func upstreamClient(t *testing.T, limits UpstreamLimits) *http.Client {
	t.Helper()
	transport := NewUpstreamTransport(limits)
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: patience}
}

func TestUpstreamTransportUsesHTTP2AndVerifiesCertificates(t *testing.T) {
	upstream, pair := startUpstream(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%s %q", r.Proto, r.Header.Get("Accept-Encoding"))
	})
	client := upstreamClient(t, UpstreamLimits{RootCAs: pair.pool(t)})
	get(t, client, upstream.URL, `HTTP/2.0 ""`)

	_, err := upstreamClient(t, UpstreamLimits{}).Get(upstream.URL)
	mustFail(t, "an unknown authority", err, "certificate signed by unknown authority")
}

func TestWritesToAnHTTP2UpstreamAreBatched(t *testing.T) {
	upstream, pair := startUpstream(t, func(http.ResponseWriter, *http.Request) {})
	pool := NewUpstreamTransport(UpstreamLimits{RootCAs: pair.pool(t)})
	defer pool.CloseIdleConnections()
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, upstream.URL, nil)
	var isBatched bool
	resp, err := pool.send(request, nil, func(_ *http.Request, conn *pooledConn) error {
		isBatched = conn.isEnabled.Load()
		return nil
	})
	if err != nil || !isBatched {
		t.Fatalf("batching is %t with error %v, want it enabled", isBatched, err)
	}
	_ = resp.Body.Close()
}

func TestUpstreamConnectionsAreReused(t *testing.T) {
	var mu sync.Mutex
	connections := map[string]bool{}
	upstream := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		connections[r.RemoteAddr] = true
	}))
	defer upstream.Close()
	client := upstreamClient(t, UpstreamLimits{})
	for range 20 {
		get(t, client, upstream.URL, "")
	}
	if len(connections) != 1 {
		t.Errorf("20 sequential calls used %d connections, want 1", len(connections))
	}
}

func TestUpstreamTimeoutAndHeaderLimitAreEnforced(t *testing.T) {
	done := make(chan struct{})
	upstream, pair := startUpstream(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/silent":
			<-done
		case "/header":
			w.Header().Set("X-Big", strings.Repeat("a", 100<<10))
		case "/slow-body":
			_ = http.NewResponseController(w).Flush()
			_, _ = io.WriteString(w, "late")
		}
	})
	defer close(done)
	client := upstreamClient(t, UpstreamLimits{RootCAs: pair.pool(t), ResponseHeaderTimeout: 50 * time.Millisecond})
	_, err := client.Get(upstream.URL + "/silent")
	var timeout net.Error
	if !errors.As(err, &timeout) || !timeout.Timeout() {
		t.Errorf("an upstream that is silent: %v, want a timeout", err)
	}

	client = upstreamClient(t, UpstreamLimits{RootCAs: pair.pool(t)})
	_, err = client.Get(upstream.URL + "/header")
	if err == nil {
		t.Error("a response with a 100 KiB header was accepted")
	}
	get(t, client, upstream.URL+"/slow-body", "late")
}
