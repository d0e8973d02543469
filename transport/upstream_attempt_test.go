package transport

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"
)

// hangUpIfSet returns a handler that closes the connection without responding, once for each time that the test sets the flag.
func hangUpIfSet(flag *atomic.Bool) http.HandlerFunc {
	return func(http.ResponseWriter, *http.Request) {
		if flag.Swap(false) {
			panic(http.ErrAbortHandler)
		}
	}
}

func TestIdempotencyKeyDoesNotRepeatAWrittenCall(t *testing.T) {
	forEachRoute(t, func(t *testing.T, via route) {
		for name, call := range map[string]Call{
			"Idempotency-Key":   {Header: http.Header{"Idempotency-Key": {"k"}}},
			"X-Idempotency-Key": {Header: http.Header{"X-Idempotency-Key": {"k"}}},
			"in the credential": {Header: http.Header{}, Authorizer: authorizer(func() (Authorization, error) {
				return Authorization{Header: []Field{{"idempotency-key", "k"}}}, nil
			})},
		} {
			var hangsUp atomic.Bool
			rig := newIdleRig(t, via, hangUpIfSet(&hangsUp))
			hangsUp.Store(true)
			rig.call.Header, rig.call.Authorizer = call.Header, call.Authorizer
			if _, err := rig.calls.Do(t.Context(), &rig.call); err == nil || rig.requests.Load() != 1 {
				t.Errorf("%s: the call ran %d times (err %v), want once and an error", name, rig.requests.Load(), err)
			}
		}
	})
}

func TestIdempotentRequestIsRetriedAfterTheServerClosesTheConnection(t *testing.T) {
	var hangsUp atomic.Bool
	rig := newIdleRig(t, route{bodySize: 2, isTLS: true, isProxied: true}, hangUpIfSet(&hangsUp))
	hangsUp.Store(true)
	rig.call.Header["Idempotency-Key"] = nil
	rig.send(0)
}

func TestUnsentCallIsRetriedOnAnotherConnection(t *testing.T) {
	forEachRoute(t, func(t *testing.T, via route) {
		rig := newIdleRig(t, via, func(http.ResponseWriter, *http.Request) {})
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
			if got.Reused {
				// Close the reused connection just before the request is written, as net/http does when it sees that the server has closed it.
				_ = got.Conn.Close()
			}
		}})
		if _, err := rig.calls.Do(ctx, &rig.call); err != nil || rig.requests.Load() != 1 {
			t.Errorf("the call ran %d times (err %v), want once", rig.requests.Load(), err)
		}
	})
}

// startFramedUpstream starts a minimal HTTP/2 server. The function fail writes the frames that answer the first request, and all
// later requests get status 200.
func startFramedUpstream(t *testing.T, requests *atomic.Int32, fail func(*http2.Framer, uint32) error) *httptest.Server {
	s := httptest.NewUnstartedServer(nil)
	s.EnableHTTP2 = true
	s.Config.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){"h2": func(_ *http.Server, c *tls.Conn, _ http.Handler) {
		_, _ = io.CopyN(io.Discard, c, int64(len(http2.ClientPreface)))
		framer := http2.NewFramer(c, c)
		for err := framer.WriteSettings(); err == nil; {
			var frame http2.Frame
			frame, err = framer.ReadFrame()
			switch data, ok := frame.(*http2.DataFrame); {
			case !ok || !data.StreamEnded():
			case requests.Add(1) == 1:
				err = fail(framer, data.StreamID)
			default:
				status := []byte{0x88} // This is the HPACK encoding of status 200 (RFC 7541, appendix A).
				err = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: data.StreamID, BlockFragment: status, EndStream: true, EndHeaders: true})
			}
		}
	}}
	s.StartTLS()
	t.Cleanup(s.Close)
	t.Cleanup(s.CloseClientConnections)
	return s
}

func TestHTTP2CallIsRepeatedOnlyIfItWasNotProcessed(t *testing.T) {
	reset := func(code http2.ErrCode) func(*http2.Framer, uint32) error {
		return func(f *http2.Framer, stream uint32) error { return f.WriteRSTStream(stream, code) }
	}
	for name, c := range map[string]struct {
		fail         func(*http2.Framer, uint32) error
		wantRequests int32
	}{
		"PROTOCOL_ERROR":           {reset(http2.ErrCodeProtocol), 1},
		"INTERNAL_ERROR":           {reset(http2.ErrCodeInternal), 1},
		"REFUSED_STREAM":           {reset(http2.ErrCodeRefusedStream), 2},
		"GOAWAY before the stream": {func(f *http2.Framer, _ uint32) error { return f.WriteGoAway(0, http2.ErrCodeNo, nil) }, 2},
		"GOAWAY after the stream": {func(f *http2.Framer, stream uint32) error {
			_ = f.WriteGoAway(stream, http2.ErrCodeNo, []byte("REFUSED_STREAM"))
			return io.EOF
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int32
			upstream, roots := startFramedUpstream(t, &requests, c.fail), x509.NewCertPool()
			roots.AddCert(upstream.Certificate())
			_, err := post(t.Context(), t, direct(t, UpstreamLimits{RootCAs: roots}), upstream.URL, "{}", nil)
			if n := requests.Load(); n != c.wantRequests || (err == nil) != (n == 2) {
				t.Errorf("the upstream got %d requests (err %v), want %d, and success only after a repeat", n, err, c.wantRequests)
			}
			if err != nil && strings.Contains(err.Error(), "GetBody") {
				t.Errorf("the error is %q, want no advice to programmers", err)
			}
		})
	}
}

func TestHTTP2CallReconnectsIfTheConnectionClosesWhileCredentialsAreFetched(t *testing.T) {
	var requests atomic.Int32
	upstream := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	upstream.EnableHTTP2 = true
	upstream.StartTLS()
	defer upstream.Close()
	roots := x509.NewCertPool()
	roots.AddCert(upstream.Certificate())
	calls := direct(t, UpstreamLimits{RootCAs: roots})
	if _, err := post(t.Context(), t, calls, upstream.URL, "{}", nil); err != nil {
		t.Fatal(err)
	}
	authorizations := 0
	_, err := post(t.Context(), t, calls, upstream.URL, "{}", func() (Authorization, error) {
		if authorizations++; authorizations > 1 {
			return Authorization{}, nil
		}
		resp, err := calls.Do(t.Context(), &Call{Method: http.MethodGet, URL: upstream.URL, Header: http.Header{"Connection": {"close"}}})
		if err == nil {
			err = resp.Body.Close()
		}
		return Authorization{}, err
	})
	if err != nil || requests.Load() != 3 || authorizations != 2 {
		t.Errorf("%d requests and %d authorizations (err %v), want 3 and 2", requests.Load(), authorizations, err)
	}
}
