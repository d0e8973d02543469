package transport

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
)

func TestIdleConnectionIsReusedUnlessTheServersTimeoutIsNear(t *testing.T) {
	for _, c := range []struct {
		keepAlive string
		roundTrip time.Duration
		// These are the idle times, in milliseconds, after which the connection must be reused and must not be reused, respectively.
		reused, avoided []time.Duration
	}{
		{"", 0, []time.Duration{0, 3900, 8000, 80000}, []time.Duration{4000, 5000, 7900}},
		{"", 600 * time.Millisecond, []time.Duration{3300}, []time.Duration{3400}},
		{"timeout=5", 0, []time.Duration{3900, 8000}, []time.Duration{4900, 6000}},
		{`max=9, Timeout = "30"`, 0, []time.Duration{5000, 28900, 33000}, []time.Duration{29000, 31000}},
		{"timeout=60, timeout=2", 0, []time.Duration{900}, []time.Duration{1000}},
		{"timeout=1", 100 * time.Millisecond, []time.Duration{0, 390}, []time.Duration{400, 5000}},
		{"timeout=0", 0, []time.Duration{0, 90}, []time.Duration{100}},
		{"timeout=-1, timeout=x, timeout=99999999999999, max=30", 0, []time.Duration{3900}, []time.Duration{5000}},
	} {
		began := time.Now()
		timer := newIdleTimer(&http.Response{Header: http.Header{"Keep-Alive": {c.keepAlive}}}, began)
		for want, times := range map[bool][]time.Duration{true: c.reused, false: c.avoided} {
			for _, idle := range times {
				if got := timer.allowsReuse(began.Add(idle*time.Millisecond), c.roundTrip); got != want {
					t.Errorf("Keep-Alive %q, round trip %s: reuse after %d ms = %t, want %t", c.keepAlive, c.roundTrip, idle, got, want)
				}
			}
		}
	}
}

func TestWaitingForAStreamedResponseDoesNotCountAsConnectionIdleTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timer := newIdleTimer(&http.Response{ContentLength: -1}, time.Now())
		body, server := io.Pipe()
		time.AfterFunc(commonIdleTimeout, func() { _ = server.Close() })
		_, _ = timer.readBody(body, make([]byte, 1), time.Now)
		if !timer.allowsReuse(time.Now(), 0) {
			t.Error("the connection is avoided right after the end of a stream, want it reused")
		}
	})
}

func FuzzParseKeepAlive(f *testing.F) {
	f.Add(`max=100, timeout="4294967295"`)
	f.Fuzz(func(t *testing.T, value string) {
		if got := parseKeepAlive([]string{value}); got != 0 && (got < shortestIdleTimeout || got+marginAfterClose < got) {
			t.Errorf("the timeout in %q is %s, want none or a usable one", value, got)
		}
	})
}

// route describes how an HTTP/1.1 request is sent: with or without TLS and a proxy, and with which body size.
type route struct {
	isTLS, isProxied bool
	bodySize         int
}

func forEachRoute(t *testing.T, test func(*testing.T, route)) {
	for name, r := range map[string]route{
		"direct":          {bodySize: 2},
		"direct with TLS": {bodySize: 2, isTLS: true},
		"large":           {bodySize: maxDirectBody + 1},
		"large with TLS":  {bodySize: maxDirectBody + 1, isTLS: true},
		"proxied":         {bodySize: 2, isTLS: true, isProxied: true},
	} {
		t.Run(name, func(t *testing.T) { test(t, r) })
	}
}

// idleRig is an upstream server and a transport with a fake clock, which the method pass advances.
type idleRig struct {
	t        *testing.T
	upstream *httptest.Server
	calls    *CallTransport
	call     Call
	elapsed  atomic.Int64
	requests atomic.Int32
}

func newIdleRig(t *testing.T, via route, respond http.HandlerFunc) *idleRig {
	rig := &idleRig{t: t}
	rig.upstream = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rig.requests.Add(1)
		if n, err := io.Copy(io.Discard, r.Body); int(n) != via.bodySize {
			t.Errorf("the upstream got %d bytes (err %v), want %d", n, err, via.bodySize)
		}
		w.Header().Set("X-Connection", r.RemoteAddr)
		respond(w, r)
	}))
	rig.upstream.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
	t.Cleanup(rig.upstream.Close)
	roots := x509.NewCertPool()
	if via.isTLS {
		rig.upstream.StartTLS()
		roots.AddCert(rig.upstream.Certificate())
	} else {
		rig.upstream.Start()
	}
	rig.calls = direct(t, UpstreamLimits{RootCAs: roots, now: func() time.Time { return time.Unix(0, rig.elapsed.Load()) }})
	if via.isProxied {
		rig.calls.netHTTP.pool.Proxy = http.ProxyURL(startTunnel(t, rig.upstream.Listener.Addr().String()))
	}
	rig.call = Call{Method: http.MethodPost, URL: rig.upstream.URL, Header: http.Header{}, Body: buffer.Whole(make([]byte, via.bodySize))}
	// Make a warm-up call. The first call over TLS always goes through net/http, and only later ones can use the
	// transport's own HTTP/1.1 client.
	rig.send(0)
	rig.requests.Store(0)
	return rig
}

// startTunnel starts an HTTPS proxy that tunnels every CONNECT request to the given address.
func startTunnel(t *testing.T, address string) *url.URL {
	proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		server, err := net.Dial("tcp", address)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer server.Close()
		client, _, _ := http.NewResponseController(w).Hijack()
		_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			defer client.Close()
			_, _ = io.Copy(client, server)
		}()
		_, _ = io.Copy(server, client)
	}))
	t.Cleanup(proxy.Close)
	return &url.URL{Scheme: "https", Host: proxy.Listener.Addr().String()}
}

func (r *idleRig) pass(d time.Duration) { r.elapsed.Add(int64(d)) }

// send makes a call, leaves the response unread for the given time, and returns an identifier of the connection that was used.
func (r *idleRig) send(unread time.Duration) string {
	r.t.Helper()
	resp, err := r.calls.Do(r.t.Context(), &r.call)
	if err != nil {
		r.t.Fatalf("the call failed: %v", err)
	}
	defer resp.Body.Close()
	r.pass(unread)
	if resp.ContentLength != 0 {
		_, _ = io.Copy(io.Discard, resp.Body)
	}
	return resp.Header.Get("X-Connection")
}

func TestUpstreamCallsDoNotReuseAConnectionNearTheServersIdleTimeout_Long(t *testing.T) {
	const second = time.Second
	forEachRoute(t, func(t *testing.T, via route) {
		for name, c := range map[string]struct {
			keepAlive, response       string
			unread, idle, authorizing time.Duration
			wantReuse                 bool
			wantAuthorizations        int
		}{
			"short pause":          {"", "ok", 0, 2 * second, 0, true, 1},
			"five seconds":         {"", "ok", 0, 5 * second, 0, false, 1},
			"no response body":     {"", "", 0, 5 * second, 0, false, 1},
			"long pause":           {"", "ok", 0, 20 * second, 0, true, 1},
			"longer announcement":  {"timeout=20", "ok", 0, 5 * second, 0, true, 1},
			"at the announcement":  {"timeout=20", "ok", 0, 20 * second, 0, false, 1},
			"short timeout, busy":  {"timeout=1", "ok", 0, 0, 0, true, 1},
			"slowly read response": {"", "ok", 3 * second, 2 * second, 0, false, 1},
			"slowly read stream":   {"", strings.Repeat("x", 8<<10), 3 * second, 2 * second, 0, false, 1},
			"slow Authorizer":      {"", "ok", 0, 0, 5 * second, false, 2},
		} {
			t.Run(name, func(t *testing.T) {
				rig := newIdleRig(t, via, func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Keep-Alive", c.keepAlive)
					_, _ = io.WriteString(w, c.response)
				})
				first, authorizations := rig.send(c.unread), 0
				rig.pass(c.idle)
				rig.call.Authorizer = authorizer(func() (Authorization, error) {
					authorizations++
					rig.pass(c.authorizing)
					return Authorization{}, nil
				})
				if isReused := rig.send(0) == first; isReused != c.wantReuse || authorizations != c.wantAuthorizations {
					t.Errorf("reused: %t, with %d authorizations; want %t and %d", isReused, authorizations, c.wantReuse, c.wantAuthorizations)
				}
				if n := rig.requests.Load(); n != 2 {
					t.Errorf("the upstream got %d requests, want 2", n)
				}
			})
		}
	})
}

func TestUnsentCallDoesNotRestartTheConnectionsIdleTimer(t *testing.T) {
	rig := newIdleRig(t, route{bodySize: 2}, func(http.ResponseWriter, *http.Request) {})
	first, refused := rig.send(0), rig.call
	rig.pass(3 * time.Second)
	refused.Authorizer = authorizer(func() (Authorization, error) { return Authorization{}, context.Canceled })
	if _, err := rig.calls.Do(t.Context(), &refused); !errors.Is(err, context.Canceled) {
		t.Fatalf("the refused call ended with %v, want the Authorizer's error", err)
	}
	rig.pass(2 * time.Second)
	if rig.send(0) == first {
		t.Error("the connection was reused five seconds after its last response, want a new one")
	}
}

// A connection that has been idle for about five seconds may be closed by the server just as it is reused. Requests through a plain
// http.Client, such as those to identity providers, must use a new connection then, as MCP calls do.
func TestHTTPClientsDoNotReuseAConnectionNearTheServersIdleTimeout(t *testing.T) {
	rig := newIdleRig(t, route{bodySize: maxDirectBody + 1}, func(http.ResponseWriter, *http.Request) {})
	first := rig.send(0)
	rig.pass(commonIdleTimeout)
	resp, err := (&http.Client{Transport: rig.calls.netHTTP}).Post(rig.call.URL, "text/plain", rig.call.Body.Reader())
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.Header.Get("X-Connection") == first {
		t.Error("the connection was reused after five seconds, want a new one")
	}
}
