package authserver

import (
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// withBasic sends a token request that authenticates the client with HTTP Basic.
func (f *fixture) withBasic(id, secret string, form url.Values) *reply {
	f.t.Helper()
	r := httptest.NewRequest(http.MethodPost, PathToken, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.SetBasicAuth(url.QueryEscape(id), url.QueryEscape(secret))
	return f.do(r)
}

func TestClientCredentialsGrantIssuesTokensToAgents(t *testing.T) {
	f := newFixture(t)
	form := url.Values{"grant_type": {grantCredentials}, "resource": {base + "/mcp/crm"}}
	got := f.withBasic("FinanceAgent", f.agent, form)
	token := f.accessToken(got)
	if token.Agent != "FinanceAgent" || token.User != "" || token.GatewayToken != "gt-1" || token.Client != "FinanceAgent" ||
		got.RefreshToken != "" || token.Audience != base+"/mcp/crm" {
		t.Errorf("token = %+v, want FinanceAgent without a user, from gt-1, for /mcp/crm, and no refresh token", token)
	}
	got = f.postToken(map[string]string{"grant_type": grantCredentials, "client_id": "FinanceAgent", "client_secret": f.agent})
	if token := f.accessToken(got); token.Audience != base || len(token.Scopes) != 3 {
		t.Errorf("token = %+v, want the base URL as the audience and all 3 scopes", token)
	}
	got = f.postToken(map[string]string{
		"grant_type": grantCredentials, "client_assertion_type": assertionType, "client_assertion": f.signAssertion(nil),
	})
	if token := f.accessToken(got); token.Agent != "RobotAgent" || token.Client != signerID || token.GatewayToken != "" {
		t.Errorf("token = %+v, want RobotAgent with the signing client and no gateway token", token)
	}
	// Revoking an agent does not take away its OAuth client's private key. The client must therefore be refused until an administrator
	// explicitly unblocks the agent.
	f.state.Must(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeAgent, Subject: "RobotAgent"}})
	again := map[string]string{
		"grant_type": grantCredentials, "client_assertion_type": assertionType, "client_assertion": f.signAssertion(nil),
	}
	f.postToken(again).wants(t, unauthorizedClient)
	f.state.Must(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "RobotAgent", Clients: []string{signerID}}})
	again["client_assertion"] = f.signAssertion(nil)
	f.postToken(again).wants(t, unauthorizedClient)
	f.state.Must(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "RobotAgent", Clients: []string{signerID}}, Admit: true})
	again["client_assertion"] = f.signAssertion(nil)
	f.postToken(again).wants(t, "")
}

func TestAccessTokenInheritsUserAndExpiryOfGatewayToken(t *testing.T) {
	f := newFixture(t)
	secret, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		t.Fatal(err)
	}
	f.state.Must(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{
		ID: "gt-2", Hash: hash, Agent: "FinanceAgent", User: "corp#alice", ExpireTime: f.time().Add(time.Minute).UnixMilli(),
	}})
	got := f.withBasic("FinanceAgent", secret.ExposeString(), url.Values{"grant_type": {grantCredentials}})
	if token := f.accessToken(got); token.User != "corp#alice" || got.ExpiresIn != 60 {
		t.Errorf("token = %+v, expires in %d s; want user corp#alice and 60 s", token, got.ExpiresIn)
	}
	f.put("bob", Subject{User: "corp#bob", Expires: f.time().Add(time.Hour)})
	f.withBasic("FinanceAgent", secret.ExposeString(), url.Values{
		"grant_type": {grantExchange}, "subject_token": {"bob"}, "subject_token_type": {tokenTypeAccess},
	}).wants(t, invalidRequest)
}

func TestInvalidClientRequestsAreRefused(t *testing.T) {
	f := newFixture(t)
	grant := func(fields map[string]string) url.Values {
		form := valuesOf(fields)
		form.Set("grant_type", grantCredentials)
		return form
	}
	for name, test := range map[string]struct {
		form url.Values
		code string
	}{
		"nobody":              {grant(nil), invalidClient},
		"public client":       {grant(map[string]string{"client_id": appID}), unauthorizedClient},
		"agent without token": {grant(map[string]string{"client_id": "FinanceAgent"}), invalidClient},
		"agent with a wrong token": {
			grant(map[string]string{"client_id": "FinanceAgent", "client_secret": f.agent[:len(f.agent)-1] + "!"}), invalidClient,
		},
		"token of another agent":    {grant(map[string]string{"client_id": "RobotAgent", "client_secret": f.agent}), invalidClient},
		"client with a key, silent": {grant(map[string]string{"client_id": signerID}), invalidClient},
		"secret and assertion": {
			grant(map[string]string{"client_id": signerID, "client_secret": "x", "client_assertion": "y"}), invalidRequest,
		},
		"assertion of no type": {grant(map[string]string{"client_assertion": f.signAssertion(nil)}), invalidRequest},
		"unknown grant":        {url.Values{"grant_type": {"password"}, "client_id": {appID}}, unsupportedGrant},
		"parameter twice":      {url.Values{"grant_type": {grantCredentials}, "client_id": {appID, appID}}, invalidRequest},
	} {
		if got := f.post(PathToken, test.form); got.Code != test.code || got.ResponseRecorder.Code != http.StatusBadRequest ||
			got.Description == "" {
			t.Errorf("%s: %d %q, want %q", name, got.ResponseRecorder.Code, got.Code, test.code)
		}
	}
	got := f.withBasic("FinanceAgent", "x", grant(nil)).wants(t, invalidClient)
	if got.ResponseRecorder.Code != http.StatusUnauthorized || !strings.HasPrefix(got.Header().Get("WWW-Authenticate"), "Basic ") {
		t.Errorf("response = %d with headers %q, want 401 with a Basic challenge", got.ResponseRecorder.Code, got.Header())
	}
	f.withBasic("FinanceAgent", f.agent, grant(map[string]string{"client_id": appID})).wants(t, invalidRequest)
	if strings.Contains(f.log.String(), f.agent) {
		t.Error("a gateway token is in the log")
	}
}

func TestInvalidClientAssertionsAreRefused(t *testing.T) {
	f := newFixture(t)
	public, err := x509.MarshalPKIXPublicKey(f.key.Public())
	if err != nil {
		t.Fatal(err)
	}
	claims := map[string]any{"iss": signerID, "sub": signerID, "aud": base, "exp": f.time().Add(time.Minute).Unix(), "jti": "1"}
	unsigned := "eyJhbGciOiJub25lIn0." + strings.Split(f.signAssertion(nil), ".")[1] + "."
	for name, assertion := range map[string]string{
		"wrong audience":    f.signAssertion(map[string]any{"aud": "https://other.test"}),
		"wrong issuer":      f.signAssertion(map[string]any{"iss": appID}),
		"another client":    f.signAssertion(map[string]any{"iss": appID, "sub": appID}),
		"expired":           f.signAssertion(map[string]any{"exp": f.time().Add(-2 * time.Minute).Unix()}),
		"good for too long": f.signAssertion(map[string]any{"exp": f.time().Add(time.Hour).Unix()}),
		"without end":       f.signAssertion(map[string]any{"exp": nil}),
		"without jti":       f.signAssertion(map[string]any{"jti": ""}),
		"alg none":          unsigned,
		"signed by another": f.sealJWT(jose.ES256, jose.JSONWebKey{Key: otherKey(t), KeyID: "k1"}, "JWT", claims),
		"public key as a secret": f.sealJWT(
			jose.HS256, jose.JSONWebKey{Key: pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}), KeyID: "k1"}, "JWT", claims,
		),
		"no JWT": "x",
	} {
		got := f.postToken(map[string]string{
			"grant_type": grantCredentials, "client_assertion_type": assertionType, "client_assertion": assertion,
		})
		if got.Code != invalidClient {
			t.Errorf("%s: error code = %q, want invalid_client", name, got.Code)
		}
	}
	once := map[string]string{
		"grant_type": grantCredentials, "client_assertion_type": assertionType,
		"client_assertion": f.signAssertion(map[string]any{"aud": base + PathToken}),
	}
	f.postToken(once).wants(t, "")
	f.postToken(once).wants(t, invalidClient)
}

func TestClientMayListSeveralAuthMethods(t *testing.T) {
	f := newFixture(t)
	f.document("/robot.json", map[string]any{
		"client_id": signerID, "token_endpoint_auth_methods_supported": []string{"private_key_jwt", "none"},
		"jwks": jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: f.key.Public(), KeyID: "k1"}}},
	})
	f.postToken(map[string]string{
		"grant_type": grantCredentials, "client_assertion_type": assertionType, "client_assertion": f.signAssertion(nil),
	}).wants(t, "")
	// A request that has the client's id but no signed assertion is unauthenticated, and must not get a token.
	f.postToken(map[string]string{"grant_type": grantCredentials, "client_id": signerID}).wants(t, unauthorizedClient)
}

func TestUnusableKeysOfAClientAreSkipped(t *testing.T) {
	padded := map[string]string{"kty": "OKP", "crv": "X25519", "x": "3p7bfXt9wbTTW2HC7OQ1Nz-DQ8hbeGdNrfx-FG-IK08="}
	for _, field := range []string{"jwks", "jwks_uri"} {
		t.Run(field, func(t *testing.T) {
			f := newFixture(t)
			set := map[string]any{"keys": []any{padded, jose.JSONWebKey{Key: f.key.Public(), KeyID: "k1"}}}
			values := map[string]any{"jwks": set, "jwks_uri": "https://example.com/keys"}
			f.document("/keys", set)
			f.document("/robot.json", map[string]any{"client_id": signerID, field: values[field]})
			f.postToken(map[string]string{
				"grant_type": grantCredentials, "client_assertion_type": assertionType, "client_assertion": f.signAssertion(nil),
			}).wants(t, "")
		})
	}
}

func TestClientKeysAreFetchedFromJWKSURI(t *testing.T) {
	f := newFixture(t)
	document := map[string]any{"client_id": signerID, "jwks_uri": "https://example.com/keys"}
	f.document("/robot.json", document)
	f.document("/keys", jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: otherKey(t).Public(), KeyID: "k0"}, {
		Key: f.key.Public(), KeyID: "k1",
	}}})
	form := map[string]string{"grant_type": grantCredentials, "client_assertion_type": assertionType, "client_assertion": f.signAssertion(nil)}
	f.postToken(form).wants(t, "")
	for address, code := range map[string]string{
		"http://example.com/keys": invalidClient, "https://example.com/none": unavailable, "https://127.0.0.1/keys": unavailable,
	} {
		document["jwks_uri"] = address
		f.wait(documentTTL)
		form["client_assertion"] = f.signAssertion(nil)
		f.postToken(form).wants(t, code)
	}
}

// Revoking an agent invalidates its tokens, but its clients still have their keys and must not get new tokens with them.
func TestClientsOfARevokedAgentStayBlocked(t *testing.T) {
	f := newFixture(t)
	code := f.approve(map[string]string{"client_id": signerID})
	f.state.Must(&raftfsm.Revoke{Time: f.millis(), Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeAgent, Subject: "RobotAgent"}})
	f.put("assertion", Subject{
		User: "corp#alice", Expires: f.time().Add(5 * time.Minute), Client: signerID, ID: "j1", Type: "oauth-id-jag+jwt",
	})
	for _, form := range []map[string]string{
		{"grant_type": grantCredentials}, {"grant_type": grantAssertion, "assertion": "assertion"}, {"grant_type": grantCode, "code": code},
	} {
		form["client_assertion_type"], form["client_assertion"] = assertionType, f.signAssertion(nil)
		f.postToken(form).wants(t, unauthorizedClient)
	}
	if _, err := f.Authorize(t.Context(), authorizeQuery(map[string]string{"client_id": signerID})); err == nil ||
		!strings.Contains(err.Error(), "admit agent") {
		t.Errorf("Authorize for a revoked agent's client = %v, want advice to admit the agent", err)
	}
}

// Anyone can publish an OAuth client metadata document and authenticate with its key. Such requests must not write to the Raft
// log, or strangers could fill it.
func TestAnonymousRequestsWriteNoState(t *testing.T) {
	f := newFixture(t)
	// Detach the test's OAuth client from RobotAgent, so that the client belongs to no agent.
	f.state.Must(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "RobotAgent"}})
	before := f.state.Applied()
	f.postToken(map[string]string{
		"grant_type": grantCredentials, "client_assertion_type": assertionType, "client_assertion": f.signAssertion(nil),
	}).wants(t, unauthorizedClient)
	if wrote := f.state.Applied() - before; wrote != 0 {
		t.Errorf("a request that was refused made %d writes, want 0", wrote)
	}
}
