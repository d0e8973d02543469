package server

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/transport"
)

func TestClientAddressIsTakenOnlyFromTrustedProxies(t *testing.T) {
	t.Parallel()
	p, err := newProxies(config.Node{TrustedProxies: "10.0.0.0/8, 2001:db8::1", ProxyHeader: "X-Forwarded-For"})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		from   string
		header []string
		want   string
	}{
		"not a proxy":               {"192.0.2.1:5", []string{"198.51.100.7"}, "192.0.2.1:5"},
		"a proxy":                   {"10.0.0.1:5", []string{"198.51.100.7"}, "198.51.100.7:0"},
		"a proxy by IPv6":           {"[2001:db8::1]:5", []string{"2001:db8::7"}, "[2001:db8::7]:0"},
		"several":                   {"10.0.0.1:5", []string{"198.51.100.7, 10.0.0.9"}, "198.51.100.7:0"},
		"in several headers":        {"10.0.0.1:5", []string{"198.51.100.7", "10.0.0.9"}, "198.51.100.7:0"},
		"what the client wrote":     {"10.0.0.1:5", []string{"10.0.0.3, 192.0.2.9, 198.51.100.7"}, "198.51.100.7:0"},
		"with the port":             {"10.0.0.1:5", []string{"198.51.100.7:4711"}, "198.51.100.7:0"},
		"nothing":                   {"10.0.0.1:5", nil, ""},
		"no address":                {"10.0.0.1:5", []string{"198.51.100.7, unknown"}, ""},
		"no address behind a proxy": {"10.0.0.1:5", []string{"unknown, 10.0.0.9"}, ""},
		"a proxy that is a client":  {"10.0.0.1:5", []string{"10.0.0.8"}, "10.0.0.8:0"},
	} {
		t.Run(name, func(t *testing.T) {
			r := httptest.NewRequest(http.MethodGet, "/", nil)
			r.RemoteAddr = c.from
			r.Header["X-Forwarded-For"] = c.header
			got := ""
			p.behind(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = r.RemoteAddr })).ServeHTTP(httptest.NewRecorder(), r)
			if got != c.want {
				t.Errorf("the client is %s, want %s", got, c.want)
			}
		})
	}
}

func TestIdleClientConnectionIsClosedAfterTheConfiguredTimeout(t *testing.T) {
	t.Parallel()
	f := &fixture{t: t, cfg: testConfig(filepath.Join(t.TempDir(), "a")), logs: new(syncBuffer)}
	f.cfg.IdleTimeout = time.Second
	f.begin()
	conn, err := tls.Dial("tcp", f.public.Addr().String(), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(config.Default().IdleTimeout / 2))
	_, _ = io.WriteString(conn, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
	if got, err := io.ReadAll(conn); err != nil || !strings.HasPrefix(string(got), "HTTP/1.1 200") {
		t.Errorf("got %q, %v; want a response and then the end of the connection", got, err)
	}
}

func TestClientAddressIsParsedFromTheForwardedHeader(t *testing.T) {
	t.Parallel()
	p, err := newProxies(config.Node{TrustedProxies: "10.0.0.0/8", ProxyHeader: "forwarded"})
	if err != nil {
		t.Fatal(err)
	}
	for header, want := range map[string]string{
		`for=192.0.2.60;proto=https;by=10.0.0.1`:      "192.0.2.60:0",
		`For="[2001:db8:cafe::17]:4711"`:              "[2001:db8:cafe::17]:0",
		`for="192.0.2.60:_port"`:                      "192.0.2.60:0",
		`for=10.0.0.3, for=192.0.2.60, for=10.0.0.9`:  "192.0.2.60:0",
		`for=10.0.0.3;x=", for=192.0.2.60`:            "192.0.2.60:0",
		`for=192.0.2.60;host="a\",for=10.0.0.3;x=\\"`: "192.0.2.60:0",
		`for=192.0.2.60, for=unknown`:                 "",
		`for=_hidden, for=10.0.0.9`:                   "",
		`for=192.0.2.60, proto=https`:                 "",
		`for=192.0.2.60;for=10.0.0.3`:                 "",
		`192.0.2.60`:                                  "",
	} {
		if got := p.clientAddress(http.Header{"Forwarded": {header}}); got != want {
			t.Errorf("the client of %s is %q, want %q", header, got, want)
		}
	}
}

func FuzzClientCannotChangeItsForwardedAddress(f *testing.F) {
	f.Add(`for="10.0.0.3\`)
	p := proxies{ranges: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, header: "Forwarded"}
	f.Fuzz(func(t *testing.T, written string) {
		p.clientAddress(http.Header{"Forwarded": {written}}) // no header that a client can write may cause a panic
		if got := p.clientAddress(http.Header{"Forwarded": {written, `for="192.0.2.60:1"`}}); got != "192.0.2.60:0" {
			t.Errorf("after %q, the client is %q, want 192.0.2.60:0", written, got)
		}
	})
}

func TestClientAddressIsUnknownForHTTP3BehindAProxyProtocolBalancer(t *testing.T) {
	t.Parallel()
	p := proxies{ranges: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, header: "X-Forwarded-For", protocol: true}
	r := &http.Request{ProtoMajor: 3, RemoteAddr: "10.0.0.1:5", Header: http.Header{"X-Forwarded-For": {"10.0.0.7"}}}
	got := "not served"
	p.behind(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = r.RemoteAddr })).ServeHTTP(nil, r)
	if got != unknownAddress {
		t.Errorf("the client is %q, want an unknown address", got)
	}
}

// A TCP load balancer sends the client's address and its own port by the PROXY protocol.
func TestProxyProtocolSuppliesTheClientAddressAndPort(t *testing.T) {
	t.Parallel()
	f := &fixture{t: t, cfg: testConfig(filepath.Join(t.TempDir(), "a")), logs: new(syncBuffer)}
	f.cfg.TrustedProxies, f.cfg.ProxyProtocol = "127.0.0.0/8,198.51.100.0/24", true
	f.cfg.Advertise, f.cfg.AltSvc = "https://gateway.example", config.AltSvcOn
	f.cfg.AdminListen = "127.0.0.1:0"
	f.begin()
	listener := f.public
	get := func(header *proxyproto.Header) (*http.Response, error) {
		rt := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
		rt.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, listener.Addr().String())
			if err == nil && header != nil {
				_, err = header.WriteTo(conn)
			}
			return conn, err
		}
		defer rt.CloseIdleConnections()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://gateway.example/mcp/u", strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		for name, value := range map[string]string{
			"Content-Type": "application/json", "Accept": "application/json, text/event-stream", "Authorization": "Bearer spt_x",
			"X-Forwarded-For": "192.0.2.77",
		} {
			r.Header.Set(name, value)
		}
		return rt.RoundTrip(r)
	}
	client := &net.TCPAddr{IP: net.IPv4(198, 51, 100, 7), Port: 4711}
	resp, err := get(proxyproto.HeaderProxyFromAddrs(2, client, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 443}))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusUnauthorized || !strings.HasPrefix(resp.Header.Get("Alt-Svc"), `h3=":443"`) {
		t.Errorf("status %d, Alt-Svc %q, want 401 and the port 443 from the PROXY header", resp.StatusCode, resp.Header.Get("Alt-Svc"))
	}
	if found := f.records(audit.Filter{Decision: auditrecord.Denied}); len(found) != 1 || found[0].Address != "198.51.100.7" {
		t.Errorf("denial records = %+v, want one from 198.51.100.7", found)
	}
	for _, listener = range []*transport.Server{f.public, f.Node.admin} {
		if resp, err := get(nil); err == nil {
			resp.Body.Close()
			t.Errorf("%s responds with %d to a connection without a PROXY header, want it closed", listener.Addr(), resp.StatusCode)
		}
		local, err := get(&proxyproto.Header{Version: 2, Command: proxyproto.LOCAL})
		if err != nil {
			t.Fatalf("%s refuses a connection with a PROXY header: %v", listener.Addr(), err)
		}
		local.Body.Close()
	}
	found := f.records(audit.Filter{Decision: auditrecord.Denied})
	if !slices.ContainsFunc(found, func(r audit.Record) bool { return r.Address == "" }) {
		t.Errorf("the audit log has %+v, want a record without an address for the PROXY header that names no client", found)
	}
}
