package transport

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
)

// startScriptedServer starts a TCP server that answers the requests on each connection with the given raw responses, in order, and
// then closes the connection.
func startScriptedServer(t *testing.T, texts ...string) (url string, connections *atomic.Int32) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	connections = new(atomic.Int32)
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			connections.Add(1)
			go func() {
				defer c.Close()
				in := bufio.NewReader(c)
				for _, text := range texts {
					r, err := http.ReadRequest(in)
					if err != nil {
						return
					}
					_, _ = io.Copy(io.Discard, r.Body)
					_, _ = io.WriteString(c, text)
				}
			}()
		}
	}()
	return "http://" + ln.Addr().String(), connections
}

// authorizer adapts a function to Authorizer. A nil function adds no credentials.
type authorizer func() (Authorization, error)

func (a authorizer) Authorize() (Authorization, error) {
	if a == nil {
		return Authorization{}, nil
	}
	return a()
}

func post(ctx context.Context, t *testing.T, rt *CallTransport, url, body string, a authorizer) (string, error) {
	t.Helper()
	resp, err := rt.Do(ctx, &Call{
		Method: http.MethodPost, URL: url + "/mcp?a=b",
		Header: http.Header{"X-Test": {"1"}, "X-Secret": {"the caller's"}, "Content-Length": {"1"}}, Body: buffer.Whole([]byte(body)),
		Authorizer: a,
	})
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.Status + " " + string(text), err
}

func direct(t *testing.T, limits UpstreamLimits) *CallTransport {
	t.Helper()
	rt := NewCallTransport(limits)
	t.Cleanup(rt.CloseIdleConnections)
	return rt
}

func TestHTTP1FastPathReusesAConnectionOnlyAfterACleanKeepAliveResponse(t *testing.T) {
	for name, c := range map[string]struct {
		answers     []string
		connections int32 // connections is the expected number of connections after two calls: 1 if the first is reused.
	}{
		"length": {[]string{"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"}, 1},
		"chunks": {
			[]string{
				"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\no\r\n1\r\nk\r\n0\r\n\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
			},
			1,
		},
		"hints before": {
			[]string{
				"HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
				"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
			},
			1,
		},
		"until the end": {[]string{"HTTP/1.1 200 OK\r\n\r\nok"}, 2},
		"closed later":  {[]string{"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"}, 2},
		"says so":       {[]string{"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok", "never asked"}, 2},
		"more than its": {
			[]string{
				"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nokHTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil",
				"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nevil",
			},
			2,
		},
	} {
		t.Run(name, func(t *testing.T) {
			url, connections := startScriptedServer(t, c.answers...)
			rt := direct(t, UpstreamLimits{})
			for range 2 {
				if got, err := post(t.Context(), t, rt, url, `{"a":1}`, nil); err != nil || got != "200 OK ok" {
					t.Errorf("got %q, %v, want 200 OK ok", got, err)
				}
				awaitClosed(t, rt, c.connections)
			}
			if n := connections.Load(); n != c.connections {
				t.Errorf("%d connections, want %d", n, c.connections)
			}
		})
	}
}

// awaitClosed waits until the transport can see that its idle connection is unusable, for example because the server has closed it. If
// connections is 1, the test expects the connection to be reused, so there is nothing to wait for.
func awaitClosed(t *testing.T, rt *CallTransport, connections int32) {
	t.Helper()
	if connections == 1 {
		return
	}
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		rt.mu.Lock()
		quiet := false
		for _, to := range rt.targets {
			for _, c := range to.idle {
				quiet = quiet || (c.in.Buffered() == 0 && c.peek.isQuiet())
			}
		}
		rt.mu.Unlock()
		if !quiet {
			return
		}
	}
	t.Error("the connection was not closed in time")
}

func TestHTTP1FastPathFailsOnMalformedResponses(t *testing.T) {
	for name, c := range map[string]struct{ answer, want string }{
		"nothing":          {"", "read the response"},
		"no HTTP":          {"hello\r\n\r\n", "malformed"},
		"cut short":        {"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nok", "unexpected EOF"},
		"huge header":      {"HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", 9<<10) + "\r\n\r\n", "more than 8192 bytes"},
		"other protocol":   {"HTTP/1.1 101 Switching Protocols\r\n\r\n", "Switching Protocols"},
		"two lengths":      {"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nok", "Content-Length"},
		"endless continue": {strings.Repeat("HTTP/1.1 100 Continue\r\n\r\n", 3), "read the response"},
	} {
		t.Run(name, func(t *testing.T) {
			url, _ := startScriptedServer(t, c.answer)
			if got, err := post(t.Context(), t, direct(t, UpstreamLimits{ResponseHeaderBytes: 8 << 10}), url, "{}", nil); err == nil ||
				!strings.Contains(err.Error(), c.want) {
				t.Errorf("got %q, %v, want an error with %q", got, err, c.want)
			}
		})
	}
}

func TestCredentialsAreAddedToUpstreamCallsUnlessTheyContainLineBreaks(t *testing.T) {
	var calls atomic.Int32
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		body, _ := io.ReadAll(r.Body)
		_, _ = io.WriteString(
			w, r.Method+" "+r.RequestURI+" "+r.Header.Get("X-Test")+r.Header.Get("X-Secret")+r.Header.Get("X-App")+" "+string(body),
		)
	}))
	defer upstream.Close()
	rt := direct(t, UpstreamLimits{})
	// The transport sends small bodies with its own HTTP/1.1 client, and large ones through net/http. Both must produce the same request.
	for _, body := range []string{"", "{}", strings.Repeat("x", 2*maxDirectBody)} {
		// The Authorizer's credential headers must replace the caller's headers of the same name. A credential with a line break must be refused.
		for _, c := range []struct{ value, query, want string }{
			{"s", "", "200 OK POST /mcp?a=b 1st " + body},
			{"s", "key=k&x", "200 OK POST /mcp?a=b&key=k&x 1st " + body},
			{"s\r\nX-Admin: 1", "", ""},
			{"s", "key=k HTTP/1.1\r\nX-Admin: 1", ""},
		} {
			got, err := post(t.Context(), t, rt, upstream.URL, body, func() (Authorization, error) {
				return Authorization{Header: []Field{{"x-secret", c.value}, {"x-app", "t"}}, Query: c.query}, nil
			})
			if got != c.want || (err == nil) != (c.want != "") || (err != nil && strings.Contains(err.Error(), "Admin")) {
				t.Errorf("value %q, query %q: got %.80q, %v, want %q, and no secret in an error", c.value, c.query, got, err, c.want)
			}
		}
		refused := errors.New("refused")
		if got, err := post(t.Context(), t, rt, upstream.URL, body,
			func() (Authorization, error) { return Authorization{}, refused }); !errors.Is(err, refused) {
			t.Errorf("a call whose authorization fails = %.80q, %v, want that error", got, err)
		}
	}
	if n := calls.Load(); n != 6 {
		t.Errorf("the upstream has seen %d calls, want 6", n)
	}
}

func TestHTTP1FastPathAbortsACallWhenItsContextIsCancelled(t *testing.T) {
	arrived, release := make(chan struct{}), make(chan struct{})
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		close(arrived)
		<-release
	}))
	defer upstream.Close()
	defer close(release)
	rt := direct(t, UpstreamLimits{})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-arrived
		cancel()
	}()
	if got, err := post(ctx, t, rt, upstream.URL, "{}", nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %q, %v, want context.Canceled", got, err)
	}
	// Now cancel the context from the Authorizer, which runs between connecting and sending. That call must fail too.
	ctx, cancel = context.WithCancel(t.Context())
	url, _ := startScriptedServer(t, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
	if got, err := post(ctx, t, rt, url, "{}", func() (Authorization, error) { cancel(); return Authorization{}, nil }); !errors.Is(err,
		context.Canceled) {
		t.Errorf("got %q, %v, want context.Canceled", got, err)
	}
}

func TestHTTP1FastPathClosesIdleConnections(t *testing.T) {
	upstream := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	closed := make(chan struct{}, 1)
	upstream.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		if s == http.StateClosed {
			closed <- struct{}{}
		}
	}
	upstream.Start()
	defer upstream.Close()
	rt := direct(t, UpstreamLimits{})
	if _, err := post(t.Context(), t, rt, upstream.URL, "{}", nil); err != nil {
		t.Fatal(err)
	}
	rt.sweep(time.Hour)
	if len(rt.targets) != 1 {
		t.Error("the idle connection was closed before its timeout")
	}
	rt.sweep(0)
	select {
	case <-closed:
	case <-time.After(patience):
		t.Error("the idle connection is still open after its timeout")
	}
}

func TestHTTP1FastPathIsNotUsedForInternationalizedHostNames(t *testing.T) {
	const url = "https://bücher.example/mcp"
	rt := NewCallTransport(UpstreamLimits{})
	rt.noteProtocol(url, &http.Response{ProtoMajor: 1, TLS: &tls.ConnectionState{}, Request: httptest.NewRequest(http.MethodPost, "/", nil)})
	if rt.speaksHTTP1(url) {
		t.Errorf("%s takes the direct path, which cannot send its Host header", url)
	}
}

func TestHTTP1FastPathIsUsedOverTLSUnlessTheUpstreamSupportsHTTP2(t *testing.T) {
	for name, test := range map[string]struct {
		http2      bool
		surplus    string // surplus is extra data that the server sends after each response.
		wantDirect bool
		wantConns  int32
	}{
		"HTTP/1.1":             {wantDirect: true, wantConns: 2},
		"HTTP/2":               {http2: true, wantConns: 1},
		"unsolicited response": {surplus: "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nstale", wantDirect: true, wantConns: 4},
	} {
		t.Run(name, func(t *testing.T) {
			var conns atomic.Int32
			sent := make(chan struct{}, 1)
			s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				defer func() { sent <- struct{}{} }()
				body, _ := io.ReadAll(r.Body)
				if test.surplus == "" {
					_, _ = w.Write(body)
					return
				}
				conn, _, _ := http.NewResponseController(w).Hijack()
				t.Cleanup(func() { _ = conn.Close() })
				_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n"+string(body))
				// Send the extra data only from the second connection on. The first is handled by net/http, which would log a warning about it.
				if conns.Load() > 1 {
					_, _ = io.WriteString(conn, test.surplus)
				}
			}))
			s.EnableHTTP2, s.Config.ConnState = test.http2, func(_ net.Conn, state http.ConnState) {
				if state == http.StateNew {
					conns.Add(1)
				}
			}
			s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
			s.StartTLS()
			defer s.Close()
			rt := direct(t, UpstreamLimits{RootCAs: s.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs})
			for _, body := range []string{"1", "2", "3", "4"} {
				if got, err := post(t.Context(), t, rt, s.URL, body, nil); got != "200 OK "+body {
					t.Fatalf("got %q and the error %v, want the response to request %s", got, err, body)
				}
				<-sent
			}
			if isDirect := len(rt.targets) > 0; isDirect != test.wantDirect || conns.Load() != test.wantConns {
				t.Errorf("direct: %t, with %d connections; want %t and %d", isDirect, conns.Load(), test.wantDirect, test.wantConns)
			}

			untrusting := direct(t, UpstreamLimits{})
			untrusting.http1.Put(s.URL+"/mcp?a=b", struct{}{})
			if _, err := post(t.Context(), t, untrusting, s.URL, "", nil); !errors.As(err, new(*tls.CertificateVerificationError)) {
				t.Errorf("without the upstream's CA the error is %v, want one about its certificate", err)
			}
		})
	}
}

func TestKeyInThePathIsSentButAppearsInNoResponse(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "other")
		w.Header().Set("X-Requested", r.RequestURI)
	}))
	t.Cleanup(server.Close)
	withKey := authorizer(func() (Authorization, error) {
		return Authorization{Path: []Field{{"key", "canary?1="}}, Query: "c=d"}, nil
	})
	for _, method := range []string{http.MethodPost, http.MethodGet} { // only the first takes the fast path
		call := &Call{Method: method, URL: server.URL + "/a%2Fb/bot{key}/mcp", Header: http.Header{}, Authorizer: withKey}
		resp, err := direct(t, UpstreamLimits{}).Do(t.Context(), call)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if got, want := resp.Header.Get("X-Requested"), "/a%2Fb/botcanary%3F1=/mcp?c=d"; got != want {
			t.Errorf("%s requested %s, want %s", method, got, want)
		}
		if location, err := resp.Location(); err != nil || strings.Contains(location.String(), "canary") {
			t.Errorf("%s is redirected to %s (err %v), want an address without the key", method, location, err)
		}
	}
}
