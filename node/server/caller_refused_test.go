package server

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

func TestInvalidTokensNeverReachTheUpstream(t *testing.T) {
	t.Parallel()
	c := newCallers(t, launch(t))
	for _, part := range []struct {
		name string
		test func(*callers)
	}{
		{"claims", testInvalidClaimsAreRefused},
		{"signatures", testInvalidSignaturesAreRefused},
		{"tokens for other purposes", testOtherTokenTypesAreRefused},
		{"unknown keys", testUnknownKeysCauseFewFetches},
		{"keys that cannot be had", testUnreachableProviderKeys},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(c.forSubtest(t)) })
	}
	c.assertAllowed("notes", c.company.access("alice", nil))
}

func testInvalidClaimsAreRefused(c *callers) {
	now := time.Now()
	for why, changes := range map[string][]map[string]any{
		"it has expired":              {{"exp": now.Add(-2 * time.Minute).Unix()}},
		"it is not valid yet":         {{"nbf": now.Add(5 * time.Minute).Unix()}},
		"it was issued in the future": {{"iat": now.Add(5 * time.Minute).Unix()}},
		"it has no exp claim":         {{"exp": nil}},
		"it has no iat claim":         {{"iat": nil}},
		"does not identify a user":    {{"sub": nil}, {"sub": ""}, {"sub": 7}},
		"it has no aud claim":         {{"aud": nil}, {"aud": []string{}}},
		"it is for another resource":  {{"aud": "https://other.example"}, {"aud": oauthtest.ClientID}},
		"is not a time":               {{"exp": "tomorrow"}, {"nbf": now.UnixMilli()}},
		"its issuer is not an identity provid": {
			{"iss": "https://login.example"}, {"iss": c.company.Issuer() + "/"}, {"iss": nil}, {"iss": []string{c.company.Issuer()}},
		},
	} {
		for _, change := range changes {
			c.assertTokenRefused("notes", c.company.access("alice", change), why)
		}
	}
	// A token that expired one second ago is refused: the expiry has no allowance for clock skew.
	c.assertTokenRefused("notes", c.company.access("alice", map[string]any{"exp": now.Add(-time.Second).Unix()}), "the token has expired")
	twice := `{"iss":"` + c.company.Issuer() + `","sub":"mallory","sub":"alice","aud":"` + publicAddress + `","iat":1,"exp":99999999999}`
	c.assertTokenRefused("notes", c.company.Key.Sign(nil, twice), "the token is not valid")
	c.assertTokenRefused("notes", c.company.access("alice", map[string]any{"padding": strings.Repeat("x", 16<<10)}), "the token is not valid")
}

// encoded returns a JWT header or payload as base64url-encoded JSON.
func encoded(t *testing.T, part any) string {
	t.Helper()
	text, err := json.Marshal(part)
	if err != nil {
		t.Fatal(err)
	}
	return base64.RawURLEncoding.EncodeToString(text)
}

func testInvalidSignaturesAreRefused(c *callers) {
	good := c.company.access("alice", nil)
	parts := strings.Split(good, ".")
	for _, alg := range []string{"none", "None", "NONE", ""} {
		header := encoded(c.t, map[string]string{"alg": alg, "typ": "at+jwt", "kid": c.company.Key.ID})
		c.assertTokenRefused("notes", header+"."+parts[1]+".", "not a JWS with a public-key signature")
		c.assertTokenRefused("notes", header+"."+parts[1]+"."+parts[2], "not a JWS with a public-key signature")
	}
	// A public key must not work as an HMAC secret.
	public := c.company.Key.Public()
	der, err := x509.MarshalPKIXPublicKey(public.Key)
	if err != nil {
		c.t.Fatal(err)
	}
	jwk, err := public.MarshalJSON()
	if err != nil {
		c.t.Fatal(err)
	}
	for _, secret := range [][]byte{der, jwk, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})} {
		confused := oauthtest.Key{ID: c.company.Key.ID, Algorithm: jose.HS256, Private: secret}
		c.assertTokenRefused("notes", confused.Sign(nil, c.company.claims("alice", nil)), "not a JWS with a public-key signature")
	}
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		c.t.Fatal(err)
	}
	own := oauthtest.Key{ID: c.company.Key.ID, Algorithm: jose.ES256, Private: private}
	c.assertTokenRefused("notes", own.Sign(nil, c.company.claims("alice", nil)), "its signature is wrong")
	c.assertTokenRefused(
		"notes", own.Sign(map[string]any{"jwk": own.Public(), "jku": "https://evil.example/keys"}, c.company.claims("alice", nil)),
		"its signature is wrong",
	)
	c.assertTokenRefused("notes", c.company.Key.Sign(map[string]any{"b64": true}, c.company.claims("alice", nil)), "unsupported parameter b64")

	// Try three forgeries: bob's claims with alice's signature, a damaged signature, and a gateway token signed by the identity provider.
	other := strings.Split(c.company.access("bob", nil), ".")
	c.assertTokenRefused("notes", parts[0]+"."+other[1]+"."+parts[2], "its signature is wrong")
	c.assertTokenRefused("notes", good[:len(good)-4]+"AAAA", "its signature is wrong")
	c.assertTokenRefused(
		"notes", c.company.access("alice", map[string]any{"iss": publicAddress, "sallyport": map[string]any{"agent": "A"}}),
		"the signing key is unknown",
	)
	c.assertAllowed("notes", good)
}

// testOtherTokenTypesAreRefused checks that tokens of other types give no access, even with a valid signature, issuer and audience.
func testOtherTokenTypesAreRefused(c *callers) {
	for name, test := range map[string]struct {
		typ    string
		claims map[string]any
		why    string
	}{
		"ID token":                      {"JWT", map[string]any{"nonce": "n"}, "ID token"},
		"ID token without type":         {"", map[string]any{"nonce": "n"}, "ID token"},
		"ID token of a refresh":         {"JWT", map[string]any{"at_hash": "h"}, "ID token"},
		"ID token of Keycloak":          {"JWT", map[string]any{"typ": "ID"}, "ID token"},
		"logout token":                  {"logout+jwt", c.company.logout(map[string]any{"sub": "alice"}), "security event or logout token"},
		"logout token of old providers": {"JWT", c.company.logout(map[string]any{"sub": "alice"}), "security event or logout token"},
		"security event": {
			"secevent+jwt", map[string]any{"events": map[string]any{sessionRevoked: map[string]any{}}}, "security event or logout token",
		},
		"security event without purpose": {"secevent+jwt", nil, "it is a secevent+jwt"},
		"logout token without purpose":   {"logout+jwt", nil, "it is a logout+jwt"},
		"identity assertion":             {"oauth-id-jag+jwt", nil, "it is a oauth-id-jag+jwt"},
		"revocation request":             {"global-token-revocation+jwt", nil, "it is a global-token-revocation+jwt"},
		"proof of possession":            {"dpop+jwt", nil, "it is a dpop+jwt"},
	} {
		changes := map[string]any{"aud": publicAddress, "exp": time.Now().Add(time.Minute).Unix()}
		maps.Copy(changes, test.claims)
		changes["aud"] = publicAddress
		token := c.company.Sign(test.typ, c.company.claims("alice", changes))
		c.t.Run(name, func(t *testing.T) { c.forSubtest(t).assertTokenRefused("notes", token, test.why) })
	}
}

// testUnknownKeysCauseFewFetches checks that strangers cannot make a node fetch the provider's keys repeatedly.
func testUnknownKeysCauseFewFetches(c *callers) {
	fresh := newCompany(c.t)
	c.provider("fresh", fresh, "")
	unknown := oauthtest.Key{ID: "unknown", Algorithm: jose.ES256, Private: fresh.Key.Private}
	for range 5 {
		c.assertTokenRefused("notes", unknown.Sign(nil, fresh.claims("alice", nil)), "does not have the key that it names")
		assertThat(c.t, "1 fetch of the keys beside the one ahead of tokens", fresh.Requests(oauthtest.Keys) <= 2,
			fresh.Requests(oauthtest.Keys))
	}
	before, began := len(c.notes.got("")), time.Now()
	for range 50 {
		unknown.ID = rand.Text()
		resp, body := c.callTool(c.nodes[0], "notes", unknown.Sign(nil, fresh.claims("alice", nil)))
		// The provider may have published the key since the last fetch, so the token is not yet known to be invalid.
		unsure := resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != ""
		assertThat(c.t, "401 for a token with an unknown key", unsure || resp.StatusCode == http.StatusUnauthorized, resp.StatusCode, body)
	}
	// The limit on key fetches grows with the elapsed time, because the node may fetch periodically. It also allows for one prefetch.
	most := 5 + int(time.Since(began)/(20*time.Second))
	assertThat(c.t, "the fetches of keys to be rate-limited", fresh.Requests(oauthtest.Keys) <= most, fresh.Requests(oauthtest.Keys))
	assertThat(c.t, "no call with an unknown key to reach the upstream", len(c.notes.got("")) == before)
	c.assertAllowed("notes", fresh.access("alice", nil))
}

func testUnreachableProviderKeys(c *callers) {
	down := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	known, never := newCompany(c.t), newCompany(c.t)
	never.Put(oauthtest.Keys, down)
	c.provider("known", known, "")
	c.provider("never", never, "")
	c.assertAllowed("notes", known.access("alice", nil))
	known.Put(oauthtest.Keys, down)
	known.Put(oauthtest.OpenID, down)
	began := time.Now()
	for range 5 {
		c.assertAllowed("notes", known.access("alice", nil))
		before := len(c.notes.got(""))
		resp, body := c.callTool(c.nodes[0], "notes", never.access("alice", nil))
		assertThat(
			c.t, "503 with Retry-After, and no upstream call, while the keys are unreachable",
			resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != "" && len(c.notes.got("")) == before,
			resp.StatusCode, body,
		)
	}
	assertThat(
		c.t, "at most one fetch for tokens in 10 seconds", never.Requests(oauthtest.Keys) <= 2+int(time.Since(began)/(10*time.Second)),
		never.Requests(oauthtest.Keys),
	)
}
