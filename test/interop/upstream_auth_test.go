//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// nginxMutualTLS is the template of an nginx server that requires client certificates. Its arguments are the listening address, the
// server's certificate and key, the clients' CA, and the MCP server's URL. nginx passes the client certificate's subject on in X-Api-Key,
// where the test can check it.
const nginxMutualTLS = `
server {
    listen %s ssl;
    ssl_certificate %s; ssl_certificate_key %s;
    ssl_client_certificate %s; ssl_verify_client on;
    location / { proxy_pass %s; proxy_set_header X-Api-Key $ssl_client_s_dn; proxy_buffering off; }
}`

// withClientCert is the YAML template of an upstream that uses mutual TLS. Its arguments are the upstream's name and address, and the
// paths of the CA, the client certificate and the client key.
const withClientCert = `
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: %s}
spec:
  url: https://%s/mcp
  caCert: {valueFrom: {file: %s}}
  clientCert: {valueFrom: {file: %s}}
  clientKey: {valueFrom: {file: %s}}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: all}
spec: {cedar: "permit (principal, action, resource);"}
`

func TestGatewayPresentsClientCertificatesToAnNginxUpstream(t *testing.T) {
	t.Parallel()
	echo := startEcho(t)
	address := testnode.FreeAddr()
	ca := newCertificate(t, "ca", nil)
	own := newCertificate(t, "localhost", ca)
	server := fmt.Sprintf(nginxMutualTLS, address, own.certFile, own.keyFile, ca.certFile, echo)
	startService(t, "nginx", address, "-e", "stderr", "-c", writeTemp(t, "nginx.conf", fmt.Sprintf(nginxFrame, t.TempDir(), server)))
	n := startNode(t, echo)
	apply := func(upstream string, c *certificate) {
		n.apply(t, fmt.Sprintf(withClientCert, upstream, address, ca.certFile, c.certFile, c.keyFile))
	}
	wantClient := func(upstream, name string) {
		t.Helper()
		if got, err := n.ask(t.Context(), modern, upstream, n.token, "key"); got != digest("CN="+name) {
			t.Fatalf("a call to %s got %q, %v; want nginx to see the certificate of %s", upstream, got, err, name)
		}
	}
	wantRefusal := func(upstream, text string) {
		t.Helper()
		if _, err := n.ask(t.Context(), modern, upstream, n.token, "key"); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("a call to %s got %v, want an error with %q", upstream, err, text)
		}
	}
	sales := newCertificate(t, "sales", ca)
	apply("crm", sales)
	apply("hr", newCertificate(t, "personnel", ca))
	apply("stranger", newCertificate(t, "stranger", nil))
	wantClient("crm", "sales")
	wantClient("hr", "personnel")
	wantRefusal("stranger", "400")
	if got := n.sallyport(t, "describe", "upstream", "crm"); !strings.Contains(got, sales.NotAfter.UTC().Format(time.RFC3339)) {
		t.Errorf("describe printed %s, want the certificate's expiry", got)
	}
	if got := n.sallyport(t, "audit", "search", "--item", "key", "-o", "json"); !strings.Contains(got, "crm:tls") {
		t.Errorf("the audit log has %s, want the credential crm:tls", got)
	}

	// The client certificate's private key must stay usable after the upstream is exported and applied again, the encryption keys are
	// rotated, and a backup is restored. The test also replaces the certificate, which forces new TLS connections that need the key.
	exported := n.sallyport(t, "get", "upstream", "crm", "-o", "yaml")
	n.apply(t, exported)
	if shown := exported + n.sallyport(t, "history", "-o", "json"); strings.Contains(shown, "PRIVATE KEY") {
		t.Errorf("the key is revealed: %s", shown)
	}
	apply("crm", newCertificate(t, "renewed", ca))
	n.sallyport(t, "keys", "rotate", "data/default")
	n.await(t, "the end of the rotation", func() error {
		var status struct{ Items []struct{ Keys []struct{} } }
		err := json.Unmarshal([]byte(n.sallyport(t, "keys", "status", "-o", "json")), &status)
		for _, keyring := range status.Items {
			if len(keyring.Keys) > 1 {
				return errors.New("a keyring still has its old key")
			}
		}
		return err
	})
	archive := filepath.Join(t.TempDir(), "backup")
	n.sallyport(t, "backup", "save", archive)
	n.sallyport(t, "delete", "upstream", "crm")
	n.sallyport(t, "backup", "restore", archive, "--yes", "--keep-tokens")
	wantClient("crm", "renewed")

	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	progress, ended := make(chan struct{}, 1), make(chan struct{})
	session := connectEcho(t, n.url+"/mcp/crm", n.token, n.client().Transport, &mcp.ClientOptions{
		ProgressNotificationHandler: func(context.Context, *mcp.ProgressNotificationClientRequest) { progress <- struct{}{} },
	})
	go func() {
		_, _ = session.CallTool(t.Context(), &mcp.CallToolParams{Name: "wait", Meta: mcp.Meta{"progressToken": 1}})
		close(ended)
	}()
	receive(ctx, t, progress, "the progress of a running call")
	n.sallyport(t, "revoke", "credential", "crm:tls")
	receive(ctx, t, ended, "the end of the call whose key was revoked")
	wantRefusal("crm", "crm:tls was revoked")
	wantClient("hr", "personnel")
}

// byHand is the YAML template of two upstreams whose OAuth clients authenticate with a private key. Its arguments are the upstreams' URL,
// the issuer URL and the path of the key.
const byHand = `
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: files}
spec:
  url: %q
  credential:
    grant: authorization_code
    issuer: %[2]s
    authorizeURL: %[2]s/auth
    tokenURL: %[2]s/token
    revocationURL: %[2]s/token/revocation
    clientID: files
    privateKey: {valueFrom: {file: %[3]s}}
    scopes: [files.read]
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: exchanged}
spec:
  url: %[1]q
  credential: {grant: token_exchange, issuer: %[2]q, clientID: sallyport, privateKey: {valueFrom: {file: %[3]q}}, scopes: [files.read]}
`

// The gateway authenticates to oidc-provider with a signed JWT (private_key_jwt) instead of a client secret. That must work for signing a
// user in, for connecting an account, and for refreshing and revoking the tokens.
func TestPrivateKeyJWTAuthenticatesSignInsAndConnectedAccounts(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*deadline)
	defer cancel()
	n := startNode(t, startEcho(t))
	address := testnode.FreeAddr()
	key := newCertificate(t, "client", nil)
	files := startResourceServer(t, "http://"+address, "files.read")
	client := func(id string) map[string]any {
		return map[string]any{
			"client_id": id, "token_endpoint_auth_method": "private_key_jwt", "redirect_uris": []string{n.url + "/callback"},
			"grant_types": []string{"authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:token-exchange"},
			"jwks":        jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.key.Public()}}},
		}
	}
	idp := startProvider(t, address, nil, provided{
		Clients:   []map[string]any{client("sallyport"), client("files")},
		Resources: map[string]map[string]any{files.url: {"scope": "files.read", "audience": files.url, "accessTokenFormat": "jwt"}},
	})
	documents := fmt.Sprintf(people, n.url, idp.issuer, "") + fmt.Sprintf(byHand, files.url, idp.issuer, key.keyFile)
	n.apply(t, strings.Replace(documents, `clientSecret: ""`, "privateKey: {valueFrom: {file: "+key.keyFile+"}}", 1))
	token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "Assistant", "--user", "corp#alice"))

	b := newBrowser(t, n, n.url)
	page, err := b.login(ctx, n.wantsUser(ctx, t, "files", token), "alice")
	if err == nil {
		page, err = b.consent(ctx, page)
	}
	if err == nil {
		page, err = b.agree(ctx, page, "alice")
	}
	if err != nil || page.connected() != nil {
		t.Fatalf("connecting got %v, %v; want an account. The provider refused %+v", page, err, idp.events("refused"))
	}
	n.sallyport(t, "credential", "refresh", "files:user/corp#alice")
	n.sallyport(t, "credential", "refresh", "@corp:user/corp#alice")
	for _, upstream := range []string{"files", "exchanged"} {
		if got, err := n.ask(ctx, modern, upstream, token, "whoami"); got != "alice" {
			t.Errorf("a call to %s got %q, %v; want alice", upstream, got, err)
		}
	}
	n.sallyport(t, "credential", "delete", "files:user/corp#alice", "--now")
	idp.tells(t, "revoked", 1, func(e event) bool { return e.Client == "files" })
}

// withSeveralKeys is the YAML template of an upstream that needs two API keys from each user, and a fixed header. Its argument is the URL.
const withSeveralKeys = `
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: keys}
spec:
  url: %q
  credential:
    grant: static
    eachUser: true
    headers: [{name: X-Api-Key}, {name: X-App-Key}, {name: X-Gate, value: gate-canary-3}]
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec: {issuer: "https://127.0.0.1:1", clientID: sallyport}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: all}
spec: {cedar: "permit (principal, action, resource);"}
`

func TestSeveralSecretHeadersAreSentUpstreamAndMaskedInResults(t *testing.T) {
	t.Parallel()
	server := mcp.NewServer(&mcp.Implementation{Name: "mirror", Version: "1"}, nil)
	type request = mcp.CallToolRequest
	mcp.AddTool(server, &mcp.Tool{Name: "keys"}, func(_ context.Context, r *request, _ struct{}) (*mcp.CallToolResult, any, error) {
		keys := r.Extra.Header.Get("X-Api-Key") + " " + r.Extra.Header.Get("X-App-Key") + " " + r.Extra.Header.Get("X-Gate")
		return answer(digest(keys) + " " + keys), nil, nil
	})
	mirror := httptest.NewServer(
		mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, &mcp.StreamableHTTPOptions{Stateless: true}),
	)
	t.Cleanup(mirror.Close)
	n := startNode(t, mirror.URL)
	n.apply(t, fmt.Sprintf(withSeveralKeys, mirror.URL))
	token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "ConformanceAgent", "--user", "corp#alice"))
	set := func(lines string) error {
		_, err := n.try(t, "credential", "set", "keys:user/corp#alice", "-f", writeTemp(t, "keys.txt", lines))
		return err
	}
	for _, lines := range []string{"", "api-canary-1\n", "X-Api-Key: api-canary-1\n", "X-Api-Key: api-canary-1\n\nX-App-Key: app-canary-2\n"} {
		if err := set(lines); err == nil || strings.Contains(err.Error(), "canary") {
			t.Errorf("the input %q got %v, want an error without the key", lines, err)
		}
	}
	if err := set("x-api-key: api-canary-1\r\nX-App-Key:app-canary-2\r\n"); err != nil {
		t.Fatal(err)
	}
	got, err := n.ask(t.Context(), modern, "keys", token, "keys")
	if !strings.HasPrefix(got, digest("api-canary-1 app-canary-2 gate-canary-3")) || strings.Contains(got, "canary") {
		t.Errorf("the call got %q, %v; want the digest of the three values, and the values concealed", got, err)
	}
}
