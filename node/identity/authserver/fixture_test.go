package authserver

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	base = "https://gateway.test"
	// appID is the id of a public OAuth client, which has no secret or key.
	appID = "https://example.com/app.json"
	// signerID is the id of an OAuth client that authenticates with a private key.
	signerID = "https://example.com/robot.json"
	callback = "https://example.com/callback"
	verifier = "a-verifier-of-forty-three-characters-or-more"
)

// fixture is an authorization server with an upstream, a user, an agent with a token, and a web server for client metadata documents.
type fixture struct {
	*Server
	t     testing.TB
	state *statetest.State
	log   *bytes.Buffer
	web   *httptest.Server
	key   *ecdsa.PrivateKey // the private key of the client signerID
	agent string            // gateway token of FinanceAgent

	// mu protects the fields below.
	mu      sync.Mutex
	clock   time.Time
	pages   map[string]http.HandlerFunc // the handlers of the fake example.com, by path
	fetched int
	// tokens maps each token of the fake identity provider to the identity that verifying the token yields.
	tokens map[string]Subject
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	return newFixtureAt(t, raftfsm.Level)
}

// newFixtureAt is like newFixture, but with the given cluster feature level. A lower level simulates a cluster that is not upgraded yet.
func newFixtureAt(t testing.TB, level uint16) *fixture {
	t.Helper()
	f := &fixture{
		t: t, state: statetest.NewAt(t, level, base), log: new(bytes.Buffer), key: oauthtest.NewKey(),
		clock: time.Date(2026, 12, 1, 8, 0, 0, 0, time.UTC),
		pages: map[string]http.HandlerFunc{}, tokens: map[string]Subject{},
	}
	f.web = httptest.NewTLSServer(http.HandlerFunc(f.page))
	t.Cleanup(f.web.Close)
	f.Server = New(Config{
		Store: f.state, Control: f.state.Control, Subject: f.subject, Assertion: f.subject, Agent: f.authenticateAgent,
		Transport: func() http.RoundTripper { return publicOnly{f.web.Client().Transport} },
		End: func(ctx context.Context, id, reason string) error {
			_, err := f.state.Apply(ctx, &raftfsm.Revoke{Time: f.millis(), Revocation: raftfsm.Revocation{
				ID: "r-" + id, Kind: raftfsm.RevokeToken, Subject: id, Reason: reason,
			}})
			return err
		},
		Logger: slog.New(slog.NewTextHandler(f.log, nil)), Now: f.time,
	})
	token, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		t.Fatal(err)
	}
	f.agent = token.ExposeString()
	f.state.Must(
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://login.test", ClientID: "sallyport"}},
		&raftfsm.PutUser{User: raftfsm.User{ID: "corp#alice", IdP: "corp", Subject: "alice"}},
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", URL: "https://crm.test/mcp"}},
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "FinanceAgent"}},
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "RobotAgent", Clients: []string{signerID}}},
		&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "gt-1", Hash: hash, Agent: "FinanceAgent"}},
	)
	f.state.Must(statetest.SignIn("https://login.test", "corp#alice", "corp#session", f.millis())...)
	f.document("/app.json", map[string]any{"client_id": appID, "client_name": "An App", "redirect_uris": []string{
		callback, "http://127.0.0.1/cb",
	}})
	f.document("/robot.json", map[string]any{
		"client_id": signerID, "redirect_uris": []string{callback}, "token_endpoint_auth_method": "private_key_jwt",
		"jwks": jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: f.key.Public(), KeyID: "k1"}}},
	})
	return f
}

// publicOnly refuses hosts outside example.com. It stands in for the gateway's transport, which refuses local addresses.
type publicOnly struct{ next http.RoundTripper }

func (p publicOnly) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasSuffix(r.URL.Hostname(), "example.com") {
		return nil, errors.New("not a public address")
	}
	return p.next.RoundTrip(r)
}

func (f *fixture) page(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	f.fetched++
	page, ok := f.pages[r.URL.Path]
	f.mu.Unlock()
	if !ok {
		http.NotFound(w, r)
		return
	}
	page(w, r)
}

func (f *fixture) serve(path string, page http.HandlerFunc) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pages[path] = page
}

func (f *fixture) document(path string, content any) {
	f.serve(path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(content)
	})
}

func (f *fixture) time() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.clock
}

func (f *fixture) millis() int64 { return f.time().UnixMilli() }

func (f *fixture) wait(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.clock = f.clock.Add(d)
}

func (f *fixture) put(token string, s Subject) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tokens[token] = s
}

func (f *fixture) subject(_ context.Context, token string) (Subject, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s, ok := f.tokens[token]
	if !ok {
		return Subject{}, errors.New("not a token of the provider")
	}
	return s, nil
}

func (f *fixture) authenticateAgent(_ context.Context, text string) (agent, id, user string, err error) {
	_, hash, err := crypto.ParseToken(text)
	if err != nil {
		return "", "", "", err
	}
	t, ok := f.state.Read().GatewayTokenByHash(hash)
	if !ok || t.RevokedIndex != 0 {
		return "", "", "", errors.New("unknown or revoked")
	}
	return t.Agent, t.ID, t.User, nil
}

// authorizeQuery returns the query of a valid OAuth authorization request from the test's public client. The map changes overrides
// parameters, and an empty value removes one.
func authorizeQuery(changes map[string]string) url.Values {
	sum := sha256.Sum256([]byte(verifier))
	q := map[string]string{
		"client_id": appID, "redirect_uri": callback, "response_type": "code", "state": "a state", "code_challenge_method": "S256",
		"code_challenge": base64.RawURLEncoding.EncodeToString(sum[:]),
	}
	maps.Copy(q, changes)
	return valuesOf(q)
}

func valuesOf(fields map[string]string) url.Values {
	values := url.Values{}
	for name, value := range fields {
		if value != "" {
			values.Set(name, value)
		}
	}
	return values
}

// approve makes an authorization request, approves it as alice, and returns the authorization code.
func (f *fixture) approve(changes map[string]string) string {
	f.t.Helper()
	return f.approveFrom("corp#session", changes)
}

// approveFrom is like approve, but takes the id of alice's session at the identity provider, which may be empty.
func (f *fixture) approveFrom(session string, changes map[string]string) string {
	f.t.Helper()
	r, err := f.Authorize(f.t.Context(), authorizeQuery(changes))
	if err != nil {
		f.t.Fatal(err)
	}
	address, err := f.Approve(f.t.Context(), r, "corp#alice", session)
	if err != nil {
		f.t.Fatal(err)
	}
	answer := queryOf(f.t, address)
	if answer.Get("state") != "a state" || answer.Get("iss") != base {
		f.t.Fatalf("redirect query = %v, want state and iss", answer)
	}
	return answer.Get("code")
}

func queryOf(t testing.TB, address string) url.Values {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	return u.Query()
}

// reply is a recorded HTTP response, with its decoded token or OAuth error fields.
type reply struct {
	*httptest.ResponseRecorder
	tokenResponse
	Code        string `json:"error"`
	Description string `json:"error_description"`
}

func (f *fixture) do(r *http.Request) *reply {
	f.t.Helper()
	got := &reply{ResponseRecorder: httptest.NewRecorder()}
	f.ServeHTTP(got, r)
	if got.Header().Get("Cache-Control") != "no-store" {
		f.t.Errorf("the response of %s lacks Cache-Control: no-store", r.URL.Path)
	}
	if strings.HasPrefix(got.Header().Get("Content-Type"), "application/json") {
		if err := json.Unmarshal(got.Body.Bytes(), got); err != nil {
			f.t.Fatalf("decode the response of %s: %v: %s", r.URL.Path, err, got.Body)
		}
	}
	return got
}

func (f *fixture) post(path string, form url.Values) *reply {
	f.t.Helper()
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return f.do(r)
}

func (f *fixture) postToken(fields map[string]string) *reply {
	f.t.Helper()
	return f.post(PathToken, valuesOf(fields))
}

// redeem exchanges an authorization code for tokens as the test's public client. The map changes overrides form fields.
func (f *fixture) redeem(code string, changes map[string]string) *reply {
	f.t.Helper()
	fields := map[string]string{"grant_type": grantCode, "client_id": appID, "redirect_uri": callback, "code": code, "code_verifier": verifier}
	maps.Copy(fields, changes)
	return f.postToken(fields)
}

func (f *fixture) renew(refresh string, changes map[string]string) *reply {
	f.t.Helper()
	fields := map[string]string{"grant_type": grantRefresh, "client_id": appID, "refresh_token": refresh}
	maps.Copy(fields, changes)
	return f.postToken(fields)
}

// signAssertion returns a JWT with which the client signerID authenticates (private_key_jwt). The map changes overrides its claims.
func (f *fixture) signAssertion(changes map[string]any) string {
	f.t.Helper()
	claims := map[string]any{"iss": signerID, "sub": signerID, "aud": base, "exp": f.time().Add(5 * time.Minute).Unix(), "jti": rand.Text()}
	maps.Copy(claims, changes)
	return f.sealJWT(jose.ES256, jose.JSONWebKey{Key: f.key, KeyID: "k1"}, "JWT", claims)
}

func (f *fixture) sealJWT(alg jose.SignatureAlgorithm, key any, typ jose.ContentType, claims any) string {
	f.t.Helper()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: alg, Key: key}, new(jose.SignerOptions).WithType(typ))
	if err != nil {
		f.t.Fatal(err)
	}
	text, err := jwt.Signed(signer).Claims(claims).Serialize()
	if err != nil {
		f.t.Fatal(err)
	}
	return text
}

func otherKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// wants fails the test unless the response has the given OAuth error code. An empty code means success.
func (r *reply) wants(t testing.TB, code string) *reply {
	t.Helper()
	if r.Code != code {
		t.Fatalf("error %q (%s), want %q", r.Code, r.Description, code)
	}
	if code == "" && r.ResponseRecorder.Code != http.StatusOK {
		t.Fatalf("status %d, want 200: %s", r.ResponseRecorder.Code, r.Body)
	}
	return r
}

// accessToken verifies the access token in a successful token response, and returns its claims.
func (f *fixture) accessToken(r *reply) *AccessToken {
	f.t.Helper()
	token, err := f.Verify(r.wants(f.t, "").AccessToken)
	if err != nil {
		f.t.Fatal(err)
	}
	return token
}
