package transport

import (
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
)

type pausesFunc func() time.Time

func (f pausesFunc) PausedUntil() time.Time { return f() }

func TestResponseTimeoutBeginsAgainAfterAPause(t *testing.T) {
	const extensions = 3
	for _, path := range []string{"direct", "direct with TLS", "large body", "HTTP/2"} {
		for _, outcome := range []string{"response", "timeout"} {
			t.Run(path+"/"+outcome, func(t *testing.T) {
				respond := make(chan struct{})
				server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					select {
					case <-respond:
						_, _ = io.WriteString(w, "late")
					case <-r.Context().Done():
					}
				}))
				defer server.Close()
				limits := UpstreamLimits{ResponseHeaderTimeout: 10 * time.Millisecond, RootCAs: x509.NewCertPool()}
				server.EnableHTTP2 = path == "HTTP/2"
				if path == "HTTP/2" || path == "direct with TLS" {
					server.StartTLS()
					limits.RootCAs.AddCert(server.Certificate())
				} else {
					server.Start()
				}
				calls := direct(t, limits)
				body := "{}"
				switch path {
				case "direct with TLS":
					calls.http1.Put(server.URL, struct{}{})
				case "large body":
					body = strings.Repeat(" ", maxDirectBody) + body
				}
				var asked atomic.Int32
				pauses := pausesFunc(func() time.Time {
					count := asked.Add(1)
					if count > extensions && outcome == "timeout" {
						return time.Time{}
					}
					if count == extensions+1 {
						close(respond)
					}
					return time.Now().Add(50 * time.Millisecond) // a busy machine must not use up the extension
				})
				call := &Call{Method: http.MethodPost, URL: server.URL, Header: http.Header{}, Body: buffer.Whole([]byte(body)), Pauses: pauses}
				resp, err := calls.Do(t.Context(), call)
				if outcome == "timeout" {
					if timeout, ok := errors.AsType[net.Error](err); !ok || !timeout.Timeout() || asked.Load() != extensions+1 {
						t.Fatalf("Do failed with %v after %d checks, want a timeout after %d", err, asked.Load(), extensions+1)
					}
					return
				}
				if err != nil {
					t.Fatal(err)
				}
				defer resp.Body.Close()
				if got, err := io.ReadAll(resp.Body); string(got) != "late" {
					t.Errorf("the body is %q (err %v), want %q", got, err, "late")
				}
			})
		}
	}
}
