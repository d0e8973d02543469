//go:build interop

package interop

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// behalf is the YAML template of an upstream that is called on a user's behalf. Its arguments are the upstream's name and URL, the
// credential's fields, and the client secret.
const behalf = `
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: %s}
spec:
  url: %q
  userData: true
  credential: {%s, clientSecret: %q}
`

// The gateway exchanges a user's sign-in token for upstream tokens, with each grant type that can do so. All tokens expire within seconds,
// so they are renewed repeatedly. The gateway must never send an assertion or a refresh token twice.
func TestCallsOnAUsersBehalfKeepWorkingAcrossTokenRenewals(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*deadline)
	defer cancel()
	n := startNode(t, startWitness(t, modern).url)
	home, away := testnode.FreeAddr(), testnode.FreeAddr()
	files, archive, graph := startResourceServer(t, "http://"+home, "files.read"), startResourceServer(
		t, "http://"+home, "archive.read",
	), startResourceServer(t, "http://"+home, "graph.read")
	board := startResourceServer(t, "http://"+away, "board.read")
	const lifetime = 4 // Tokens expire after 4 seconds, so that the test sees several renewals.
	resource := func(s *resourceServer) map[string]any {
		return map[string]any{"scope": s.scopes[0], "audience": s.url, "accessTokenFormat": "jwt", "accessTokenTTL": lifetime}
	}
	gateway := gatewayClient(n.url)
	gateway["grant_types"] = []string{
		"authorization_code", "refresh_token", "client_credentials", "urn:ietf:params:oauth:grant-type:token-exchange",
		"urn:ietf:params:oauth:grant-type:jwt-bearer",
	}
	idp := startProvider(t, home, nil, provided{
		Clients: []map[string]any{gateway}, Lifetime: lifetime, KnownAs: map[string]string{"http://" + away: "gateway-at-board"},
		Resources: map[string]map[string]any{files.url: resource(files), archive.url: resource(archive), graph.url: resource(graph)},
	})
	elsewhere := startProvider(t, away, nil, provided{
		Clients: []map[string]any{{
			"client_id": "gateway-at-board", "client_secret": oddSecret, "grant_types": []string{"urn:ietf:params:oauth:grant-type:jwt-bearer"},
			"redirect_uris": []string{}, "response_types": []string{},
		}},
		Resources: map[string]map[string]any{board.url: resource(board)}, Trusts: []string{idp.issuer},
	})
	documents := fmt.Sprintf(people, n.url, idp.issuer, oddSecret)
	for _, u := range []struct {
		name       string
		at         *resourceServer
		credential string
	}{
		{"files", files, fmt.Sprintf("grant: token_exchange, issuer: %q, clientID: sallyport, scopes: [files.read], actor: true", idp.issuer)},
		{
			"archive", archive,
			fmt.Sprintf("grant: token_exchange, issuer: %q, clientID: sallyport, scopes: [archive.read], subjectToken: id_token", idp.issuer),
		},
		{"graph", graph, fmt.Sprintf("grant: jwt_bearer_obo, issuer: %q, clientID: sallyport, scopes: [graph.read]", idp.issuer)},
		{"board", board, fmt.Sprintf("grant: id_jag, issuer: %q, clientID: gateway-at-board, scopes: [board.read]", elsewhere.issuer)},
	} {
		documents += fmt.Sprintf(behalf, u.name, u.at.url, u.credential, oddSecret)
	}
	n.apply(t, documents)
	token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "Assistant", "--user", "corp#alice"))

	b := newBrowser(t, n, n.url)
	if _, err := b.login(ctx, n.wantsUser(ctx, t, "board", token), "alice"); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"files": "alice by sallyport", "archive": "alice", "graph": "alice", "board": "alice"}
	renewed := func() int { return len(idp.events("rotated")) }
	idp.await(t, "three renewals of the sign-in", func() error {
		for upstream, whom := range want {
			if said, err := n.ask(ctx, modern, upstream, token, "whoami"); err != nil || said != whom {
				t.Fatalf("%s answers %q, %v after %d renewals, want %q", upstream, said, err, renewed(), whom)
			}
		}
		if renewed() < 3 {
			return fmt.Errorf("%d", renewed())
		}
		return nil
	})
	if refused := slices.Concat(idp.events("refused"), elsewhere.events("refused")); len(refused) > 0 {
		t.Errorf("the authorization servers refused requests: %+v", refused)
	}
	redeemed := elsewhere.count("granted", func(e event) bool { return e.Client == "gateway-at-board" })
	if redeemed < 2 {
		t.Errorf("%d assertions were redeemed in three token lifetimes, want at least 2", redeemed)
	}
	t.Logf("%d renewals, %d assertions, %d tokens in all", renewed(), redeemed, len(idp.events("granted"))+redeemed)
}
