//go:build interop

package interop

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/oauth2"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// platforms is a YAML template. Its arguments are the gateway's public URL, the identity provider's issuer URL and client secret, and an
// OAuth client id for the agent "Robot".
const platforms = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %q, networks: [127.0.0.0/8]}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec: {issuer: %q, clientID: sallyport, clientSecret: %q}
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: Robot}
spec: {roles: [conformance], clients: [%q]}
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: Planner}
spec: {roles: [conformance]}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: people}
spec: {cedar: "permit (principal is User, action, resource);"}
`

// platform is the fixture for agents that get access tokens from the gateway's OAuth endpoint. It holds a cluster, an identity provider
// and the agents' credentials.
type platform struct {
	nodes   []*node
	gateway *node
	idp     *provider
	// tokens maps each agent's name to its gateway token.
	tokens map[string]string
	// document is the URL of the OAuth client metadata of the agent "Robot". The field key is the private key of that client.
	document string
	key      jose.JSONWebKey
	// alice holds the tokens that the identity provider issued when the user alice signed in to the application that runs the agents.
	alice *oauth2.Token
}

func startPlatform(ctx context.Context, t *testing.T) *platform {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	p := &platform{key: jose.JSONWebKey{Key: private, KeyID: "k1", Algorithm: "ES256", Use: "sig"}, tokens: map[string]string{}}
	p.document = publish(t, map[string]any{
		"client_name": "The robot", "token_endpoint_auth_method": "private_key_jwt",
		"jwks": jose.JSONWebKeySet{Keys: []jose.JSONWebKey{p.key.Public()}},
	})
	p.nodes = startCluster(t, startWitness(t, modern).url)
	p.gateway = balanced(t, p.nodes)
	p.idp = startProvider(t, testnode.FreeAddr(), nil, provided{
		Clients: []map[string]any{gatewayClient(p.gateway.url), {
			"client_id": "platform", "client_secret": oddSecret, "redirect_uris": []string{carelessURI}, "application_type": "native",
			"grant_types":                []string{"authorization_code", "urn:ietf:params:oauth:grant-type:token-exchange"},
			"token_endpoint_auth_method": "client_secret_post",
		}},
		Resources: map[string]map[string]any{p.gateway.url: {
			"scope": "mcp:tools", "audience": p.gateway.url, "accessTokenFormat": "jwt", "accessTokenTTL": 300,
		}},
		KnownAs: map[string]string{p.gateway.url: "Robot"},
	})
	p.nodes[0].apply(t, fmt.Sprintf(platforms, p.gateway.url, p.idp.issuer, oddSecret, p.document))
	for _, agent := range []string{"Robot", "Planner"} {
		p.tokens[agent] = strings.TrimSpace(p.nodes[0].sallyport(t, "token", "issue", "--agent", agent))
	}
	guarded(t, p.nodes, "everything")
	p.alice = p.signIn(ctx, t, "alice")
	return p
}

// signIn signs a user in at the identity provider as the OAuth client "platform", and returns tokens that are valid for the gateway.
func (p *platform) signIn(ctx context.Context, t *testing.T, user string) *oauth2.Token {
	t.Helper()
	conf := &oauth2.Config{
		ClientID: "platform", ClientSecret: oddSecret, RedirectURL: carelessURI, Scopes: []string{"openid", "mcp:tools"},
		Endpoint: oauth2.Endpoint{AuthURL: p.idp.issuer + "/auth", TokenURL: p.idp.issuer + "/token", AuthStyle: oauth2.AuthStyleInParams},
	}
	verifier, resource := oauth2.GenerateVerifier(), oauth2.SetAuthURLParam("resource", p.gateway.url)
	b := newBrowser(t, p.gateway, p.gateway.url)
	code := ""
	errArrived := errors.New("the code has come")
	b.http.CheckRedirect = func(req *http.Request, _ []*http.Request) error {
		if code = req.URL.Query().Get("code"); code != "" {
			return errArrived
		}
		return nil
	}
	at, err := b.open(ctx, conf.AuthCodeURL("s", oauth2.S256ChallengeOption(verifier), resource))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.agree(ctx, at, user); !errors.Is(err, errArrived) {
		t.Fatalf("the authorization did not return a code: %v", err)
	}
	token, err := conf.Exchange(ctx, code, oauth2.VerifierOption(verifier), resource)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// granted is a response of the gateway's OAuth token endpoint: an access token or an error.
type granted struct {
	Token   string `json:"access_token"`
	Expires int    `json:"expires_in"`
	Error   string `json:"error"`
	Why     string `json:"error_description"`
}

// ask sends a request to a node's token endpoint, authenticated with the agent's gateway token.
func (p *platform) ask(ctx context.Context, t *testing.T, at *node, agent string, form url.Values) (g granted) {
	t.Helper()
	client := at.client()
	defer client.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, at.url+"/oauth/token", strings.NewReader(form.Encode()))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.SetBasicAuth(agent, p.tokens[agent])
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&g); err != nil {
		t.Fatalf("cannot read the token endpoint's response %s: %v", resp.Status, err)
	}
	return g
}
