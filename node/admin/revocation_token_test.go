package admin

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/tokenref"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (b *bench) issueWith(issuer, id string) {
	b.apply(&raftfsm.PutAdminToken{Token: raftfsm.AdminToken{ID: id, Hash: sha256.Sum256([]byte(id)), Role: "owner", IssuedBy: issuer}})
}

func TestRevokingAnAdminTokenListsOrRevokesTheTokensThatItIssued(t *testing.T) {
	for name, c := range map[string]struct {
		by         wire.Role
		withIssued bool
		status     int
		text       string
		valid      []string
	}{
		"named":           {wire.RoleSecurity, false, 201, `"issuedValid":["at-1","at-2","at-late"]`, []string{"at-1", "at-2", "at-late"}},
		"ended":           {wire.RoleSecurity, true, 201, `"issuedRevoked":["at-1","at-2","at-late"]`, nil},
		"ended by itself": {wire.RoleOwner, true, 201, `and 3 admin tokens issued with it`, nil},
		"by an operator":  {wire.RoleOperator, true, 403, "owner or security", []string{"at-owner", "at-1", "at-2"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.issueWith("at-owner", "at-1")
			b.issueWith("at-1", "at-2")
			b.store.before = func() { b.issueWith("at-2", "at-late") }
			body := fmt.Sprintf(`{"kind":"token","id":"at-owner","withIssued":%t}`, c.withIssued)
			b.wants(b.do(c.by, http.MethodPost, wire.PathRevocations, body), c.status, c.text)
			valid := slices.DeleteFunc([]string{"at-owner", "at-1", "at-2", "at-late"}, func(id string) bool {
				return b.store.Read().Revoked(raftfsm.RevokeToken, id, 0)
			})
			if !slices.Equal(valid, c.valid) {
				t.Errorf("the valid tokens are %q, want %q", valid, c.valid)
			}
		})
	}
}

func TestCascadingTokenRevocationChecksTheRoleAndSparesTheCallersToken(t *testing.T) {
	b := newBench(t)
	revoke := func(by wire.Role, id string) answer {
		return b.do(by, http.MethodPost, wire.PathRevocations, `{"kind":"token","withIssued":true,"id":"`+id+`"}`)
	}
	b.wants(revoke(wire.RoleViewer, "at-viewer"), 403, "may revoke no other")
	var replacement wire.IssuedAdminToken
	if err := route.ReadJSON([]byte(b.do(wire.RoleOwner, http.MethodPost, "/v1/admin-tokens", `{"role":"owner"}`).body),
		&replacement); err != nil {
		t.Fatal(err)
	}
	b.tokens[wire.RoleOwner] = replacement.Text
	b.wants(revoke(wire.RoleOwner, "at-owner"), 201, replacement.ID+" (owner, which you are using)")
}

const (
	editorGrant        = "oa-abcdefghijklmnop"
	editorRefreshToken = "spr_" + editorGrant + "_canary.random"
)

// jwtWith returns a fake JWT with the given claims. It is padded to be longer than any token id.
func jwtWith(claims string) string {
	return "eyJhbGciOiJFUzI1NiJ9." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + "." + strings.Repeat("canary", 100)
}

// parseTestAccessToken is a stub parser that accepts only the fake access tokens jwtWith("editor") and jwtWith("app").
func parseTestAccessToken(text string) (*authserver.AccessToken, error) {
	switch text {
	case jwtWith("editor"):
		return &authserver.AccessToken{Authorization: editorGrant}, nil
	case jwtWith("app"):
		return &authserver.AccessToken{GatewayToken: "gt-app"}, nil
	}
	return nil, authserver.ErrToken
}

func TestOAuthClientTokensCanBeRevokedByValue(t *testing.T) {
	for name, c := range map[string]struct {
		kind, value string
		status      int
		text        string
	}{
		"a refresh token":       {"token", editorRefreshToken, 201, "authorization " + editorGrant},
		"an access token":       {"token", jwtWith("editor"), 201, "authorization " + editorGrant},
		"another family":        {"token", "spr_" + editorGrant + "_canary2.random", 404, "no such token"},
		"another issuer's JWT":  {"token", jwtWith("other"), 404, "revoke its user or agent"},
		"an app's access token": {"token", jwtWith("app"), 422, "revoke token gt-app"},
		"the wrong kind":        {"agent", editorRefreshToken, 422, "the kind token"},
		"a long name":           {"agent", strings.Repeat("a", 513), 422, "512"},
	} {
		t.Run(name, func(t *testing.T) {
			b, family := newBench(t), sha256.Sum256([]byte("canary"))
			b.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp"}})
			b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#ann", IdP: "corp", Subject: "ann"}})
			granted := raftfsm.Authorization{ID: editorGrant, User: "corp#ann", Agent: raftfsm.AgentInteractive, Client: "editor"}
			b.apply(&raftfsm.PutCode{Code: raftfsm.Code{ID: "code", ExpireTime: 1, Authorization: granted}})
			b.apply(&raftfsm.TakeCode{ID: "code", ExpireTime: 1, RefreshHash: make([]byte, sha256.Size), Family: family[:]})

			got := b.do(wire.RoleOperator, http.MethodPost, wire.PathRevocations, fmt.Sprintf(`{"kind":%q,"id":%q}`, c.kind, c.value))
			b.wants(got, c.status, c.text)
			if _, isKept := b.store.Read().Authorization(editorGrant); isKept == (c.status == 201) {
				t.Errorf("the authorization is kept: %t, want %t", isKept, !isKept)
			}
			if written := got.body + b.log.String() +
				b.do(wire.RoleOwner, http.MethodGet, wire.PathAudit, "").body; strings.Contains(written, "canary") {
				t.Errorf("the response or a log has the token: %s", written)
			}
		})
	}
}

func TestIdentifierDerivedFromATokenNeverContainsItsSecret(t *testing.T) {
	join, err := crypto.NewJoinToken([32]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	const refused = ""
	for _, c := range []struct{ text, want string }{
		{"spr_laptop", "spr_laptop"},
		{editorRefreshToken, editorGrant},
		{jwtWith(`{"jti":"j","sallyport":{"authorization":"oa-1"}}`), "oa-1"},
		{jwtWith(`{"jti":"j","sallyport":{"gateway_token":"gt-1","origins":["oa-1"]}}`), "gt-1"},
		{jwtWith(`{"jti":"j"}`), "j"},
		{jwtWith(`{}`), refused},
		{jwtWith(`{"jti":"j"}`)[:30], refused},
		{" " + editorRefreshToken, refused},
		{"Bearer spt_" + strings.Repeat("a", 49), refused},
		{join.Text().ExposeString(), refused},
		{strings.Repeat("a", 129), refused},
	} {
		if got, err := tokenref.From(c.text); got != c.want || (err != nil) != (c.want == refused) {
			t.Errorf("TokenReference(%.60q) = %q (err %v), want %q", c.text, got, err, c.want)
		}
	}
}

func FuzzTokenReference(f *testing.F) {
	f.Add(editorRefreshToken)
	f.Add(jwtWith(`{"jti":"` + editorRefreshToken + `"}`))
	f.Fuzz(func(t *testing.T, text string) {
		if reference, _ := tokenref.From(text); tokenref.ContainsToken(reference) {
			t.Errorf("the reference %q contains a token", reference)
		}
	})
}
