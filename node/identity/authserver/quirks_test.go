package authserver

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
)

// Each case imitates an unusual request of a real OAuth client, which other authorization servers have been reported to refuse.
func TestClientsWithQuirksSignInAndRefresh(t *testing.T) {
	const public = `"token_endpoint_auth_method": "none", `
	for name, c := range map[string]struct {
		metadata string // registration metadata other than redirect_uris, as JSON members
		// registered is the redirect URI that the client registers, and redirect is the one that it then requests. An empty value
		// means the default test URI.
		registered, redirect string
		authorize, refresh   map[string]string
	}{
		"an unknown member": {metadata: public + `"resource": "` + base + `", `},
		"unknown scopes": {
			metadata: public + `"scope": "groups offline_access", `, authorize: map[string]string{"scope": "groups"},
		},
		"only redirect_uris, then Basic": {},
		"no grant for refresh tokens":    {metadata: public + `"grant_types": ["authorization_code"], `},
		"another port at localhost":      {metadata: public, registered: `http://localhost:3118/cb`, redirect: "http://localhost:50123/cb"},
		"a port that was not registered": {metadata: public, registered: `http://127.0.0.1/`, redirect: "http://127.0.0.1:33418/"},
		"both names of loopback": {
			metadata: public, registered: `http://localhost/cb", "http://127.0.0.1/cb`, redirect: "http://127.0.0.1:50123/cb",
		},
		"the resource again at a refresh": {
			metadata: public, authorize: map[string]string{"resource": base + "/mcp"}, refresh: map[string]string{"resource": base + "/mcp"},
		},
		"no resource at a refresh": {metadata: public, authorize: map[string]string{"resource": base + "/mcp/crm"}},
		"a slash after the resource": {
			metadata: public, authorize: map[string]string{"resource": base}, refresh: map[string]string{"resource": base + "/"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := withRegistration(t)
			got := f.register(`{` + c.metadata + `"redirect_uris": ["` + cmp.Or(c.registered, callback) + `"]}`)
			var n registration
			if err := json.Unmarshal(got.Body.Bytes(), &n); err != nil || n.ID == "" {
				t.Fatalf("registration = %s, want a client id", got.Body)
			}
			ask := func(form url.Values) *reply {
				form.Set("client_id", n.ID) // The Python SDK sends client_id in the form as well as in the Authorization header.
				if n.Secret == "" {
					return f.post(PathToken, form).wants(t, "")
				}
				return f.withBasic(n.ID, n.Secret, form).wants(t, "")
			}
			redirect := cmp.Or(c.redirect, callback)
			query := map[string]string{"client_id": n.ID, "redirect_uri": redirect}
			maps.Copy(query, c.authorize)
			first := ask(url.Values{
				"grant_type": {grantCode}, "code": {f.approve(query)}, "code_verifier": {verifier}, "redirect_uri": {redirect},
			})
			form := valuesOf(c.refresh)
			form.Set("grant_type", grantRefresh)
			form.Set("refresh_token", first.RefreshToken)
			if before, after := f.accessToken(first), f.accessToken(ask(form)); after.Audience != before.Audience || len(after.Scopes) == 0 {
				t.Errorf("the refreshed token is %+v, want the audience and the scopes of %+v", after, before)
			}
		})
	}
}

func TestClientWithALostRegistrationIsToldToRegisterAgain(t *testing.T) {
	f := withRegistration(t)
	lost := map[string]string{"client_id": clientIDPrefix + "expired"}
	if got := f.renew("x", lost).wants(t, invalidClient); got.ResponseRecorder.Code != http.StatusUnauthorized {
		t.Errorf("status at the token endpoint = %d, want 401", got.ResponseRecorder.Code)
	}
	if _, err := f.Authorize(t.Context(), authorizeQuery(lost)); err == nil || !strings.Contains(err.Error(), "add it again") {
		t.Errorf("Authorize = %v, want advice for the user", err)
	}
}

func TestTokenRefreshCannotEscapeAConcurrentRevocation(t *testing.T) {
	f := newFixture(t)
	for range 20 {
		held := f.redeem(f.approve(nil), nil).wants(t, "").RefreshToken
		var refreshed *reply
		var both sync.WaitGroup
		both.Go(func() { refreshed = f.renew(held, nil) })
		both.Go(func() { f.post(PathRevoke, url.Values{"client_id": {appID}, "token": {held}}) })
		both.Wait()
		f.renew(cmp.Or(refreshed.RefreshToken, held), nil).wants(t, invalidGrant)
	}
}
