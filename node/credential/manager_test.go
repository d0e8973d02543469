package credential

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestConcurrentCallsShareOneTokenFetch(t *testing.T) {
	f := newFixture(t)
	var fetches atomic.Int64
	release := make(chan struct{})
	s := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
		fetches.Add(1)
		<-release
		if id, secret, _ := r.BasicAuth(); id != "me" || secret != "s3cret" || r.FormValue("resource") != "https://crm.example/mcp" ||
			r.FormValue("scope") != "a b" {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		grant(w, fmt.Sprintf("token-%d", fetches.Load()), `,"expires_in":3600,"scope":"a"`)
	})
	u := f.put(raftfsm.Upstream{TokenURL: s.URL, ClientID: "me", Scopes: []string{"a", "b"}}, "s3cret")
	var calls sync.WaitGroup
	const n = 50
	for range n {
		calls.Go(func() {
			c, err := f.Credential(t.Context(), u, "")
			if err != nil || sent(c) != "Bearer token-1" || c.Header[0].Name != "Authorization" || c.Generation != 1 {
				t.Errorf("Credential = %+v, %v, want token-1 in generation 1 as an Authorization header", c, err)
			}
		})
	}
	close(release)
	calls.Wait()
	if fetches.Load() != 1 {
		t.Fatalf("%d fetches for %d calls, want 1", fetches.Load(), n)
	}
	stored, _ := f.store.Read().Credential("crm:gateway")
	if stored.Scope != "a" || strings.Contains(string(stored.Sealed["eu"]), "token-1") {
		t.Fatalf("stored credential = %+v, want scope \"a\" and a sealed token", stored)
	}
}

func TestTokenIsReplacedWhenDueExpiredOrRejected(t *testing.T) {
	f := newFixture(t)
	var fetches atomic.Int64
	s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) {
		// Each token should last 100 seconds on the test's clock. The gateway adds expires_in to the real time, so include the clock's offset.
		grant(w, fmt.Sprintf("token-%d", fetches.Add(1)), fmt.Sprintf(`,"expires_in":"%d"`, 100+f.clock.Load()/int64(time.Second)))
	})
	u := f.put(raftfsm.Upstream{TokenURL: s.URL}, "x")
	get := func(want string) Credential {
		t.Helper()
		c, err := f.Credential(t.Context(), u, "")
		if err != nil || sent(c) != "Bearer "+want {
			t.Fatalf("got %v, %v, want %s", sent(c), err, want)
		}
		return c
	}
	first := get("token-1")
	f.clock.Store(int64(81 * time.Second))
	due, _ := f.store.Read().Credential(first.ID)
	endpoint{f.Manager}.Fetch(t.Context(), due)
	get("token-2")
	f.clock.Store(int64((81 + 96) * time.Second))
	// By now "token-2" is about to expire and has not been renewed in the background, so the call itself must fetch a new token.
	second := get("token-3")
	// A late rejection of an older token must not discard the current one.
	if c, err := f.Rejected(t.Context(), u, "", first); err != nil || c.Generation != second.Generation {
		t.Fatalf("Rejected for an older generation = %+v, %v, want the current credential", c, err)
	}
	if c, err := f.Rejected(t.Context(), u, "", second); err != nil || sent(c) != "Bearer token-4" {
		t.Fatalf("Rejected = %+v, %v, want the new token-4", c, err)
	}
	if _, err := f.store.Apply(t.Context(), &raftfsm.Revoke{
		Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeCredential, Subject: "crm:gateway"},
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Credential(t.Context(), u, ""); !errors.Is(err, ErrNoCredential) {
		t.Fatalf("Credential after a revocation = %v, want ErrNoCredential", err)
	}
}

func TestBadTokenResponseCausesADescriptiveErrorAndABackoff(t *testing.T) {
	const secret = "canary-secret"
	for name, c := range map[string]struct {
		answer http.HandlerFunc
		says   string
	}{
		"refuses": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprintf(w, `{"error":"invalid_client","error_description":"wrong secret %s"}`, secret)
		}, "invalid_client"},
		"error with 200": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprint(w, `{"error":"temporarily_unavailable"}`)
		}, "temporarily_unavailable"},
		"code of its own": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"error":%q}`, secret)
		}, "refused the request (status 400"},
		"redirects": {func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
		}, "redirect"},
		"500":   {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) }, "500"},
		"HTML":  {func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>"+secret) }, "not an OAuth token response"},
		"empty": {func(http.ResponseWriter, *http.Request) {}, "not an OAuth token response"},
		"endless": {func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"access_token":"`+strings.Repeat("x", 2<<20))
		}, "too large"},
		"huge token":          {func(w http.ResponseWriter, _ *http.Request) { grant(w, strings.Repeat("x", 16<<10+1), "") }, "longer than"},
		"header in the token": {func(w http.ResponseWriter, _ *http.Request) { grant(w, "a\r\nX-Evil: 1", "") }, "header cannot carry"},
		"other token type": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprint(w, `{"access_token":"t","token_type":"mac"}`)
		}, "bearer"},
		"hangs up": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "closed the connection"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			var fetches atomic.Int64
			s := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
				fetches.Add(1)
				c.answer(w, r)
			})
			u := f.put(raftfsm.Upstream{TokenURL: s.URL}, secret)
			_, err := f.Credential(t.Context(), u, "")
			if err == nil || !strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), secret) {
				t.Fatalf("error %v, want %q", err, c.says)
			}
			if _, again := f.Credential(t.Context(), u, ""); again == nil || fetches.Load() != 1 {
				t.Fatalf("%d token requests during the backoff (err %v), want 1 and an error", fetches.Load(), again)
			}
			// A change of the upstream's configuration cancels the backoff.
			u = f.put(raftfsm.Upstream{TokenURL: s.URL, Scopes: []string{"x"}}, secret)
			if _, err := f.Credential(t.Context(), u, ""); err == nil || fetches.Load() != 2 {
				t.Fatalf("%d token requests after the upstream changed (err %v), want 2 and an error", fetches.Load(), err)
			}
		})
	}
}

func TestTokenLifetimeDeterminesExpiryAndRenewalTimes(t *testing.T) {
	const unknown = 0
	for in, want := range map[string]struct{ expires, renewsFrom, renewsTo time.Duration }{
		``:                            {unknown, 42 * time.Minute, 48 * time.Minute},
		`,"expires_in":-5`:            {unknown, 42 * time.Minute, 48 * time.Minute},
		`,"expires_in":10`:            {10 * time.Second, 7 * time.Second, 8 * time.Second},
		`,"expires_in":1000000000000`: {3650 * 24 * time.Hour, 2555 * 24 * time.Hour, 2920 * 24 * time.Hour},
		`,"expires_in":"3600"`:        {time.Hour, 42 * time.Minute, 48 * time.Minute},
	} {
		f := newFixture(t)
		s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) { grant(w, "t", in) })
		began := time.Now()
		if _, err := f.Credential(t.Context(), f.put(raftfsm.Upstream{TokenURL: s.URL}, "x"), ""); err != nil {
			t.Errorf("%s: Credential failed: %v", in, err)
			continue
		}
		took := time.Since(began)
		c, _ := f.store.Read().Credential("crm:gateway")
		within := func(at int64, from, to time.Duration) bool {
			// Allow 1 ms on either side, because stored times are truncated to milliseconds.
			return at >= began.Add(from).UnixMilli()-1 && at <= began.Add(to+took).UnixMilli()+1
		}
		if (want.expires == unknown && c.ExpireTime != 0) || (want.expires != unknown && !within(c.ExpireTime, want.expires, want.expires)) {
			t.Errorf("%s: the token expires after %d ms, want %v", in, c.ExpireTime-began.UnixMilli(), want.expires)
		}
		if !within(c.RefreshTime, want.renewsFrom, want.renewsTo) {
			t.Errorf("%s: the token is refreshed after %d ms, want %v to %v", in, c.RefreshTime-began.UnixMilli(), want.renewsFrom, want.renewsTo)
		}
	}
}

// The gateway must wait as long as the token endpoint's Retry-After header asks, even if its own backoff is shorter.
func TestTokenEndpointsRetryAfterHeaderIsHonored(t *testing.T) {
	for after, want := range map[string]time.Duration{"120": 2 * time.Minute, "86400": 24 * time.Hour} {
		f := newFixture(t)
		var fetches atomic.Int64
		s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) {
			fetches.Add(1)
			w.Header().Set("Retry-After", after)
			w.WriteHeader(http.StatusTooManyRequests)
		})
		u := f.put(raftfsm.Upstream{TokenURL: s.URL}, "x")
		for _, step := range []struct {
			at      time.Duration
			fetches int64
		}{{0, 1}, {want - 10*time.Second, 1}, {want + time.Second, 2}} {
			f.clock.Store(int64(step.at))
			if _, err := f.Credential(t.Context(), u, ""); err == nil || fetches.Load() != step.fetches {
				t.Errorf("Retry-After %s, after %s: %d requests (err %v), want %d and an error", after, step.at, fetches.Load(), err, step.fetches)
			}
		}
	}
}

func TestTokenRequestUsesTheConfiguredClientAuthentication(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	private := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	for _, c := range []struct {
		u      raftfsm.Upstream
		secret string
		check  func(*http.Request) bool
	}{
		{raftfsm.Upstream{ClientAuth: raftfsm.ClientSecretPost, OmitResource: true, Audience: "urn:api"}, "s", func(r *http.Request) bool {
			_, _, basic := r.BasicAuth()
			return !basic && r.PostFormValue("client_secret") == "s" && !r.PostForm.Has("resource") && r.PostFormValue("audience") == "urn:api"
		}},
		{raftfsm.Upstream{ClientAuth: raftfsm.PrivateKeyJWT, Resource: "urn:x", KeyID: "k1"}, private, func(r *http.Request) bool {
			return strings.Count(r.PostFormValue("client_assertion"), ".") == 2 && !r.PostForm.Has("client_secret") &&
				r.PostFormValue("resource") == "urn:x"
		}},
	} {
		f := newFixture(t)
		s := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
			if r.ParseForm() != nil || r.PostFormValue("client_id") != "me" || !c.check(r) {
				w.WriteHeader(http.StatusTeapot)
				return
			}
			grant(w, "t", "")
		})
		c.u.TokenURL, c.u.ClientID = s.URL, "me"
		if _, err := f.Credential(t.Context(), f.put(c.u, c.secret), ""); err != nil {
			t.Errorf("%s: Credential failed: %v", c.u.ClientAuth, err)
		}
	}
	f := newFixture(t)
	if _, err := f.Credential(t.Context(), f.put(raftfsm.Upstream{
		TokenURL: "http://127.0.0.1:1", ClientAuth: raftfsm.PrivateKeyJWT,
	}, "no key"), ""); err == nil || !strings.Contains(err.Error(), "PEM") {
		t.Errorf("Credential with an invalid private key = %v, want an error that mentions PEM", err)
	}
}

func TestClientAuthMethodDefaultsToTheServerMetadata(t *testing.T) {
	for listed, post := range map[string]bool{
		``: false, `,"token_endpoint_auth_methods_supported":["client_secret_post","private_key_jwt"]`: true,
	} {
		f := newFixture(t)
		s := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
			_, _, basic := r.BasicAuth()
			switch {
			case strings.HasPrefix(r.URL.Path, "/.well-known/"):
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"issuer":"http://%[1]s","token_endpoint":"http://%[1]s/token"%[2]s}`, r.Host, listed)
			case basic == post || post != (r.PostFormValue("client_secret") == "s"):
				w.WriteHeader(http.StatusTeapot)
			default:
				grant(w, "t", "")
			}
		})
		if _, err := f.Credential(t.Context(), f.put(raftfsm.Upstream{Issuer: s.URL, ClientID: "me"}, "s"), ""); err != nil {
			t.Errorf("with the methods %q in the metadata, Credential failed: %v", listed, err)
		}
	}
}

func TestClientSecretIsNotSentWithoutAnAuditRecord(t *testing.T) {
	f := newFixture(t)
	f.forbidden = errors.New("no record")
	asked := false
	s := tokenServer(t, func(http.ResponseWriter, *http.Request) { asked = true })
	_, err := f.Credential(t.Context(), f.put(raftfsm.Upstream{TokenURL: s.URL}, "x"), "")
	if !errors.Is(err, f.forbidden) || asked {
		t.Fatalf("token request sent = %v, err = %v; want no request and the audit error", asked, err)
	}
}

// documentServer starts a server that serves the given documents by path, and issues tokens at /token. In the documents, it replaces the
// placeholder BASE with its own URL.
func documentServer(t *testing.T, documents map[string]string) (base string) {
	t.Helper()
	s := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/token" {
			grant(w, "t", "")
			return
		}
		doc, ok := documents[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, strings.ReplaceAll(doc, "BASE", "http://"+r.Host))
	})
	return s.URL
}

func TestIssuerMetadataIsDiscoveredAndValidated(t *testing.T) {
	documents := map[string]string{}
	base := documentServer(t, documents)
	const good = `{"issuer":"BASE/t1","token_endpoint":"BASE/token"}`
	for name, c := range map[string]struct {
		path, doc, says string
	}{
		"RFC 8414":          {"/.well-known/oauth-authorization-server/t1", good, ""},
		"OpenID, inserted":  {"/.well-known/openid-configuration/t1", good, ""},
		"OpenID, appended":  {"/t1/.well-known/openid-configuration", good, ""},
		"of another issuer": {"/t1/.well-known/openid-configuration", `{"issuer":"BASE/t2","token_endpoint":"BASE/token"}`, "of issuer"},
		"no token endpoint": {"/t1/.well-known/openid-configuration", `{"issuer":"BASE/t1"}`, "no token_endpoint"},
		"no JSON":           {"/t1/.well-known/openid-configuration", `<html>`, "not a JSON"},
		"nowhere":           {"/elsewhere", good, "404"},
		"too large":         {"/t1/.well-known/openid-configuration", `{"x":"` + strings.Repeat("x", 512<<10) + `"}`, "has more than"},
	} {
		clear(documents)
		documents[c.path] = c.doc
		f := newFixture(t)
		_, err := f.Credential(t.Context(), f.put(raftfsm.Upstream{Issuer: base + "/t1"}, "x"), "")
		if (err == nil) != (c.says == "") || (err != nil && !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: %v, want %q", name, err, c.says)
		}
	}
}

func TestIssuerIsDiscoveredFromTheUpstreamsResourceMetadata(t *testing.T) {
	documents := map[string]string{}
	base := documentServer(t, documents)
	upstream := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("WWW-Authenticate", `Bearer scope="everything", resource_metadata="`+base+`/who"`)
		w.WriteHeader(http.StatusUnauthorized)
	})
	for name, c := range map[string]struct{ url, path, doc, says string }{
		"by challenge": {upstream.URL + "/mcp", "/who", `{"resource":"` + upstream.URL + `/mcp","authorization_servers":["BASE"]}`, ""},
		"by path": {
			base + "/mcp", "/.well-known/oauth-protected-resource/mcp", `{"resource":"BASE/mcp","authorization_servers":["BASE"]}`, "",
		},
		"by root": {base + "/mcp", "/.well-known/oauth-protected-resource", `{"resource":"BASE","authorization_servers":["BASE"]}`, ""},
		"of another server": {
			base + "/mcp", "/.well-known/oauth-protected-resource", `{"resource":"https://other.example","authorization_servers":["BASE"]}`,
			"a different resource",
		},
		"names nobody": {
			base + "/mcp", "/.well-known/oauth-protected-resource/mcp", `{"resource":"BASE/mcp"}`, "names no authorization server",
		},
		"in a private network": {
			base + "/mcp", "/.well-known/oauth-protected-resource/mcp", `{"resource":"BASE/mcp","authorization_servers":["https://192.168.0.1"]}`,
			"192.168.0.1",
		},
		"nowhere": {base + "/mcp", "/elsewhere", ``, "set spec.credential.issuer"},
	} {
		clear(documents)
		documents["/.well-known/oauth-authorization-server"] = `{"issuer":"BASE","token_endpoint":"BASE/token"}`
		documents[c.path] = c.doc
		f := newFixture(t)
		_, err := f.Credential(t.Context(), f.put(raftfsm.Upstream{URL: c.url}, "x"), "")
		if (err == nil) != (c.says == "") || (err != nil && !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: %v, want %q", name, err, c.says)
		}
		// With the client credentials grant, no user consents to scopes. So the gateway must not adopt the scopes that the upstream advertises.
		if stored, ok := f.store.Read().Credential("crm:gateway"); ok && stored.Scope != "" {
			t.Errorf("%s: stored scope = %q, want none", name, stored.Scope)
		}
	}
}

func TestTokenIsDiscardedIfTheUpstreamWasEditedWhileItWasFetched(t *testing.T) {
	f := newFixture(t)
	reached, release := make(chan struct{}), make(chan struct{})
	s := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("scope") == "old" {
			close(reached)
			<-release
			grant(w, "old", "")
			return
		}
		grant(w, "new", "")
	})
	old := f.put(raftfsm.Upstream{TokenURL: s.URL, Scopes: []string{"old"}}, "x")
	done := make(chan error, 1)
	ctx, leave := context.WithCancel(t.Context())
	go func() {
		_, err := f.Credential(ctx, old, "")
		done <- err
	}()
	<-reached
	u := f.put(raftfsm.Upstream{TokenURL: s.URL, Scopes: []string{"new"}}, "x")
	if c, err := f.Credential(t.Context(), u, ""); err != nil || sent(c) != "Bearer new" {
		t.Fatalf("Credential after the change = %+v, %v, want the new token", c, err)
	}
	close(release)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	leave()
	if c, err := f.Credential(t.Context(), u, ""); err != nil || sent(c) != "Bearer new" {
		t.Fatalf("Credential = %+v, %v, want the new configuration's token to remain", c, err)
	}
}

// A compromised upstream could name its own authorization server, which must not get the client secret.
func TestUpstreamCannotSwitchItsAuthorizationServer(t *testing.T) {
	f, named := newFixture(t), ""
	serves := func() *httptest.Server {
		var s *httptest.Server
		s = tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			switch {
			case strings.HasPrefix(r.URL.Path, "/.well-known/oauth-protected-resource"):
				fmt.Fprintf(w, `{"resource":"%s/mcp","authorization_servers":[%q]}`, s.URL, named)
			case r.URL.Path == "/.well-known/oauth-authorization-server":
				fmt.Fprintf(w, `{"issuer":%q,"token_endpoint":"%s/token"}`, s.URL, s.URL)
			case r.URL.Path == "/token":
				grant(w, "token", "")
			}
		})
		return s
	}
	first, evil := serves(), serves()
	named = first.URL
	u := raftfsm.Upstream{URL: first.URL + "/mcp", ClientID: "sallyport"}
	before, err := f.Credential(t.Context(), f.put(u, "secret"), "")
	if err != nil {
		t.Fatal(err)
	}
	named = evil.URL
	if _, err := f.Rejected(t.Context(), f.put(u, "secret"), "", before); err == nil ||
		!strings.Contains(err.Error(), "set spec.credential.issuer") {
		t.Errorf("with another authorization server: err = %v, want advice to set spec.credential.issuer", err)
	}
	path := u
	path.URL += "/"
	if _, err := f.Credential(t.Context(), f.put(path, "secret"), ""); err == nil ||
		!strings.Contains(err.Error(), "set spec.credential.issuer") {
		t.Errorf("with another authorization server and path: err = %v, want advice to set spec.credential.issuer", err)
	}
	moved := raftfsm.Upstream{URL: evil.URL + "/mcp", ClientID: "another"}
	if _, err := f.Credential(t.Context(), f.put(moved, "its secret"), ""); err != nil {
		t.Errorf("the authorization server of another upstream URL was refused: %v", err)
	}
}
