package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// startFirewall imitates a firewall that blocks TLS: it returns an address that accepts TCP connections but never sends data. If hangsUp is
// true, it also closes its side of each connection.
func startFirewall(t *testing.T, hangsUp bool) string {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.AcceptTCP()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { _ = conn.Close() })
			if hangsUp {
				_ = conn.CloseWrite()
			}
			_, _ = io.Copy(io.Discard, conn)
		}
	}()
	return listener.Addr().String()
}

func TestDialErrorReportsATimeoutOrHangUpDuringTheTLSHandshake(t *testing.T) {
	for want, hangsUp := range map[string]bool{"TLS handshake timed out": false, "hung up during the TLS handshake": true} {
		for _, path := range []string{"direct", "pooled", "proxied"} {
			t.Run(want+", "+path, func(t *testing.T) {
				address, limit := startFirewall(t, hangsUp), 20*time.Millisecond
				if hangsUp {
					limit = time.Minute
				}
				calls := direct(t, UpstreamLimits{HandshakeTimeout: limit})
				call := &Call{Method: http.MethodPost, URL: "https://" + address, Header: http.Header{}}
				switch path {
				case "direct":
					calls.http1.Put(call.URL, struct{}{})
				case "proxied":
					calls.netHTTP.pool.Proxy = http.ProxyURL(&url.URL{Scheme: "http", Host: address})
					calls.netHTTP.connectTimeout = limit
				}
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				_, err := calls.Do(ctx, call)
				if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" || !strings.Contains(err.Error(), want) {
					t.Errorf("the call failed with %v, want a failure to dial with %q", err, want)
				}
			})
		}
	}
}

// If a call is cancelled during a slow TLS handshake, net/http completes the handshake and keeps the connection for the next call. The
// connection's idle time must count from the end of that handshake.
func TestTLSHandshakeDoesNotCountAsConnectionIdleTime(t *testing.T) {
	rig := newIdleRig(t, route{isTLS: true}, func(http.ResponseWriter, *http.Request) {})
	pool := rig.calls.netHTTP
	conn, err := pool.dialPooled(t.Context(), "tcp", rig.upstream.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	config := upstreamTLS(rig.calls.limits)
	config.ServerName = "127.0.0.1"
	config.VerifyConnection = func(tls.ConnectionState) error {
		rig.pass(commonIdleTimeout)
		return nil
	}
	if err := tls.Client(conn, config).HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	idle := conn.(*pooledConn).takeIdleTimer(pool.now())
	for after, want := range map[time.Duration]bool{0: true, commonIdleTimeout: false} {
		if got := idle.allowsReuse(pool.now().Add(after), 0); got != want {
			t.Errorf("reuse %s after a slow handshake = %t, want %t", after, got, want)
		}
	}
}
