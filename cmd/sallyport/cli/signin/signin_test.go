package signin

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// gateway is a fake gateway with the MCP endpoint /mcp/u and an OAuth authorization server. Tests change its responses through its fields.
type gateway struct {
	*httptest.Server
	t        *testing.T
	resource map[string]any
	server   map[string]any
	// own makes the gateway offer a built-in OAuth client id for the sallyport command, so that the command need not register a client.
	own bool
	// answer holds the query parameters with which the browser is redirected back after sign-in. The method browse adds "state".
	answer    url.Values
	token     string // token is the body of the token endpoint's response.
	status    int
	challenge string
	asked     url.Values // asked is the form that the token endpoint received.
}

func newGateway(t *testing.T) *gateway {
	t.Helper()
	g := &gateway{t: t, status: http.StatusOK}
	g.token = `{"access_token":"access-1","refresh_token":"refresh-1","token_type":"Bearer","expires_in":600}`
	mux := http.NewServeMux()
	g.Server = httptest.NewServer(mux)
	t.Cleanup(g.Close)
	g.resource = map[string]any{
		"resource": g.URL + "/mcp/u", "authorization_servers": []string{g.URL}, "scopes_supported": []string{"mcp:tools"},
	}
	g.server = map[string]any{
		"issuer": g.URL, "authorization_endpoint": g.URL + "/authorize", "token_endpoint": g.URL + "/token",
		"registration_endpoint": g.URL + "/register", "code_challenge_methods_supported": []string{"S256"},
	}
	g.answer = url.Values{"code": {"the-code"}, "iss": {g.URL}}
	mux.HandleFunc("GET /.well-known/oauth-protected-resource/mcp/u", func(w http.ResponseWriter, _ *http.Request) {
		g.write(w, http.StatusOK, g.resource)
	})
	mux.HandleFunc("GET /.well-known/oauth-authorization-server", func(w http.ResponseWriter, _ *http.Request) {
		g.write(w, http.StatusOK, g.server)
	})
	mux.HandleFunc("POST /register", func(w http.ResponseWriter, _ *http.Request) {
		g.write(w, http.StatusCreated, map[string]any{"client_id": "client_1"})
	})
	mux.HandleFunc("GET /oauth/clients/connect", func(w http.ResponseWriter, r *http.Request) {
		if !g.own {
			http.NotFound(w, r)
			return
		}
		g.write(w, http.StatusOK, map[string]any{"client_id": g.URL + "/oauth/clients/connect"})
	})
	mux.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		if err := r.ParseForm(); err != nil {
			t.Error(err)
		}
		g.asked = r.PostForm
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(g.status)
		_, _ = io.WriteString(w, g.token)
	})
	return g
}

func (g *gateway) write(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	if err := json.NewEncoder(w).Encode(body); err != nil {
		g.t.Error(err)
	}
}

// browse simulates the user's browser for an authorization URL. It visits the redirect URI twice: first with a wrong state, which must be
// ignored, and then with the right one.
func (g *gateway) browse(address string) {
	at, err := url.Parse(address)
	if err != nil {
		g.t.Error(err)
		return
	}
	asked := at.Query()
	g.challenge = asked.Get("code_challenge")
	for _, state := range []string{"of another sign-in", asked.Get("state")} {
		g.answer.Set("state", state)
		resp, err := http.Get(asked.Get("redirect_uri") + "?" + g.answer.Encode())
		if err != nil {
			g.t.Error(err)
			return
		}
		_ = resp.Body.Close()
	}
}

func (g *gateway) signIn() (Session, error) {
	ctx, cancel := context.WithTimeout(g.t.Context(), 10*time.Second)
	defer cancel()
	server, err := Find(ctx, http.DefaultTransport, g.URL+"/mcp/u")
	if err != nil {
		return Session{}, err
	}
	return server.SignIn(ctx, nil, func(address string) { go g.browse(address) })
}

func TestSignInExchangesTheCodeForTokensWithPKCE(t *testing.T) {
	g := newGateway(t)
	for client, own := range map[string]bool{"client_1": false, g.URL + "/oauth/clients/connect": true} {
		g.own = own
		s, err := g.signIn()
		if err != nil {
			t.Fatal(err)
		}
		if s.Access.ExposeString() != "access-1" || s.Refresh.ExposeString() != "refresh-1" || !s.Fresh() || s.ClientID != client {
			t.Errorf("session of client %s, fresh = %t; want a fresh session with the issued tokens", s.ClientID, s.Fresh())
		}
		sum := sha256.Sum256([]byte(g.asked.Get("code_verifier")))
		proven := base64.RawURLEncoding.EncodeToString(sum[:]) == g.challenge
		if g.asked.Get("code") != "the-code" || g.asked.Get("resource") != g.URL+"/mcp/u" || !proven {
			t.Errorf("token request = %v, want the code, the resource and a matching verifier", g.asked)
		}
	}
}

func TestSignInFailsOnInvalidOrRefusingServers(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*gateway)
		want   string
	}{
		"nobody can sign in": {func(g *gateway) { g.resource["authorization_servers"] = []string{} }, ErrNone.Error()},
		"token for another": {func(g *gateway) {
			g.resource["resource"] = "https://victim.example/mcp/u"
		}, "identifies itself as https://victim.example/mcp/u"},
		"another issuer": {func(g *gateway) {
			g.server["issuer"] = "https://other.example"
		}, `a different issuer, "https://other.example"`},
		"no PKCE":                 {func(g *gateway) { g.server["code_challenge_methods_supported"] = nil }, "does not support PKCE"},
		"page that is no page":    {func(g *gateway) { g.server["authorization_endpoint"] = "file:///etc/passwd" }, "not the address"},
		"token sent in the clear": {func(g *gateway) { g.server["token_endpoint"] = "http://gateway.example/token" }, "unencrypted"},
		"no registration":         {func(g *gateway) { delete(g.server, "registration_endpoint") }, "registration: true"},
		"the person says no": {func(g *gateway) {
			g.answer = url.Values{"iss": {g.URL}, "error": {"access_denied"}}
		}, "refused the sign-in: access_denied"},
		"answer of another server": {func(g *gateway) { g.answer.Set("iss", "https://other.example") }, "another authorization server"},
		"answer without a code":    {func(g *gateway) { g.answer.Del("code") }, "no code"},
		"code is refused": {func(g *gateway) {
			g.status, g.token = 400, `{"error":"invalid_grant","error_description":"too old"}`
		}, "invalid_grant: too old"},
		"server error": {func(g *gateway) { g.status, g.token = 500, `the-code` }, "returned 500"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGateway(t)
			test.change(g)
			if _, err := g.signIn(); err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "the-code") {
				t.Errorf("error = %v, want one with %q", err, test.want)
			}
		})
	}
}

func TestExpiredSignInIsRenewedUnlessItsRefreshTokenIsRefused(t *testing.T) {
	g := newGateway(t)
	old := Session{
		TokenURL: g.URL + "/token", ClientID: "c", Expires: time.Now(),
		Access: crypto.SecretString("access-0"), Refresh: crypto.SecretString("refresh-0"),
	}
	if old.Fresh() {
		t.Error("Fresh is true for a token that expires now")
	}
	next, err := old.Renew(t.Context(), http.DefaultTransport)
	if err != nil || !next.Fresh() || next.Refresh.ExposeString() != "refresh-1" {
		t.Errorf("renewed session: fresh = %t (err %v), want fresh with refresh-1", next.Fresh(), err)
	}
	if g.asked.Get("refresh_token") != "refresh-0" || g.asked.Get("client_id") != "c" {
		t.Errorf("token request = %v, want refresh-0 and client c", g.asked)
	}
	g.status, g.token = 400, `{"error":"invalid_grant","error_description":"gone"}`
	if _, err := next.Renew(t.Context(), http.DefaultTransport); !errors.Is(err, ErrEnded) {
		t.Errorf("error = %v, want ErrEnded", err)
	}
	g.status, g.token = 503, `{}`
	if _, err := next.Renew(t.Context(), http.DefaultTransport); err == nil || errors.Is(err, ErrEnded) {
		t.Errorf("error = %v, want one that leaves the session alone", err)
	}
	if _, err := (Session{}).Renew(t.Context(), http.DefaultTransport); !errors.Is(err, ErrEnded) {
		t.Errorf("error = %v without a session, want ErrEnded", err)
	}
}

func TestSessionRoundTripsThroughPackAndUnpack(t *testing.T) {
	s := Session{
		TokenURL: "https://a/token", ClientID: "c", Expires: time.Unix(1e9, 0).UTC(),
		Access: crypto.SecretString("a"), Refresh: crypto.SecretString("r"),
	}
	packed, err := s.Pack()
	if err != nil {
		t.Fatal(err)
	}
	got, err := Unpack(packed)
	same := got.Access.Equal(s.Access) && got.Refresh.Equal(s.Refresh) && got.Expires.Equal(s.Expires)
	if err != nil || !same || got.ClientID != s.ClientID || got.TokenURL != s.TokenURL {
		t.Errorf("Unpack did not return the packed session (err %v)", err)
	}
	if _, err := Unpack(crypto.SecretString(`"secret`)); err == nil || strings.Contains(fmt.Sprint(err), "secret") {
		t.Errorf("Unpack of malformed data = %v, want an error without the data", err)
	}
}
