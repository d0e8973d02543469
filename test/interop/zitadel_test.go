//go:build interop

package interop

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/modelcontextprotocol/go-sdk/auth"
	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
	"github.com/zitadel/oidc/v3/pkg/op"
	"golang.org/x/oauth2"
)

// jwtStorage wraps the storage of zitadel/oidc's example server so that it issues JWT access tokens, which the gateway can verify.
type jwtStorage struct{ *storage.Storage }

type jwtClient struct{ op.Client }

func (jwtClient) AccessTokenType() op.AccessTokenType { return op.AccessTokenTypeJWT }

func (s jwtStorage) GetClientByClientID(ctx context.Context, id string) (op.Client, error) {
	client, err := s.Storage.GetClientByClientID(ctx, id)
	if err != nil {
		return nil, err
	}
	return jwtClient{client}, nil
}

// exchangedAtZitadel is a configuration template that is filled in with the issuer and the upstream's URL.
const exchangedAtZitadel = `
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec: {issuer: %[1]q, clientID: sallyport, clientSecret: secret, scopes: [profile, offline_access], audiences: [chat]}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: files}
spec:
  url: %[2]q
  userData: true
  credential:
    grant: token_exchange
    issuer: %[1]q
    clientID: sallyport
    clientSecret: secret
    audience: files
    scopes: [openid]
    presentedToken: true
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: all}
spec: {cedar: "permit (principal, action, resource);"}
`

// The gateway gets upstream tokens by token exchange (RFC 8693) at the example server of zitadel/oidc. The test covers
// three sources of the user's token: the caller sends it with the call, the caller has earlier traded it for a gateway
// access token, or the gateway stored it at a sign-in.
func TestGatewayExchangesUserTokensAtZitadel(t *testing.T) {
	t.Parallel()
	n, server := startNode(t, startEcho(t)), startShortTokens(t)
	chat := oauth2.Config{ClientID: "chat", ClientSecret: "secret", RedirectURL: server.URL + "/logged-out", Scopes: []string{"openid"}}
	server.next = exampleop.SetupServer(server.URL, jwtStorage{storage.NewStorageWithClients(storage.NewUserStore(server.URL),
		map[string]*storage.Client{
			"sallyport": storage.WebClient("sallyport", "secret", n.url+"/callback"),
			"chat":      storage.WebClient("chat", "secret", chat.RedirectURL),
		})}, nil, false)
	metadata, err := oidc.NewProvider(t.Context(), server.URL)
	if err != nil {
		t.Fatal(err)
	}
	files := startResourceServer(t, server.URL)
	files.verify = func(ctx context.Context, token string, _ *http.Request) (*auth.TokenInfo, error) {
		verified, err := metadata.Verifier(&oidc.Config{ClientID: "files"}).Verify(ctx, token)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", auth.ErrInvalidToken, err)
		}
		return &auth.TokenInfo{UserID: verified.Subject, Expiration: time.Now().Add(time.Minute)}, nil
	}
	n.apply(t, fmt.Sprintf(usersOnly, n.url, "is User")+fmt.Sprintf(exchangedAtZitadel, server.URL, files.url))

	chat.Endpoint = metadata.Endpoint()
	granted, err := chat.Exchange(t.Context(), signInAtZitadel(t, n, chat.AuthCodeURL("state")).at.Query().Get("code"))
	if err != nil {
		t.Fatal(err)
	}
	agent := oauth2.Config{ClientID: "ConformanceAgent", ClientSecret: n.token, Endpoint: oauth2.Endpoint{TokenURL: n.url + "/oauth/token"}}
	traded, err := agent.Exchange(context.WithValue(t.Context(), oauth2.HTTPClient, n.client()), "",
		oauth2.SetAuthURLParam("grant_type", grantTokenExchange), oauth2.SetAuthURLParam("subject_token", granted.AccessToken),
		oauth2.SetAuthURLParam("subject_token_type", "urn:ietf:params:oauth:token-type:access_token"))
	if err != nil {
		t.Fatal(err)
	}
	server.outlast(t, func() { n.wantUser(t, "files", granted.AccessToken, "id1") }, grantTokenExchange)
	n.wantUser(t, "files", traded.AccessToken, "id1")

	token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "ConformanceAgent", "--user", "corp#id1"))
	signInAtZitadel(t, n, n.wantsUser(t.Context(), t, "files", token))
	server.outlast(t, func() { n.wantUser(t, "files", token, "id1") }, "refresh_token", grantTokenExchange)
}

// signInAtZitadel opens the address, signs in as the test user of zitadel/oidc's example server, and returns the page that follows.
func signInAtZitadel(t *testing.T, n *node, address string) *page {
	t.Helper()
	b := newBrowser(t, n, n.url)
	p, err := b.open(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	f, err := p.form("/login/username")
	if err != nil {
		t.Fatal(err)
	}
	p, err = b.send(t.Context(), p, f, url.Values{"username": {"test-user@127.0.0.1"}, "password": {"verysecure"}})
	if err != nil || p.status != http.StatusOK {
		t.Fatalf("the sign-in ends on %s (%v), want status 200", p, err)
	}
	return p
}
