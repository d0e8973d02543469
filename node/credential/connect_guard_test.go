package credential

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// inside returns non-public addresses, which the protection against server-side request forgery must block. They are reserved for
// documentation (RFC 5737, RFC 3849), so no real service is contacted even if that protection is broken. The package discovery tests
// private ranges and cloud metadata addresses, without opening a connection.
func inside() map[string]string {
	return map[string]string{
		"plain": "http://192.0.2.1", "TLS": "https://192.0.2.1", "IPv6": "https://[2001:db8::1]", "mapped": "https://[::ffff:192.0.2.1]",
	}
}

// An upstream on loopback may name authorization servers on loopback, but not at other non-public addresses.
func TestAuthorizationServersAtBlockedAddressesAreRefused(t *testing.T) {
	for name, address := range inside() {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			f.setUpAccounts(a)
			var u *httptest.Server
			u = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"resource":"%s/mcp","authorization_servers":[%q]}`, u.URL, address)
			}))
			t.Cleanup(u.Close)
			f.putOAuthCRM(raftfsm.Upstream{URL: u.URL + "/mcp"})
			_, err := f.Describe(t.Context(), ann, "crm")
			if !errors.Is(err, ErrServer) || !strings.Contains(err.Error(), discovery.ErrAddress.Error()) {
				t.Errorf("discovery = %v, want ErrServer for a blocked address", err)
			}
			if _, err = f.Connect(t.Context(), ConnectRequest{User: ann, Upstream: "crm"}); !errors.Is(err, ErrServer) {
				t.Errorf("Connect = %v, want ErrServer", err)
			}
		})
	}
}

// The authorization server itself is allowed, but its metadata names endpoints at blocked addresses.
func TestOAuthEndpointsAtBlockedAddressesAreRefused(t *testing.T) {
	for name, address := range inside() {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			f.setUpAccounts(a)
			var there *httptest.Server
			endpoints := fmt.Sprintf(`"token_endpoint":%q,"revocation_endpoint":%q`, address+"/token", address+"/revoke")
			there = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				if strings.HasPrefix(r.URL.Path, "/.well-known/oauth-protected-resource") {
					fmt.Fprintf(w, `{"resource":"%s/mcp","authorization_servers":[%q]}`, there.URL, there.URL)
					return
				}
				fmt.Fprintf(w, `{"issuer":%q,"authorization_endpoint":%q,%s,"registration_endpoint":%q,"code_challenge_methods_supported":["S256"]}`,
					there.URL, there.URL+"/authorize", endpoints, address+"/register")
			}))
			t.Cleanup(there.Close)
			f.putOAuthCRM(raftfsm.Upstream{URL: there.URL + "/mcp"})
			_, err := f.Connect(t.Context(), ConnectRequest{User: ann, Upstream: "crm"})
			if !errors.Is(err, ErrServer) || !strings.Contains(err.Error(), discovery.ErrAddress.Error()) {
				t.Errorf("registration = %v, want ErrServer for a blocked address", err)
			}
			f.apply(&raftfsm.PutRegistration{Registration: raftfsm.Registration{
				Issuer: f.clientKeyAt(there.URL), ClientID: "c", ClientAuth: raftfsm.ClientAuthNone, RedirectURI: publicBase + PathCallback,
			}})
			if err := f.finish(f.begin()); !errors.Is(err, ErrServer) || !strings.Contains(err.Error(), "not sent") ||
				!strings.Contains(err.Error(), discovery.ErrAddress.Error()) {
				t.Errorf("redeeming the code = %v, want ErrServer that says it was not sent to a blocked address", err)
			}
		})
	}
}

func TestRemoteUpstreamCannotPointAtLoopback(t *testing.T) {
	f := newFixture(t)
	var reached atomic.Int64
	plain := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	secure := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for _, s := range []*httptest.Server{plain, secure} {
		t.Cleanup(s.Close)
		s.Config.ConnState = func(net.Conn, http.ConnState) { reached.Add(1) }
	}
	_, port, err := net.SplitHostPort(secure.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	u := &raftfsm.Upstream{Name: "crm", URL: "https://crm.example/mcp", Grant: raftfsm.GrantAuthorizationCode}
	o, err := f.authServerClients.of(f.store.Read(), u)
	if err != nil {
		t.Fatal(err)
	}
	for _, address := range []string{
		plain.URL, secure.URL, "https://localhost:" + port, "https://[::1]:" + port, "https://[::ffff:127.0.0.1]:" + port,
		"https://0.0.0.0:" + port, "https://[64:ff9b::7f00:1]:" + port,
	} {
		_, err := o.ProtectedResource(t.Context(), u.URL, oauthmeta.Challenge{Bearer: true, ResourceMetadata: address + "/prm"})
		if err == nil {
			t.Errorf("%s: its resource metadata was accepted, want a refusal", address)
		}
		if _, err := o.Server(t.Context(), address); err == nil {
			t.Errorf("%s was accepted as an authorization server, want a refusal", address)
		}
	}
	if reached.Load() != 0 {
		t.Errorf("loopback was reached %d times, want 0", reached.Load())
	}
}

func TestAllowedNetworksDependOnTheUpstreamConfiguration(t *testing.T) {
	const loopback4, loopback6, all4, all6 = "127.0.0.0/8", "::1/128", "0.0.0.0/0", "::/0"
	for name, c := range map[string]struct {
		u    raftfsm.Upstream
		want string
	}{
		"upstream outside":        {raftfsm.Upstream{URL: "https://crm.example/mcp"}, "10.1.0.0/16"},
		"upstream on loopback":    {raftfsm.Upstream{URL: "http://127.0.0.1:1/mcp"}, "10.1.0.0/16 " + loopback4 + " " + loopback6},
		"loopback elsewhere":      {raftfsm.Upstream{URL: "http://127.1.2.3/mcp"}, "10.1.0.0/16 " + loopback4 + " " + loopback6},
		"loopback by name":        {raftfsm.Upstream{URL: "http://localhost/mcp"}, "10.1.0.0/16 " + loopback4 + " " + loopback6},
		"loopback, IPv6":          {raftfsm.Upstream{URL: "http://[::1]:1/mcp"}, "10.1.0.0/16 " + loopback4 + " " + loopback6},
		"name that looks like it": {raftfsm.Upstream{URL: "https://localhost.crm.example/mcp"}, "10.1.0.0/16"},
		"user that looks like it": {raftfsm.Upstream{URL: "https://127.0.0.1@crm.example/mcp"}, "10.1.0.0/16"},
		"issuer by the operator":  {raftfsm.Upstream{URL: "https://crm.example/mcp", Issuer: "https://login.internal"}, all4 + " " + all6},
		"endpoint, found anyway": {
			raftfsm.Upstream{URL: "https://crm.example/mcp", TokenURL: "https://login.internal/token", Grant: raftfsm.GrantAuthorizationCode},
			"10.1.0.0/16",
		},
		"endpoint by the operator": {
			raftfsm.Upstream{URL: "https://crm.example/mcp", TokenURL: "https://login.internal/token"}, all4 + " " + all6,
		},
	} {
		f := newFixture(t)
		f.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, Networks: []string{"10.1.0.0/16"}}})
		if got := strings.Join(allowedNetworks(f.store.Read(), &c.u), " "); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestUnusableAuthorizationServersAreRefusedBeforeTheRedirect(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*raftfsm.Upstream)
		metadata func(base string) string // returns the server's metadata, or "" if it has none
		kind     error
		says     string
	}{
		"no such issuer": {nil, func(string) string { return "" }, ErrServer, "404"},
		"another issuer": {nil, func(string) string {
			return `{"issuer":"https://evil.example","token_endpoint":"https://evil.example/token"}`
		}, ErrServer, "set spec.credential.issuer to exactly that"},
		"HTML": {nil, func(string) string { return "<html>" }, ErrServer, "not a JSON object"},
		"no PKCE": {
			nil, func(b string) string { return metadata(b, `"code_challenge_methods_supported":["plain"]`) }, ErrServer, "PKCE",
		},
		"silent about PKCE": {nil, func(b string) string { return metadata(b, `"x":1`) }, ErrServer, "allowSilentPKCE"},
		"silence allowed": {
			func(u *raftfsm.Upstream) { u.AllowSilentPKCE = true }, func(b string) string { return metadata(b, `"x":1`) }, nil, "",
		},
		"no authorization endpoint": {nil, func(b string) string {
			return fmt.Sprintf(`{"issuer":%q,"token_endpoint":%q,"code_challenge_methods_supported":["S256"]}`, b, b+"/token")
		}, ErrServer, "no authorization_endpoint"},
		"no way to register": {
			func(u *raftfsm.Upstream) { u.ClientID = "" },
			func(b string) string { return metadata(b, `"code_challenge_methods_supported":["S256"]`) }, ErrServer, "offers neither",
		},
		"client without an issuer": {
			func(u *raftfsm.Upstream) { u.Issuer = "" }, func(string) string { return "" }, ErrServer, "clientID needs spec.credential.issuer",
		},
		"javascript for browsers": {nil, func(b string) string {
			return fmt.Sprintf(
				`{"issuer":%q,"authorization_endpoint":"javascript:alert(1)","token_endpoint":%q,"code_challenge_methods_supported":["S256"]}`, b,
				b+"/token",
			)
		}, ErrServer, "authorization_endpoint"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			var s *httptest.Server
			s = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				body := c.metadata(s.URL)
				if body == "" {
					w.WriteHeader(http.StatusNotFound)
				}
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprint(w, body)
			}))
			t.Cleanup(s.Close)
			f.setUpAccounts(newAuthority(t))
			u := raftfsm.Upstream{URL: "https://crm.example/mcp", Issuer: s.URL, ClientID: "me", Scopes: []string{"read"}}
			if c.change != nil {
				c.change(&u)
			}
			f.putOAuthCRM(u)
			_, err := f.Connect(t.Context(), ConnectRequest{User: ann, Upstream: "crm"})
			if !isOne(err, c.kind) || (err != nil && !strings.Contains(err.Error(), c.says)) {
				t.Errorf("got %v, want %q", err, c.says)
			}
			if n := countFlows(f); (n == 0) != (c.kind != nil) {
				t.Errorf("%d connect flows are pending, want one only if there is no error (wanted error: %v)", n, c.kind)
			}
		})
	}
}

// metadata returns the JSON metadata of an authorization server with the given base URL, extended by the given JSON member.
func metadata(base, member string) string {
	return fmt.Sprintf(
		`{"issuer":%q,"authorization_endpoint":%q,"token_endpoint":%q,%s}`, base, base+"/authorize?tenant=t", base+"/token", member,
	)
}

func countFlows(f *fixture) (n int) {
	for range f.store.Read().Flows() {
		n++
	}
	return n
}

// Connect must fail if the upstream does not exist or does not use OAuth accounts, or if the gateway has no public URL for the callback.
func TestConnectingAnAccountRequiresAnOAuthUpstreamAndAPublicURL(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "open", URL: "https://open.example/mcp", Grant: raftfsm.GrantNone}})
	for _, name := range []string{"open", "nowhere"} {
		if _, err := f.Connect(t.Context(), ConnectRequest{User: ann, Upstream: name}); !errors.Is(err, ErrNotConnectable) {
			t.Errorf("Connect to %s = %v, want ErrNotConnectable", name, err)
		}
	}
	f.apply(&raftfsm.DeleteSettings{Name: raftfsm.SettingsName})
	if _, err := f.Connect(t.Context(), ConnectRequest{User: ann, Upstream: "crm"}); !errors.Is(err, ErrNoPublicURL) {
		t.Errorf("Connect without a public URL = %v, want ErrNoPublicURL", err)
	}
	if _, err := f.ClientMetadata(strings.Repeat("0f", 16)); !errors.Is(err, ErrNoPublicURL) {
		t.Errorf("ClientMetadata without a public URL = %v, want ErrNoPublicURL", err)
	}
}
