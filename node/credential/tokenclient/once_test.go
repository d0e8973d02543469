package tokenclient

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
)

const presented = "rt-1f2e3d-secret"

// endpoint is a fake token endpoint on a raw connection, so that tests can reply with any bytes. It counts connections and requests.
type endpoint struct {
	net.Listener
	url    string
	client *Client
	done   sync.WaitGroup

	mu          sync.Mutex // protects the fields below
	connections int
	requests    []string // the bodies of the requests received
	stray       int      // the number of bytes received outside any request
}

// certificate returns httptest's certificate, which is valid for 127.0.0.1 and example.com, and a pool that trusts it.
func certificate(t *testing.T) (tls.Certificate, *x509.CertPool) {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	return s.TLS.Certificates[0], roots
}

// serve starts a fake token endpoint that calls the function answer for each request. If the parameter protocols is not nil, the server
// uses TLS and offers those protocols by ALPN.
func serve(t *testing.T, conf Config, protocols []string, answer func(net.Conn)) *endpoint {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	e := &endpoint{Listener: l, url: "http://" + l.Addr().String() + "/token"}
	conf.DialPlain = new(net.Dialer).DialContext
	if protocols != nil {
		cert, roots := certificate(t)
		e.Listener = tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{cert}, NextProtos: protocols})
		e.url = "https://" + l.Addr().String() + "/token"
		conf.RootCAs, conf.DialPlain = roots, nil
	}
	e.client = New(conf)
	e.done.Go(func() { e.accept(answer) })
	t.Cleanup(func() { _ = e.Close() })
	return e
}

func (e *endpoint) accept(answer func(net.Conn)) {
	for {
		conn, err := e.Accept()
		if err != nil {
			return
		}
		e.mu.Lock()
		e.connections++
		e.mu.Unlock()
		e.done.Go(func() { e.handle(conn, answer) })
	}
}

func (e *endpoint) handle(conn net.Conn, answer func(net.Conn)) {
	defer conn.Close()
	in := &tally{r: conn}
	req, err := http.ReadRequest(bufio.NewReader(in))
	if err != nil {
		e.mu.Lock()
		e.stray += in.n
		e.mu.Unlock()
		return
	}
	body, _ := io.ReadAll(req.Body)
	e.mu.Lock()
	e.requests = append(e.requests, string(body))
	e.mu.Unlock()
	answer(conn)
}

type tally struct {
	r io.Reader
	n int
}

func (t *tally) Read(p []byte) (int, error) {
	n, err := t.r.Read(p)
	t.n += n
	return n, err
}

// saw stops the server, waits for its connections to close, and returns the numbers of connections, requests, and bytes outside any
// request.
func (e *endpoint) saw() (connections, requests, stray int) {
	_ = e.Close()
	e.done.Wait()
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.connections, len(e.requests), e.stray
}

func (e *endpoint) refresh() Request {
	return Refresh(provider.Default(), e.url, crypto.SecretString(presented))
}

func asError(t *testing.T, err error) *Error {
	t.Helper()
	var e *Error
	if !errors.As(err, &e) {
		t.Fatalf("error %v (%T), want an *Error", err, err)
	}
	if strings.Contains(fmt.Sprintf("%v %+v %#v", err, err, err), presented) {
		t.Errorf("the error leaks the refresh token: %+v", e)
	}
	return e
}

func writeText(text string) func(net.Conn) {
	return func(c net.Conn) { _, _ = io.WriteString(c, text) }
}

func http11(status, header, body string) string {
	return fmt.Sprintf("HTTP/1.1 %s\r\n%sContent-Length: %d\r\n\r\n%s", status, header, len(body), body)
}

const (
	isJSON = "Content-Type: application/json\r\n"
	good   = `{"access_token":"at-1","token_type":"Bearer","expires_in":3600,"refresh_token":"rt-2"}`
	// These are raw HTTP/2 frames: empty SETTINGS, followed by GOAWAY or by a reset with REFUSED_STREAM. Both claim that the request was not
	// processed, which would make net/http send it again.
	settings      = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	goAway        = settings + "\x00\x00\x08\x07\x00\x00\x00\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00"
	refusedStream = settings + "\x00\x00\x04\x03\x00\x00\x00\x00\x01" + "\x00\x00\x00\x07"
)

// breakdowns lists the ways in which a server can fail after it has read the request. None may cause a second request.
func breakdowns() map[string]func(net.Conn) {
	return map[string]func(net.Conn){
		"closes":                   writeText(""),
		"resets":                   reset,
		"ends in the status":       writeText("HTTP/1.1 20"),
		"ends in the header":       writeText("HTTP/1.1 200 OK\r\nContent-Ty"),
		"ends in the body":         writeText("HTTP/1.1 200 OK\r\n" + isJSON + "Content-Length: 500\r\n\r\n{\"access_token\":"),
		"ends in a chunk":          writeText("HTTP/1.1 200 OK\r\n" + isJSON + "Transfer-Encoding: chunked\r\n\r\n80\r\n" + good),
		"speaks no HTTP":           writeText("SSH-2.0-OpenSSH " + presented + "\r\n"),
		"tells secrets as status":  writeText("HTTP/1.1 " + presented + " " + presented + "\r\n\r\n"),
		"goes away (HTTP/2)":       writeText(goAway),
		"refuses stream (HTTP/2)":  writeText(refusedStream),
		"switches protocols":       writeText("HTTP/1.1 101 Switching Protocols\r\nUpgrade: h2c\r\n\r\n"),
		"has status 000":           writeText(http11("000 None", isJSON, good)),
		"has status 999":           writeText(http11("999 Request denied", isJSON, good)),
		"informs without end":      writeText(strings.Repeat("HTTP/1.1 103 Early Hints\r\n\r\n", 100)),
		"redirects 301":            writeText(http11("301 Moved", "Location: /elsewhere\r\n", "")),
		"redirects 307":            writeText(http11("307 Temporary Redirect", "Location: /elsewhere\r\n", "")),
		"redirects 308":            writeText(http11("308 Permanent Redirect", "Location: /elsewhere\r\n", "")),
		"asks to wait and repeat":  writeText(http11("502 Bad Gateway", "Retry-After: 0\r\n", "")),
		"gave up waiting":          writeText(http11("408 Request Timeout", "", "")),
		"is the wrong server":      writeText(http11("421 Misdirected Request", "", "")),
		"is a broken proxy":        writeText(http11("502 Bad Gateway", "Content-Type: text/html\r\n", "<html>"+presented)),
		"fails with an OAuth code": writeText(http11("500 Oops", isJSON, `{"error":"server_error"}`)),
		"is behind a login":        writeText(http11("200 OK", "Content-Type: text/html\r\n", "<!doctype html><title>Sign in</title>")),
		"is compressed":            writeText(http11("200 OK", isJSON+"Content-Encoding: gzip\r\n", "\x1f\x8b")),
		"has a huge body":          writeText(http11("200 OK", isJSON, `{"access_token":"`+strings.Repeat("a", maxBody)+`"}`)),
		"has a huge header":        writeText("HTTP/1.1 200 OK\r\nX-Big: " + strings.Repeat("a", 2*maxReply)),
		"has huge chunk overhead": writeText(
			"HTTP/1.1 200 OK\r\n" + isJSON + "Transfer-Encoding: chunked\r\n\r\n" + strings.Repeat("1;"+strings.Repeat("x", 100)+"\r\n{\r\n", 20000),
		),
		"answers with nothing": writeText(http11("204 No Content", "", "")),
		"answers with half a form": writeText(
			"HTTP/1.1 200 OK\r\nContent-Type: application/x-www-form-urlencoded\r\n\r\naccess_token=at-1&refresh_tok",
		),
		"answers with other JSON": writeText(http11("200 OK", isJSON, `{"message":"fine"}`)),
		"answers with a list":     writeText(http11("200 OK", isJSON, `[`+good+`]`)),
		"answers twice in a body": writeText(http11("200 OK", isJSON, good+good)),
	}
}

func reset(c net.Conn) {
	if s, ok := c.(*tls.Conn); ok {
		c = s.NetConn()
	}
	_ = c.(*net.TCPConn).SetLinger(0)
	_ = c.Close()
}

func TestTokenRequestIsNotRetriedAfterItsConnectionBreaks(t *testing.T) {
	for _, protocols := range [][]string{nil, {"http/1.1"}, {"h2", "http/1.1"}} {
		for name, answer := range breakdowns() {
			t.Run(fmt.Sprintf("%v/%s", protocols, name), func(t *testing.T) {
				t.Parallel()
				e := serve(t, Config{}, protocols, answer)
				_, err := e.client.Do(t.Context(), e.refresh())
				if got := asError(t, err); got.Outcome != Unknown || got.Verdict != provider.UnknownEffect || got.MayRepeat() {
					t.Errorf("outcome %d, %s: %v; want it unknown", got.Outcome, got.Verdict, err)
				}
				if connections, requests, _ := e.saw(); connections != 1 || requests != 1 {
					t.Errorf("%d requests on %d connections, want one", requests, connections)
				}
			})
		}
	}
}

func TestTokenRequestTimesOutIfTheResponseIsTooSlow(t *testing.T) {
	// The function gone plays a server that stays silent: it blocks until the client closes the connection.
	gone := func(c net.Conn) { _, _ = c.Read(make([]byte, 1)) }
	for name, answer := range map[string]func(net.Conn){
		"never": gone,
		"in the middle": func(c net.Conn) {
			writeText("HTTP/1.1 200 OK\r\n" + isJSON + "Content-Length: 100\r\n\r\n{")(c)
			gone(c)
		},
		"drop by drop": func(c net.Conn) {
			writeText("HTTP/1.1 200 OK\r\n" + isJSON + "Transfer-Encoding: chunked\r\n\r\n")(c)
			for {
				if _, err := io.WriteString(c, "1\r\n \r\n"); err != nil {
					return
				}
				time.Sleep(time.Millisecond)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := serve(t, Config{Timeout: time.Second}, []string{"http/1.1"}, answer)
			_, err := e.client.Do(t.Context(), e.refresh())
			if got := asError(t, err); got.Outcome != Unknown || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("err = %v, want an unknown outcome after the deadline", err)
			}
			if connections, requests, _ := e.saw(); connections != 1 || requests != 1 {
				t.Errorf("%d requests on %d connections, want one", requests, connections)
			}
		})
	}
}

// stopped wraps a connection to simulate a process that is paused after sending its request, and resumes after the request's deadline.
type stopped struct {
	net.Conn
	goesOn func()
	until  <-chan struct{}
}

func (s *stopped) Read(p []byte) (int, error) {
	<-s.until
	return s.Conn.Read(p)
}

func (s *stopped) SetReadDeadline(t time.Time) error {
	defer s.goesOn()
	return s.Conn.SetReadDeadline(t)
}

func (s *stopped) SetDeadline(t time.Time) error {
	defer s.goesOn()
	return s.Conn.SetDeadline(t)
}

// A response that has arrived is used, even if the process reads it after the deadline.
func TestTokenResponseIsStillReadAfterTheProcessWasPausedPastTheDeadline(t *testing.T) {
	ctx, timeIsUp := context.WithCancel(t.Context())
	e := serve(t, Config{}, nil, func(c net.Conn) {
		writeText(http11("200 OK", isJSON, good))(c)
		timeIsUp()
	})
	until := make(chan struct{})
	e.client = New(Config{DialPlain: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return &stopped{Conn: conn, goesOn: sync.OnceFunc(func() { close(until) }), until: until}, err
	}})
	if got, err := e.client.Do(ctx, e.refresh()); err != nil || got.RefreshToken.Empty() {
		t.Errorf("Do = %+v, %v, want the tokens of the response", got, err)
	}
}

func TestSecondResponseToOneTokenRequestIsIgnored(t *testing.T) {
	second := strings.ReplaceAll(strings.ReplaceAll(good, "at-1", "at-9"), "rt-2", "rt-9")
	e := serve(
		t, Config{}, []string{"http/1.1"},
		writeText("HTTP/1.1 100 Continue\r\n\r\n"+http11("200 OK", isJSON, good)+http11("200 OK", isJSON, second)),
	)
	a, err := e.client.Do(t.Context(), e.refresh())
	if err != nil || a.AccessToken.ExposeString() != "at-1" || a.RefreshToken.ExposeString() != "rt-2" {
		t.Errorf("err = %v, want the tokens of the first response", err)
	}
	// Each request must use a new connection, so that it cannot read a surplus response to an earlier request.
	e = serve(t, Config{}, nil, writeText(http11("200 OK", isJSON, good)))
	for range 2 {
		if _, err := e.client.Do(t.Context(), e.refresh()); err != nil {
			t.Fatal(err)
		}
	}
	if connections, requests, _ := e.saw(); connections != 2 || requests != 2 {
		t.Errorf("%d requests on %d connections, want each on its own", requests, connections)
	}
}

func TestTokenRequestThatFailsBeforeWritingIsReportedAsNotSent(t *testing.T) {
	errNotNow := errors.New("not now")
	ctx, cancel := context.WithCancelCause(t.Context())
	closed := serve(t, Config{}, nil, writeText(""))
	_ = closed.Close()
	for name, test := range map[string]struct {
		protocols []string
		change    func(*endpoint, *Request)
		cause     error
	}{
		"not allowed": {nil, func(_ *endpoint, r *Request) { r.BeforeFirstByte = func() error { return errNotNow } }, errNotNow},
		"not allowed over TLS": {
			[]string{"http/1.1"}, func(_ *endpoint, r *Request) { r.BeforeFirstByte = func() error { return errNotNow } }, errNotNow,
		},
		"cancelled when connected": {
			nil, func(_ *endpoint, r *Request) { r.BeforeFirstByte = func() error { cancel(errNotNow); return nil } }, errNotNow,
		},
		"has no HTTP/1.1": {[]string{"acme-tls/1"}, nil, nil},
		"a certificate of others": {
			[]string{"http/1.1"}, func(e *endpoint, _ *Request) { e.client = New(Config{RootCAs: x509.NewCertPool()}) }, nil,
		},
		"plain http is refused": {nil, func(e *endpoint, _ *Request) { e.client = New(Config{}) }, nil},
		"nobody listens":        {nil, func(_ *endpoint, r *Request) { r.Endpoint = closed.url }, nil},
		"no endpoint":           {nil, func(_ *endpoint, r *Request) { r.Endpoint = "" }, nil},
		"an odd scheme":         {nil, func(_ *endpoint, r *Request) { r.Endpoint = "ftp://127.0.0.1/" }, nil},
		"a key that is none": {nil, func(_ *endpoint, r *Request) {
			r.Auth = ClientAuth{Method: "private_key_jwt", Secret: crypto.SecretString(presented)}
		}, nil},
		"unknown authentication": {nil, func(_ *endpoint, r *Request) { r.Auth.Method = "tls_client_auth" }, nil},
		"JSON with two values": {nil, func(_ *endpoint, r *Request) {
			r.Profile.JSONRequest = true
			r.Form["resource"] = []string{"a", "b"}
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, stop := context.WithCancelCause(context.WithoutCancel(ctx))
			cancel = stop
			e := serve(t, Config{}, test.protocols, writeText(http11("200 OK", isJSON, good)))
			r := e.refresh()
			if test.change != nil {
				test.change(e, &r)
			}
			_, err := e.client.Do(ctx, r)
			got := asError(t, err)
			if got.Outcome != NotSent || !got.MayRepeat() {
				t.Errorf("outcome %d: %v, want it not sent", got.Outcome, err)
			}
			if test.cause != nil && !errors.Is(err, test.cause) {
				t.Errorf("err = %v, want the cause %v", err, test.cause)
			}
			if _, requests, stray := e.saw(); requests != 0 || stray != 0 {
				t.Errorf("%d requests and %d bytes arrived, want none", requests, stray)
			}
		})
	}
	cancel(nil)
}

func TestTokenRequestCancelledInFlightHasAnUnknownOutcome(t *testing.T) {
	errOffice := errors.New("no longer the leader")
	ctx, cancel := context.WithCancelCause(t.Context())
	e := serve(t, Config{}, []string{"http/1.1"}, func(c net.Conn) {
		cancel(errOffice)
		_, _ = c.Read(make([]byte, 1))
	})
	_, err := e.client.Do(ctx, e.refresh())
	if got := asError(t, err); got.Outcome != Unknown || !errors.Is(err, errOffice) {
		t.Errorf("err = %v, want an unknown outcome caused by %v", err, errOffice)
	}
}

func TestBeforeFirstByteHookRunsOnceBeforeATokenRequestIsSent(t *testing.T) {
	e := serve(t, Config{}, []string{"http/1.1"}, writeText(http11("200 OK", isJSON, good)))
	r := e.refresh()
	called := 0
	r.BeforeFirstByte = func() error {
		called++
		e.mu.Lock()
		defer e.mu.Unlock()
		if len(e.requests) != 0 {
			t.Error("the request arrived before BeforeFirstByte ran")
		}
		return nil
	}
	if _, err := e.client.Do(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	if connections, requests, _ := e.saw(); called != 1 || connections != 1 || requests != 1 {
		t.Errorf("the hook ran %d times for %d requests on %d connections, want 1 each", called, requests, connections)
	}
	if form, err := url.ParseQuery(e.requests[0]); err != nil || form.Get("refresh_token") != presented ||
		form.Get("grant_type") != "refresh_token" {
		t.Errorf("request form = %v (err %v), want a refresh_token grant with the token", form, err)
	}
}

// The client uses HTTP/1.1 even if the server offers HTTP/2, and resumes the TLS session on each new connection.
func TestTokenRequestsUseHTTP1WithTLSSessionResumption(t *testing.T) {
	var mu sync.Mutex
	var protocols []string
	resumed := 0
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		protocols = append(protocols, r.Proto)
		if r.TLS.DidResume {
			resumed++
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, good)
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	defer s.Close()
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	client := New(Config{RootCAs: roots})
	for range 3 {
		if _, err := client.Do(t.Context(), Refresh(provider.Default(), s.URL, crypto.SecretString(presented))); err != nil {
			t.Fatal(err)
		}
	}
	if strings.Join(protocols, " ") != "HTTP/1.1 HTTP/1.1 HTTP/1.1" || resumed != 2 {
		t.Errorf("protocols = %v with %d resumed TLS sessions, want HTTP/1.1 three times and 2", protocols, resumed)
	}
}
