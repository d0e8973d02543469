package transport

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"
)

func TestRefusedTunnelErrorNamesTheProxyButNotItsPassword(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer proxy.Close()
	via := &url.URL{Scheme: "http", Host: proxy.Listener.Addr().String(), User: url.UserPassword("gateway", "s3cret")}
	client := NewClient(ClientConfig{})
	defer client.Close()
	for name, network := range map[string]*http.Transport{"upstreams": NewUpstreamTransport(UpstreamLimits{}).pool, "nodes": client.tcp} {
		network.Proxy = http.ProxyURL(via)
		_, err := (&http.Client{Transport: network}).Get("https://crm.example/mcp")
		want := "the outbound proxy " + via.Host + " refused the tunnel to crm.example:443 with 403"
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func TestDialViaOpensACONNECTTunnelAndReportsProxyErrors(t *testing.T) {
	const address = "login.example:443"
	for name, test := range map[string]struct {
		user   *url.Userinfo
		answer string
		want   string // want is part of the expected error, or empty for success.
	}{
		"a tunnel":      {answer: "HTTP/1.1 200 Connection established\r\nVia: x\r\n\r\n"},
		"with password": {user: url.UserPassword("gateway", "s3cret"), answer: "HTTP/1.0 200 OK\r\n\r\n"},
		"refused": {
			answer: "HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n", want: "407 Proxy Authentication Required",
		},
		"talks too soon": {answer: "HTTP/1.1 200 OK\r\n\r\nhello", want: "unexpected data"},
		"no HTTP":        {answer: "SSH-2.0\r\n\r\n", want: "malformed HTTP"},
	} {
		t.Run(name, func(t *testing.T) {
			l := listenTCP(t)
			asked := make(chan *http.Request, 1)
			go func() {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				r, err := http.ReadRequest(bufio.NewReader(conn))
				if err != nil {
					return
				}
				asked <- r
				_, _ = conn.Write([]byte(test.answer))
			}()
			conn, err := dialVia(t.Context(), &url.URL{Scheme: "http", Host: l.Addr().String(), User: test.user}, address)
			if err == nil {
				_ = conn.Close()
			}
			if (err == nil) != (test.want == "") || (err != nil && !strings.Contains(err.Error(), test.want)) {
				t.Errorf("got %v, want %q", err, test.want)
			}
			r := <-asked
			r.Header.Set("Authorization", r.Header.Get("Proxy-Authorization"))
			user, password, _ := r.BasicAuth()
			if r.Method != http.MethodConnect || r.Host != address || (test.user != nil &&
				url.UserPassword(user, password).String() != test.user.String()) {
				t.Errorf("the proxy received %s %s from user %q, want CONNECT to the target with the configured user", r.Method, r.Host, user)
			}
		})
	}
	if _, err := dialVia(t.Context(), &url.URL{Scheme: "ftp", Host: "p.example"}, address); err == nil ||
		!strings.Contains(err.Error(), "HTTPS_PROXY") {
		t.Errorf("dialVia with an ftp proxy = %v, want an error that names HTTPS_PROXY", err)
	}
}

func TestDialThroughAProxyStopsWhenItsContextExpires(t *testing.T) {
	l := listenTCP(t) // This listener stands for a proxy that never responds, so only the context can stop the dial.
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := dialVia(ctx, &url.URL{Scheme: "http", Host: l.Addr().String()}, "login.example:443"); err == nil {
		t.Error("dialVia succeeded through an unresponsive proxy, want an error")
	}
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		t.Errorf("dialVia returned before its deadline (context error %v)", ctx.Err())
	}
}

func listenTCP(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}
