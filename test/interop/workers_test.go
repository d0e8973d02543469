//go:build interop

package interop

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/manual"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

const (
	grantJWTBearer     = "urn:ietf:params:oauth:grant-type:jwt-bearer"
	grantTokenExchange = "urn:ietf:params:oauth:grant-type:token-exchange"
)

// crossApp is the YAML template of an upstream that accepts identity assertions (ID-JAG). Its arguments are the identity provider's issuer
// URL, client secret and CA file, and then the upstream's URL, client id and client secret.
const crossApp = `
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec: {issuer: %q, clientID: sallyport, clientSecret: %q, caCert: {valueFrom: {file: %q}}}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: notes}
spec:
  url: %[4]s/mcp
  userData: true
  credential: {grant: id_jag, issuer: %[4]q, clientID: %q, clientSecret: %q, scopes: [notes], presentedToken: true}
`

// The test obtains tokens from Cloudflare's workers-oauth-provider in two ways. In the first, the gateway registers
// itself as an OAuth client, and connects and refreshes a user's account. In the second, it exchanges a caller's token
// for an identity assertion, and redeems that assertion.
func TestGatewayObtainsTokensFromCloudflaresOAuthProvider(t *testing.T) {
	t.Parallel()
	nodeModules(t, "@cloudflare/workers-oauth-provider")
	n, server := startNode(t, startEcho(t)), startShortTokens(t)
	idp := oauthtest.NewProvider(t, n.url+"/callback")
	ca := writeTemp(t, "ca.pem", string(idp.CA()))
	server.startScript(t, []string{"NODE_EXTRA_CA_CERTS=" + ca}, func(port string) []string {
		return []string{"workers.mjs", port, server.URL, idp.Issuer(), idp.Issuer() + oauthtest.Keys}
	})
	clientID, secret := registerForAssertions(t, server.URL)
	presented := idp.Sign("at+jwt", map[string]any{
		"iss": idp.Issuer(), "sub": "bob", "aud": n.url, "azp": "chat", "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix(),
	})
	idp.Put(oauthtest.Token, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.PostFormValue("subject_token") != presented {
			idp.ServeToken(w, r)
			return
		}
		assertion := idp.Sign("oauth-id-jag+jwt", map[string]any{
			"iss": idp.Issuer(), "sub": "bob", "aud": r.PostFormValue("audience"), "client_id": clientID, "jti": rand.Text(),
			"resource": r.PostFormValue("resource"), "scope": r.PostFormValue("scope"),
			"iat": time.Now().Unix(), "exp": time.Now().Add(2 * time.Minute).Unix(),
		})
		oauthtest.WriteJSON(w, http.StatusOK, map[string]any{
			"access_token": assertion, "issued_token_type": r.PostFormValue("requested_token_type"), "token_type": "N_A", "expires_in": 120,
		})
	}))
	recipe, err := manual.Recipe(os.DirFS("../.."), "docs/guides/providers/atlassian.md", "Atlassian",
		"https://mcp.atlassian.com/v2", server.URL)
	if err != nil {
		t.Fatal(err)
	}
	n.apply(t, recipe+fmt.Sprintf(usersOnly, n.url, "is User")+
		fmt.Sprintf(crossApp, idp.Issuer(), oauthtest.ClientSecret, ca, server.URL, clientID, secret))
	n.apply(t, "apiVersion: sallyport/v1\nkind: Policy\nmetadata: {name: all}\nspec: {cedar: 'permit (principal, action, resource);'}")

	token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "ConformanceAgent", "--user", "corp#alice"))
	b := newBrowser(t, n, n.url)
	b.http.Transport.(*http.Transport).TLSClientConfig.RootCAs.AppendCertsFromPEM(idp.CA())
	p, err := b.login(t.Context(), n.wantsUser(t.Context(), t, "atlassian", token), "alice")
	if err == nil {
		p, err = b.consent(t.Context(), p)
	}
	if err == nil {
		err = p.connected()
	}
	if err != nil {
		t.Fatal(err)
	}
	server.outlast(t, func() {
		n.wantUser(t, "atlassian", token, "alice")
		n.wantUser(t, "notes", presented, "bob")
	}, "refresh_token", grantJWTBearer)
}

// registerForAssertions registers an OAuth client that may use the JWT bearer grant, and returns its id and secret for the gateway to use.
func registerForAssertions(t *testing.T, server string) (id, secret string) {
	t.Helper()
	metadata := `{"redirect_uris":["https://gateway.example/callback"],"grant_types":["authorization_code","` + grantJWTBearer + `"]}`
	resp, err := http.Post(server+"/register", "application/json", strings.NewReader(metadata))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var client map[string]any
	if err := json.NewDecoder(resp.Body).Decode(&client); err != nil || client["client_secret"] == nil {
		t.Fatalf("the registration got %s with %v (%v), want a client with a secret", resp.Status, client, err)
	}
	return fmt.Sprint(client["client_id"]), fmt.Sprint(client["client_secret"])
}
