//go:build interop

package interop

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// One oidc-provider server, which rotates refresh tokens, is both the users' identity provider and the upstreams' authorization server.
// The browser switches between three nodes from step to step, as it might behind a load balancer.
func TestAccountsAreConnectedRefreshedAndDeletedAcrossThreeNodes(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*deadline)
	defer cancel()
	w := startWorld(t)
	const user = "alice"

	b := newBrowser(t, w.nodes[0], w.nodes[0].url)
	for i, upstream := range []string{"notes", "papers"} {
		link := w.nodes[i].wantsUser(ctx, t, upstream, w.token)
		b.node = w.nodes[0]
		p, err := b.login(ctx, link, user)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(p.body, "Assistant") || !strings.Contains(p.body, upstream+".read") {
			t.Errorf("the consent page lacks the agent or the scope: %s", p)
		}
		b.node = w.nodes[1]
		if p, err = b.consent(ctx, p); err != nil {
			t.Fatal(err)
		}
		b.node = w.nodes[2]
		if p, err = b.agree(ctx, p, user); err != nil {
			t.Fatal(err)
		}
		if err := p.connected(); err != nil {
			t.Fatal(err)
		}
		w.everywhere(ctx, t, upstream, user)
	}
	itself := w.provider.events("registered")
	if len(itself) != 1 || itself[0].Auth != "client_secret_post" {
		t.Fatalf("dynamically registered clients = %+v, want one with client_secret_post", itself)
	}

	w.refreshes(ctx, t, map[string]string{"notes": itself[0].Client, "papers": "gateway-at-papers"})
	w.clientCredentials(ctx, t)
	w.deletes(ctx, t, "notes", itself[0].Client)
	w.deletes(ctx, t, "papers", "gateway-at-papers")
	if active, err := w.papers.verify(ctx, w.papers.lastToken(), nil); err == nil {
		t.Errorf("the access token of a deleted credential is still valid: %+v", active)
	}
	w.signsOut(ctx, t, b)

	// The gateway must never have sent a refresh token twice. To prove that the provider would have reported that, the
	// test then reuses a refresh token itself.
	if count := w.provider.count("refused", func(e event) bool { return e.Detail == reused }); count != 0 {
		t.Errorf("oidc-provider saw %d refresh tokens twice: %+v", count, w.provider.events("refused"))
	}
	w.careless(ctx, t, user)
	w.provider.tells(t, "refused", 1, func(e event) bool { return e.Detail == reused && e.Client == "careless" })
	t.Logf("%d refreshes", len(w.provider.events("rotated"))-1)
}

// refreshes checks that calls keep working while alice's upstream tokens are refreshed, both on command at each node and automatically by
// the leader. The map clients gives the gateway's OAuth client id for each upstream.
func (w *world) refreshes(ctx context.Context, t *testing.T, clients map[string]string) {
	t.Helper()
	rotations := func(client string) int {
		return w.provider.count("rotated", func(e event) bool { return e.Client == client && e.User == "alice" })
	}
	for upstream, client := range clients {
		for i, n := range w.nodes {
			before := rotations(client)
			n.sallyport(t, "credential", "refresh", upstream+":user/corp#alice")
			w.provider.await(t, fmt.Sprintf("credential refresh at node %d to renew something at %s", i, upstream), func() error {
				if rotations(client) == before {
					return errors.New("it has not")
				}
				return nil
			})
			w.everywhere(ctx, t, upstream, "alice")
		}
	}
	for upstream, client := range clients {
		before := rotations(client)
		w.provider.await(t, "two background refreshes of "+upstream, func() error {
			for i, n := range w.nodes {
				if said, err := n.ask(ctx, modern, upstream, w.token, "whoami"); err != nil || said != "alice" {
					t.Fatalf("node %d: %s answers %q, %v, want \"alice\"", i, upstream, said, err)
				}
			}
			if now := rotations(client); now < before+2 {
				return fmt.Errorf("%d of 2", now-before)
			}
			return nil
		})
	}
	if revoked := w.provider.events("revoked"); len(revoked) > 0 {
		t.Errorf("oidc-provider revoked grants: %+v", revoked)
	}
}

func (w *world) clientCredentials(ctx context.Context, t *testing.T) {
	t.Helper()
	for name, method := range map[string]string{
		"ledger-basic": "client_secret_basic", "ledger-post": "client_secret_post", "ledger-key": "private_key_jwt",
	} {
		w.everywhere(ctx, t, name, name)
		// The provider must have issued exactly one token, because all nodes share it.
		w.provider.tells(t, "granted", 1, func(e event) bool {
			return e.Client == name && e.Type == "client_credentials" && e.Auth == method && e.Resource == w.ledger.url
		})
	}
}

// deletes removes one of alice's credentials, and checks that its authorization server is notified.
func (w *world) deletes(ctx context.Context, t *testing.T, upstream, client string) {
	t.Helper()
	w.nodes[1].sallyport(t, "credential", "delete", upstream+":user/corp#alice", "--wait")
	for _, n := range w.nodes {
		n.wantsUser(ctx, t, upstream, w.token)
	}
	w.provider.await(t, "the revocation of "+upstream, func() error {
		if w.provider.count("revoked", func(e event) bool { return e.Client == client && e.Route == "revocation" }) != 1 {
			return fmt.Errorf("%+v", w.provider.events("revoked"))
		}
		return nil
	})
}

// signsOut signs the user out of both the gateway and the identity provider.
func (w *world) signsOut(ctx context.Context, t *testing.T, b *browser) {
	t.Helper()
	b.node = w.nodes[1]
	p, err := b.open(ctx, w.nodes[0].url+"/connect")
	if err != nil {
		t.Fatal(err)
	}
	f, err := p.form("/logout")
	if err != nil {
		t.Fatal(err)
	}
	if p, err = b.send(ctx, p, f, url.Values{}); err != nil || p.next == "" {
		t.Fatalf("signing out = %v, %s, want a redirect", err, p)
	}
	if p, err = b.open(ctx, p.next); err != nil {
		t.Fatal(err)
	}
	if f, err = p.form("/session/end"); err != nil {
		t.Fatal(err)
	}
	if p, err = b.send(ctx, p, f, url.Values{"logout": {"yes"}}); err != nil {
		t.Fatal(err)
	}
	if p.at.Host != b.public || p.at.Path != "/logout" || !strings.Contains(p.body, "not signed in") {
		t.Errorf("page after signing out = %s, want the gateway's /logout with \"not signed in\"", p)
	}
}

// The gateway does not register as an OAuth client here. Instead, the authorization server fetches the gateway's client metadata document
// (draft-ietf-oauth-client-id-metadata-document).
func TestOAuthServerAcceptsTheGatewaysClientMetadataDocument(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	n := startNode(t, startWitness(t, modern).url)
	addr := testnode.FreeAddr()
	notes := startResourceServer(t, "http://"+addr, "notes.read")
	server := startProvider(t, addr, n.trusting(), provided{
		Clients: []map[string]any{gatewayClient(n.url)}, Documents: true,
		Resources: map[string]map[string]any{notes.url: {"scope": "notes.read", "audience": notes.url, "accessTokenFormat": "jwt"}},
	})
	n.apply(t, fmt.Sprintf(people, n.url, server.issuer, oddSecret)+fmt.Sprintf(discovered, notes.url))
	token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "Assistant", "--user", "corp#alice"))
	b := newBrowser(t, n, n.url)
	p, err := b.login(ctx, n.wantsUser(ctx, t, "notes", token), "alice")
	if err != nil {
		t.Fatal(err)
	}
	if p, err = b.consent(ctx, p); err != nil {
		t.Fatal(err)
	}
	if p, err = b.agree(ctx, p, "alice"); err != nil {
		t.Fatal(err)
	}
	if err := p.connected(); err != nil {
		t.Fatal(err)
	}
	n.sallyport(t, "credential", "refresh", "notes:user/corp#alice")
	if said, err := n.ask(ctx, modern, "notes", token, "whoami"); err != nil || said != "alice" {
		t.Errorf("whoami answers %q, %v, want \"alice\"", said, err)
	}
	for _, grant := range []string{"authorization_code", "refresh_token"} {
		server.tells(t, "granted", 1, func(e event) bool {
			return strings.HasPrefix(e.Client, n.url+"/oauth/client/") && e.Type == grant && e.Auth == "none"
		})
	}
}

// carelessURI is the redirect URI of the test's own OAuth client, which reuses a refresh token on purpose.
const carelessURI = "http://127.0.0.1:1/callback"

// careless acts as a faulty OAuth client: it obtains a refresh token from the provider, and uses it twice.
func (w *world) careless(ctx context.Context, t *testing.T, user string) {
	t.Helper()
	const verifier = "a-code-verifier-of-43-characters-or-more-00"
	hash := sha256.Sum256([]byte(verifier))
	b := newBrowser(t, w.nodes[0], w.nodes[0].url)
	var code string
	errArrived := errors.New("the code has come")
	b.http.CheckRedirect = func(req *http.Request, _ []*http.Request) error {
		if req.URL.Host != "127.0.0.1:1" {
			return nil
		}
		code = req.URL.Query().Get("code")
		return errArrived
	}
	query := url.Values{
		"response_type": {"code"}, "client_id": {"careless"}, "redirect_uri": {carelessURI}, "scope": {"notes.read"}, "resource": {w.notes.url},
		"state":                 {"s"},
		"code_challenge_method": {"S256"}, "code_challenge": {base64.RawURLEncoding.EncodeToString(hash[:])},
	}
	p, err := b.open(ctx, w.provider.issuer+"/auth?"+query.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if _, err = b.agree(ctx, p, user); !errors.Is(err, errArrived) || code == "" {
		t.Fatalf("the authorization did not return a code: %v", err)
	}
	got := w.provider.token(t, url.Values{
		"grant_type": {"authorization_code"}, "code": {code}, "redirect_uri": {carelessURI}, "code_verifier": {verifier},
		"client_id": {"careless"},
	})
	for range 2 {
		w.provider.token(t, url.Values{"grant_type": {"refresh_token"}, "refresh_token": {got}, "client_id": {"careless"}})
	}
}

// token sends a request to the token endpoint, and returns the refresh token of its response.
func (p *provider) token(t *testing.T, form url.Values) string {
	t.Helper()
	resp, err := http.PostForm(p.issuer+"/token", form)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var got struct {
		RefreshToken string `json:"refresh_token"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&got); err != nil {
		t.Fatalf("cannot read the token endpoint's response %s: %v", resp.Status, err)
	}
	return got.RefreshToken
}
