package load

import (
	"compress/gzip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go/http3"

	"github.com/sallyport-gateway/sallyport/crypto"
)

type fake func(context.Context) error

func (f fake) Do(ctx context.Context) error { return f(ctx) }
func (fake) Close()                         {}

func TestLoadGeneratorCountsFailedCallsByCause(t *testing.T) {
	var calls atomic.Int64
	o, err := Run(t.Context(), Plan{
		Connections: 2, Workers: 4, WarmUp: true, Length: 300 * time.Millisecond,
		Connect: func(context.Context, int) (Conn, error) {
			return fake(func(context.Context) error {
				// Every third call fails. The first two calls must succeed, because Run uses them to test its two connections.
				if n := calls.Add(1); n > 2 && n%3 == 0 {
					return &StatusError{Status: 503}
				}
				time.Sleep(time.Millisecond)
				return nil
			}), nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if failed := o.Failures["status 503"]; failed == 0 || o.Examples["status 503"] == "" || o.Failed() != failed ||
		o.Latency.TotalCount() != o.Requests-failed {
		t.Errorf("outcome = %+v, want the failures counted as \"status 503\" and left out of the latencies", o)
	}
	if o.Quantile(50) < 900 {
		t.Errorf("median of %v us for requests of 1 ms, want at least 900", o.Quantile(50))
	}
}

func TestFixedRateLoadCountsQueueingTimeAsLatency(t *testing.T) {
	var slow atomic.Bool
	o, err := Run(t.Context(), Plan{
		Connections: 1, Workers: 1, Rate: 100, Length: time.Second,
		Began: func() { slow.Store(true) },
		Connect: func(context.Context, int) (Conn, error) {
			return fake(func(context.Context) error {
				if slow.Swap(false) {
					time.Sleep(400 * time.Millisecond)
				}
				return nil
			}), nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if o.Late < 10 || o.Quantile(75) < 50_000 {
		t.Errorf("%d requests were late with a 75th percentile of %v us, want at least 10 and 50000", o.Late, o.Quantile(75))
	}
}

func TestLoadClientClassifiesFailedCalls(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Header.Get("Authorization") {
		case "Bearer good":
			_, _ = io.WriteString(w, `{"jsonrpc":"2.0","id":1,"result":{}}`)
		case "Bearer denied":
			_, _ = io.WriteString(w, `{"jsonrpc":"2.0","id":1,"error":{"code":1001,"message":"no"}}`)
		case "Bearer empty":
		default:
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	server := httptest.NewUnstartedServer(handler)
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	for _, c := range []struct {
		url, token, protocol string
		roots                *x509.CertPool
		want                 string // want is the expected category of the failure, or empty if the call must succeed.
	}{
		{server.URL, "good", "h1", roots, ""},
		{server.URL, "good", "h2", roots, ""},
		{server.URL, "denied", "h2", roots, "denied (1001)"},
		{server.URL, "empty", "h1", roots, "no JSON-RPC response"},
		{server.URL, "bad", "h1", roots, "the token is refused (401)"},
		{server.URL, "good", "h2", nil, "the certificate is not trusted"},
		{"https://" + closedPort(t), "good", "h1", roots, "the connection is refused"},
		{server.URL, "good", "h4", roots, "something else"},
	} {
		at := Target{URL: c.url, Token: crypto.SecretString(c.token), Roots: c.roots, Protocol: c.protocol}
		conn, err := Open(t.Context(), at, Request{Method: "tools/call", Tool: "x", Arguments: "{}"})
		if err == nil {
			err = conn.Do(t.Context())
			conn.Close()
		}
		class := ""
		if err != nil {
			class = Classify(err)
		}
		if class != c.want {
			t.Errorf("%+v: got class %q (%v), want %q", c, class, err, c.want)
		}
	}
}

func closedPort(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	return ln.Addr().String()
}

func TestLoadGeneratorFailsEarlyIfAConnectionFails(t *testing.T) {
	broken := errors.New("x")
	_, err := Run(t.Context(), Plan{Connections: 1, Workers: 1, WarmUp: true, Connect: func(context.Context, int) (Conn, error) {
		return fake(func(context.Context) error { return broken }), nil
	}})
	if !errors.Is(err, broken) {
		t.Errorf("Run = %v, want %v", err, broken)
	}
}

// Quantile returns a latency percentile, in microseconds.
func (o *Outcome) Quantile(percent float64) float64 {
	return float64(o.Latency.ValueAtQuantile(percent))
}

type countedConn struct{ open *atomic.Int64 }

func (countedConn) Do(context.Context) error { return nil }
func (c countedConn) Close()                 { c.open.Add(-1) }

func TestLoadGeneratorReusesConnectionsAcrossRunsOfAFixedNumberOfCalls(t *testing.T) {
	var open atomic.Int64
	plan := Plan{
		Connections: 2, Workers: 4, Calls: 3, Length: time.Hour, Kept: new(Kept),
		Connect: func(context.Context, int) (Conn, error) {
			open.Add(1)
			return countedConn{&open}, nil
		},
	}
	for range 2 {
		o, err := Run(t.Context(), plan)
		if err != nil {
			t.Fatal(err)
		}
		if o.Requests != 12 || open.Load() != 2 {
			t.Errorf("got %d requests and %d open connections, want 12 and 2", o.Requests, open.Load())
		}
	}
	if plan.Kept.Close(); open.Load() != 0 {
		t.Errorf("%d connections are open after Close, want none", open.Load())
	}
}

func TestLoadClientRequestsAndDecodesGzipOverEveryHTTPVersion(t *testing.T) {
	const size = 100_000
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Accept-Encoding") != "gzip" {
			w.WriteHeader(http.StatusNotAcceptable)
			return
		}
		w.Header().Set("Content-Encoding", "gzip")
		compressor := gzip.NewWriter(w)
		_, _ = io.WriteString(compressor, `{"id":1,"result":"`+strings.Repeat("x", size)+`"}`)
		_ = compressor.Close()
	})
	overTCP := httptest.NewUnstartedServer(handler)
	overTCP.EnableHTTP2, overTCP.TLS = true, &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	overTCP.StartTLS()
	defer overTCP.Close()
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	overQUIC := &http3.Server{Handler: handler, TLSConfig: overTCP.TLS.Clone()}
	go func() { _ = overQUIC.Serve(udp) }()
	defer overQUIC.Close()
	roots := x509.NewCertPool()
	roots.AddCert(overTCP.Certificate())
	for protocol, url := range map[string]string{"h1": overTCP.URL, "h2": overTCP.URL, "h3": "https://" + udp.LocalAddr().String()} {
		c, err := Open(t.Context(), Target{URL: url, Roots: roots, Protocol: protocol}, Request{Method: "tools/list", Bytes: size})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Do(t.Context()); err != nil {
			t.Errorf("%s: %v, want a response of %d bytes after decompression", protocol, err, size)
		}
		c.Close()
	}
}
