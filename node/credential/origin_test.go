package credential

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/credential/credentialparts"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newClientCert returns a self-signed certificate that is valid for 100 days, and its key.
func newClientCert(t *testing.T, name string) (cert []byte, key string) {
	t.Helper()
	private := oauthtest.NewKey()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(), NotAfter: time.Now().Add(2400 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, _ := x509.MarshalPKCS8PrivateKey(private) // cannot fail for a P-256 key
	return pemfile.EncodeChain([][]byte{der}), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

// putGuarded stores an upstream that is behind an access proxy. The upstream gets a TLS client certificate with the given subject, and a
// secret header like that of Cloudflare Access.
func (f *fixture) putGuarded(u raftfsm.Upstream, subject string) *raftfsm.Upstream {
	f.t.Helper()
	var key string
	u.ClientCert, key = newClientCert(f.t, subject)
	u.FixedHeaders = []string{"CF-Access-Client-Secret"}
	view := f.store.Read()
	headers, err := credentialparts.Seal(f.held, view, &u, raftfsm.SubjectHeaders, credentialparts.Values{
		Headers: map[string]string{"Cf-Access-Client-Secret": "gate"},
	})
	sealedKey, keyErr := credentialparts.Seal(f.held, view, &u, raftfsm.SubjectTLS, credentialparts.Values{Main: key})
	if err := errors.Join(err, keyErr); err != nil {
		f.t.Fatal(err)
	}
	f.apply(&raftfsm.PutUpstream{Upstream: u, Headers: headers, TLS: sealedKey})
	stored, _ := f.store.Read().Upstream(u.Name)
	return stored
}

// gate is a TLS server that plays both an upstream and its authorization server. It records the client certificate and the Cloudflare
// Access header of each request.
type gate struct {
	*httptest.Server
	issuer    string
	userAgent string // if set, requests with another User-Agent are refused

	mu   sync.Mutex
	seen []string
}

func newGate(t *testing.T) *gate {
	g := new(gate)
	g.Server = httptest.NewUnstartedServer(g)
	g.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	g.StartTLS()
	t.Cleanup(g.Close)
	g.issuer = g.URL
	return g
}

func (g *gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if g.userAgent != "" && r.UserAgent() != g.userAgent {
		w.WriteHeader(http.StatusForbidden)
		return
	}
	subject := ""
	if chain := r.TLS.PeerCertificates; len(chain) > 0 {
		subject = chain[0].Subject.CommonName
	}
	g.mu.Lock()
	g.seen = append(g.seen, subject+"/"+r.Header.Get("CF-Access-Client-Secret"))
	g.mu.Unlock()
	switch r.URL.Path {
	case "/.well-known/oauth-protected-resource/mcp":
		oauthtest.WriteJSON(w, http.StatusOK, map[string]any{"resource": g.URL + "/mcp", "authorization_servers": []string{g.issuer}})
	case oauthtest.OAuth:
		oauthtest.WriteJSON(w, http.StatusOK, map[string]string{"issuer": g.URL, "token_endpoint": g.URL + "/token"})
	case "/token":
		grant(w, "issued", "")
	default:
		w.WriteHeader(http.StatusUnauthorized)
	}
}

func (g *gate) upstream(name string, grant raftfsm.Grant) raftfsm.Upstream {
	return raftfsm.Upstream{Name: name, URL: g.URL + "/mcp", Grant: grant, CACert: pemfile.EncodeChain([][]byte{g.Certificate().Raw})}
}

func (g *gate) wantSeen(t *testing.T, want ...string) {
	t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	if !slices.Equal(g.seen, want) {
		t.Errorf("the requests had the certificates and service tokens %q, want %q", g.seen, want)
	}
}

func TestClientCertificateAndSecretHeadersAccompanyMetadataAndTokenRequests(t *testing.T) {
	f, g := newFixture(t), newGate(t)
	var audited []string
	f.mayUse = func(_ context.Context, _, credential string) error { audited = append(audited, credential); return nil }
	record := g.upstream("crm", raftfsm.GrantClientCredentials)
	record.TokenHeader = "Cf-Access-Token"
	c, err := f.Credential(t.Context(), f.putGuarded(record, "gateway"), "")
	if got, want := fmt.Sprint(c.Authorization().Header), "[{Cf-Access-Client-Secret gate} {Cf-Access-Token issued}]"; got != want {
		t.Errorf("a call has the headers %s (err %v), want %s", got, err, want)
	}
	if !slices.ContainsFunc(c.Secrets(), crypto.SecretString("gate").Equal) {
		t.Error("the fixed header is not among the secrets to conceal")
	}
	// The client certificate "gateway" and the secret header "gate" must accompany all four requests: one for the upstream's 401 challenge,
	// two for OAuth metadata, and one for the token.
	g.wantSeen(t, slices.Repeat([]string{"gateway/gate"}, 4)...)
	slices.Sort(audited)
	want := slices.Concat([]string{"crm:gateway"}, slices.Repeat([]string{"crm:headers"}, 4), slices.Repeat([]string{"crm:tls"}, 4))
	if !slices.Equal(audited, want) {
		t.Errorf("audited %q, want %q", audited, want)
	}
}

func TestNonSecretHeadersAreSentOnlyToTheUpstreamsOriginAndAreNotMasked(t *testing.T) {
	for _, hasOtherIssuer := range []bool{false, true} {
		f := newFixture(t)
		g := newGate(t)
		other := newGate(t)
		wantAtOrigin, wantElsewhere := slices.Repeat([]string{"/plain"}, 4), []string(nil)
		if hasOtherIssuer {
			g.issuer = other.URL
			wantAtOrigin = wantAtOrigin[:2]
			wantElsewhere = []string{"/", "/"}
		}
		record := g.upstream("crm", raftfsm.GrantClientCredentials)
		record.PlainHeaders = map[string]string{"Cf-Access-Client-Secret": "plain"}
		f.apply(&raftfsm.PutUpstream{Upstream: record})
		u, _ := f.store.Read().Upstream("crm")
		c, err := f.Credential(t.Context(), u, "")
		if got, want := fmt.Sprint(c.Authorization().Header), "[{Authorization Bearer issued} {Cf-Access-Client-Secret plain}]"; got != want {
			t.Errorf("a call has the headers %s (err %v), want %s", got, err, want)
		}
		if len(c.Secrets()) != 1 {
			t.Errorf("%d values are masked, want only the token", len(c.Secrets()))
		}
		g.wantSeen(t, wantAtOrigin...)
		other.wantSeen(t, wantElsewhere...)
	}
}

func TestConfiguredUserAgentAccompaniesOAuthMetadataAndTokenRequests(t *testing.T) {
	f, g := newFixture(t), newGate(t)
	g.userAgent = "corp/1"
	record := g.upstream("crm", raftfsm.GrantClientCredentials)
	record.PlainHeaders = map[string]string{"User-Agent": g.userAgent}
	f.apply(&raftfsm.PutUpstream{Upstream: record})
	u, _ := f.store.Read().Upstream("crm")
	if _, err := f.Credential(t.Context(), u, ""); err != nil {
		t.Errorf("no token from behind a firewall that selects by User-Agent: %v", err)
	}
}

func TestClientCertificateAndSecretHeadersAreNotSentToAnotherOrigin(t *testing.T) {
	f := newFixture(t)
	g := newGate(t)
	other := newGate(t)
	g.issuer = other.URL
	if _, err := f.Credential(t.Context(), f.putGuarded(g.upstream("crm", raftfsm.GrantClientCredentials), "gateway"), ""); err != nil {
		t.Fatal(err)
	}
	other.wantSeen(t, "/", "/")

	outdated := f.putGuarded(g.upstream("hr", raftfsm.GrantNone), "for the old URL")
	f.putGuarded(other.upstream("hr", raftfsm.GrantNone), "for the new URL")
	if _, err := (originSecrets{f.Manager}).certificate(outdated); !errors.Is(err, ErrNoCredential) {
		t.Errorf("the certificate for an outdated URL: got %v, want ErrNoCredential", err)
	}
}

func TestUpstreamsWithDifferentClientCertificatesDoNotShareConnections(t *testing.T) {
	f, g := newFixture(t), newGate(t)
	one, plain := f.putGuarded(g.upstream("one", raftfsm.GrantNone), "one"), g.upstream("plain", raftfsm.GrantNone)
	probe := func(u *raftfsm.Upstream) {
		t.Helper()
		if _, _, err := f.pool.probe(t.Context(), u, nil); err != nil {
			t.Fatal(err)
		}
	}
	for _, u := range []*raftfsm.Upstream{one, f.putGuarded(g.upstream("two", raftfsm.GrantNone), "two"), &plain, one} {
		probe(u)
	}
	probe(f.putGuarded(g.upstream("one", raftfsm.GrantNone), "renewed"))
	g.wantSeen(t, "one/", "two/", "/", "one/", "renewed/")
}

func TestClientCertificateAndSecretHeadersAreWithheldIfRevokedOrNotAudited(t *testing.T) {
	for _, revoked := range []string{"crm:headers", "crm:tls", ""} {
		f, g := newFixture(t), newGate(t)
		u := f.putGuarded(g.upstream("crm", raftfsm.GrantNone), "gateway")
		if revoked == "" {
			f.forbidden = errors.New("the audit log is full")
		} else {
			f.apply(&raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: "rv", Kind: raftfsm.RevokeCredential, Subject: revoked}})
			if _, err := f.Credential(t.Context(), u, ""); !errors.Is(err, ErrNoCredential) || !strings.Contains(err.Error(), revoked) {
				t.Errorf("Credential = %v, want ErrNoCredential that names %s", err, revoked)
			}
		}
		if _, err := f.findServer(t.Context(), must(f.authServerClients.of(f.store.Read(), u)), u); err == nil {
			t.Errorf("revoked %q: discovery succeeded, want an error", revoked)
		}
		g.wantSeen(t)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestHealthWarnsBeforeAClientCertificateExpiresAndFailsAfterwards(t *testing.T) {
	f := newFixture(t)
	u := f.putGuarded(raftfsm.Upstream{Name: "crm", URL: "https://crm.example/mcp", Grant: raftfsm.GrantNone}, "gateway")
	for days, want := range map[int]health.State{70: health.OK, 80: health.Warning, 101: health.Failing} {
		if got := originConditions(f.store.Read(), u, time.Now().AddDate(0, 0, days))[1]; got.Subject != "crm:tls" || got.State != want {
			t.Errorf("after %d of 100 days: got %+v, want crm:tls to be %s", days, got, want)
		}
	}
}
