package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// distantUpstream is an HTTP/2 server and its client, connected by a simulated link with a round trip of 80 ms and unlimited bandwidth.
type distantUpstream struct {
	t      *testing.T
	client *http.Transport
	sent   atomic.Int64
}

// ServeHTTP sends a response body whose size in bytes is given by the URL's query string.
func (u *distantUpstream) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	part := make([]byte, 10_000)
	for left, _ := strconv.Atoi(r.URL.RawQuery); left > 0; left -= len(part) {
		if _, err := w.Write(part); err != nil {
			return
		}
		u.sent.Add(int64(len(part)))
	}
}

func newDistantUpstream(t *testing.T) *distantUpstream {
	u := &distantUpstream{t: t, client: NewUpstreamTransport(UpstreamLimits{}).pool}
	config, trust := uploadServerConfig(t)
	near, nearWire := net.Pipe()
	far, farWire := net.Pipe()
	go delay(nearWire, farWire)
	go delay(farWire, nearWire)
	listener := make(connQueue, 1)
	listener <- far
	server := newTCPServer(u.ServeHTTP, config, Limits{ConcurrentStreams: 1000}.withDefaults())
	go func() { _ = server.ServeTLS(listener, "", "") }()
	u.client.Proxy, u.client.TLSClientConfig = nil, trust
	u.client.DialContext = func(context.Context, string, string) (net.Conn, error) { return near, nil }
	t.Cleanup(func() {
		_ = errors.Join(near.Close(), server.Close())
		// Let the goroutines that simulate latency deliver their last bytes and exit. Virtual time stops once the test returns.
		time.Sleep(settled)
	})
	u.roundTrips(1) // Make a warm-up call, so that the TLS handshake is not part of later measurements.
	return u
}

func (u *distantUpstream) get(size int) *http.Response {
	r, _ := http.NewRequestWithContext(u.t.Context(), http.MethodGet, "https://localhost/?"+strconv.Itoa(size), nil)
	resp, err := u.client.RoundTrip(r)
	if err != nil {
		u.t.Fatal(err)
	}
	return resp
}

func (u *distantUpstream) roundTrips(size int) float64 {
	began, resp := time.Now(), u.get(size)
	defer time.AfterFunc(settled, func() { _ = resp.Body.Close() }).Stop()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		u.t.Errorf("a response of %d bytes has stalled: %v", size, err)
	}
	return float64(time.Since(began)) / float64(uploadRoundTrip)
}

func TestUpstreamResponseTakesOneRoundTripForEachWindowOfFlowControl(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newDistantUpstream(t)
		for size, most := range map[int]float64{200e3: 1, 1e6: 4, 5e6: 20} {
			got := u.roundTrips(size)
			t.Logf("%d bytes took %.1f round trips", size, got)
			if got > most {
				t.Errorf("%d bytes took %.1f round trips, want at most %.0f", size, got, most)
			}
		}
	})
}

func TestUnreadUpstreamResponsesDoNotStallOtherCallsOnTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const unread = 300
		u := newDistantUpstream(t)
		for range unread {
			defer u.get(5e6).Body.Close()
		}
		time.Sleep(settled)
		if each := u.sent.Load() / unread; each > 300e3 {
			t.Fatalf("each unread response holds %d bytes, want at most 300 kB", each)
		}
		if got := u.roundTrips(200e3); got > 1 {
			t.Errorf("another response took %.1f round trips, want 1", got)
		}
	})
}
