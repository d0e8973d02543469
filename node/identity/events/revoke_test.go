package events

import (
	"errors"
	"net/http"
	"strings"
	"testing"
)

// revocation returns the Authorization header that Okta sends with a global token revocation. changes overrides its claims.
func (f *fixture) revocation(changes map[string]any) string {
	now := f.clock.Load()
	return "Bearer " + f.provider.Sign("global-token-revocation+jwt", claims(map[string]any{
		"jti": "j1", "iss": f.provider.Issuer(), "sub": "0oa1", "aud": publicURL + "/idp/corp/global-token-revocation", "exp": now + 300,
		"nbf": now - 300, "iat": now,
	}, changes))
}

func TestGlobalTokenRevocationRevokesTheIdentifiedUser(t *testing.T) {
	const alice = `{"sub_id":{"format":"email","email":"alice@corp.example"}}`
	for _, c := range []struct {
		name   string
		token  map[string]any
		body   string
		status int
		ended  []string
	}{
		{name: "address", body: alice, status: http.StatusNoContent, ended: []string{"user corp#alice"}},
		{
			name: "subject", body: `{"sub_id":{"format":"iss_sub","iss":"ISSUER","sub":"alice"}}`, status: http.StatusNoContent,
			ended: []string{"user corp#alice"},
		},
		{
			name: "id of the account", body: `{"sub_id":{"format":"iss_sub","iss":"ISSUER","sub":"ac-bob"}}`, status: http.StatusNoContent,
			ended: []string{"user corp#bob"},
		},
		{
			name: "subject who only called", body: `{"sub_id":{"format":"iss_sub","iss":"ISSUER","sub":"caller"}}`, status: http.StatusNoContent,
			ended: []string{"user corp#caller"},
		},
		{
			name: "unknown subject", body: `{"sub_id":{"format":"iss_sub","iss":"ISSUER","sub":"xyz"}}`, status: http.StatusNotFound,
			ended: []string{"user corp#xyz"},
		},
		{name: "nobody", body: `{"sub_id":{"format":"email","email":"carol@corp.example"}}`, status: http.StatusNotFound},
		{name: "telephone", body: `{"sub_id":{"format":"phone_number","phone_number":"+12065550100"}}`, status: http.StatusBadRequest},
		{name: "no subject", body: `{}`, status: http.StatusBadRequest},
		{name: "no JSON", body: `sub_id=alice`, status: http.StatusBadRequest},
		{name: "oversized", body: `{"x":"` + strings.Repeat("x", maxBodyBytes) + `"}`, status: http.StatusBadRequest},
		{name: "another endpoint", token: map[string]any{"aud": "https://other.example"}, body: alice, status: http.StatusForbidden},
		{name: "another issuer", token: map[string]any{"iss": "https://other.example"}, body: alice, status: http.StatusUnauthorized},
		{name: "no exp", token: map[string]any{"exp": nil}, body: alice, status: http.StatusUnauthorized},
		{name: "far exp", token: map[string]any{"exp": 4102444800}, body: alice, status: http.StatusUnauthorized},
		{name: "no jti", token: map[string]any{"jti": nil}, body: alice, status: http.StatusUnauthorized},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			body := strings.ReplaceAll(c.body, "ISSUER", f.provider.Issuer())
			f.want(f.post(f.Revoke, "application/json", f.revocation(c.token), body), c.status, c.ended...)
		})
	}
	f := newFixture(t)
	f.want(f.post(f.Revoke, "application/json", "", alice), http.StatusUnauthorized)
	f.want(f.post(f.Revoke, "application/json", "Bearer "+f.provider.Sign("logout+jwt", f.logoutClaims()), alice), http.StatusForbidden)
	// The JWT that authorizes a revocation does not name the user, so a replay could revoke someone else. It must work once, and
	// then be refused by every node.
	f.want(f.post(f.Revoke, "application/json", f.revocation(nil), alice), http.StatusNoContent, "user corp#alice")
	f.want(
		f.post(f.newNode().Revoke, "application/json", f.revocation(nil), strings.Replace(alice, "alice", "bob", 1)), http.StatusUnauthorized,
	)
	f.fail = errors.New("a node does not answer")
	f.want(
		f.post(f.Revoke, "application/json", f.revocation(map[string]any{"jti": "j2"}), alice), http.StatusUnprocessableEntity, "user corp#alice",
	)
}
