//go:build interop

package interop

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// oddSecret is a client secret with special characters, to test that the gateway form-encodes secrets (RFC 6749, section 2.3.1).
const oddSecret = "a secret: that / a form + has % to escape"

// people is the YAML template that lets users sign in. Its arguments are the gateway's public URL, and the identity
// provider's issuer URL and client secret.
const people = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %q}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec:
  issuer: %q
  clientID: sallyport
  clientSecret: %q
  scopes: [profile, email]
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: Assistant}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: all}
spec: {cedar: "permit (principal, action, resource);"}
`

// gatewayClient returns the gateway's client registration at the identity provider.
func gatewayClient(publicURL string) map[string]any {
	return map[string]any{
		"client_id": "sallyport", "client_secret": oddSecret, "redirect_uris": []string{publicURL + "/callback"},
		"grant_types": []string{"authorization_code"}, "post_logout_redirect_uris": []string{publicURL + "/logout"},
	}
}

// apply runs `sallyport apply` with the YAML documents.
func (n *node) apply(t *testing.T, documents string) {
	t.Helper()
	n.sallyport(t, "apply", "-f", written(t, documents))
}

// written writes documents to a temporary file, and returns its path.
func written(t *testing.T, documents string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "documents.yaml")
	if err := os.WriteFile(file, []byte(documents), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// discovered is a template of an upstream whose authorization server the gateway discovers. Its argument is the upstream's URL.
const discovered = `
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: notes}
spec:
  url: %q
  userData: true
  credential: {grant: authorization_code}
`

// registered is the YAML template of an upstream with a preregistered OAuth client. Its arguments are the upstream's
// URL, the issuer URL and the client secret.
const registered = `
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: papers}
spec:
  url: %q
  userData: true
  credential: {grant: authorization_code, issuer: %q, clientID: gateway-at-papers, clientSecret: %q,
    clientAuth: client_secret_post, scopes: [papers.read]}
`

const service = `
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: %[1]s}
spec:
  url: %[2]q
  credential: {grant: client_credentials, issuer: %[3]q, clientID: %[1]s, %[4]s, scopes: [ledger.read]}
`

// services returns an OAuth client registration for each method of client authentication, and the YAML of one upstream for each client.
func services(t *testing.T, ledger, issuer string) (clients []map[string]any, documents string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := json.Marshal(string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
	if err != nil {
		t.Fatal(err)
	}
	for _, one := range []struct{ name, auth, how string }{
		{"ledger-basic", "client_secret_basic", fmt.Sprintf("clientSecret: %q", oddSecret)},
		{"ledger-post", "client_secret_post", fmt.Sprintf("clientSecret: %q, clientAuth: client_secret_post", oddSecret)},
		{"ledger-key", "private_key_jwt", fmt.Sprintf("privateKey: %s, keyID: k1", private)},
	} {
		client := map[string]any{
			"client_id": one.name, "token_endpoint_auth_method": one.auth, "grant_types": []string{"client_credentials"},
			"redirect_uris": []string{}, "response_types": []string{},
		}
		if one.auth == "private_key_jwt" {
			client["jwks"] = jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "k1", Use: "sig", Algorithm: "ES256"}}}
			client["token_endpoint_auth_signing_alg"] = "ES256"
		} else {
			client["client_secret"] = oddSecret
		}
		clients = append(clients, client)
		documents += fmt.Sprintf(service, one.name, ledger, issuer, one.how)
	}
	return clients, documents
}

// world is a cluster of three nodes, with oidc-provider as its identity provider and as its upstreams' authorization server.
type world struct {
	nodes                 []*node
	provider              *provider
	notes, papers, ledger *resourceServer
	token                 string // token is a gateway token that lets an agent act for the user alice.
}

func startWorld(t *testing.T) *world {
	t.Helper()
	addr := testnode.FreeAddr()
	issuer := "http://" + addr
	w := &world{
		notes: startResourceServer(t, issuer, "notes.read"), papers: startResourceServer(t, issuer, "papers.read"),
		ledger: startResourceServer(t, issuer, "ledger.read"),
		nodes:  startCluster(t, startWitness(t, modern).url),
	}
	asker := introspection{"papers-server", oddSecret}
	w.papers.verify = asker.verify(w.papers)
	publicURL := w.nodes[0].url
	clients, documents := services(t, w.ledger.url, issuer)
	clients = append(clients, gatewayClient(publicURL),
		map[string]any{
			"client_id": "gateway-at-papers", "client_secret": oddSecret, "redirect_uris": []string{publicURL + "/callback"},
			"grant_types": []string{"authorization_code", "refresh_token"}, "token_endpoint_auth_method": "client_secret_post",
		},
		map[string]any{
			"client_id": asker.client, "client_secret": asker.secret, "redirect_uris": []string{}, "response_types": []string{},
			"grant_types": []string{},
		},
		map[string]any{
			"client_id": "careless", "redirect_uris": []string{carelessURI}, "application_type": "native",
			"grant_types": []string{"authorization_code", "refresh_token"}, "token_endpoint_auth_method": "none",
		})
	w.provider = startProvider(t, addr, nil, provided{Clients: clients, Resources: map[string]map[string]any{
		w.notes.url:  {"scope": "notes.read", "audience": w.notes.url, "accessTokenFormat": "jwt", "accessTokenTTL": 5},
		w.papers.url: {"scope": "papers.read", "audience": w.papers.url, "accessTokenFormat": "opaque", "accessTokenTTL": 5},
		w.ledger.url: {"scope": "ledger.read", "audience": w.ledger.url, "accessTokenFormat": "jwt", "accessTokenTTL": 60},
	}})
	w.nodes[0].apply(t, fmt.Sprintf(people, publicURL, issuer, oddSecret)+fmt.Sprintf(discovered, w.notes.url)+fmt.Sprintf(registered,
		w.papers.url, issuer, oddSecret)+documents)
	w.token = strings.TrimSpace(w.nodes[0].sallyport(t, "token", "issue", "--agent", "Assistant", "--user", "corp#alice"))
	return w
}

// everywhere checks that the tool "whoami" returns the wanted name through every node. It retries failed calls, because a change takes a
// moment to reach all nodes.
func (w *world) everywhere(ctx context.Context, t *testing.T, upstream, want string) {
	t.Helper()
	for i, n := range w.nodes {
		n.await(t, fmt.Sprintf("whoami of %s by node %d", upstream, i), func() error {
			got, err := n.ask(ctx, modern, upstream, w.token, "whoami")
			if err == nil && got != want {
				t.Fatalf("%s identifies the caller as %q, want %q", upstream, got, want)
			}
			return err
		})
	}
}

// userLink matches the link at which a user connects an account or signs in.
var userLink = regexp.MustCompile(`https://\S+/(?:connect/|login\?)[^\s"]+`)

// wantsUser calls an upstream until the node responds with a link at which the user must sign in or connect an account.
// It returns the link.
func (n *node) wantsUser(ctx context.Context, t *testing.T, upstream, token string) (link string) {
	t.Helper()
	n.await(t, "a link for the user of "+upstream, func() error {
		said, err := n.ask(ctx, modern, upstream, token, "whoami")
		if err == nil {
			return fmt.Errorf("it answers %q", said)
		}
		if link = userLink.FindString(err.Error()); link == "" {
			return err
		}
		return nil
	})
	return link
}
