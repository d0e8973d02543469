package authserver

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCodeIsRedeemedForTokens(t *testing.T) {
	f := newFixture(t)
	got := f.redeem(f.approve(map[string]string{"resource": base + "/mcp/crm", "scope": "mcp:tools"}), nil)
	token := f.accessToken(got)
	if token.User != "corp#alice" || token.Agent != raftfsm.AgentInteractive || token.Client != appID || token.Session != "corp#session" ||
		token.Audience != base+"/mcp/crm" ||
		got.Scope != "mcp:tools" || got.ExpiresIn != 3600 || got.TokenType != "Bearer" {
		t.Errorf("token = %+v, response = %s; want a 3600 s bearer token of alice's session for /mcp/crm", token, got.Body)
	}
	if a, ok := f.state.Read().Authorization(token.Authorization); !ok || a.ClientName != "An App" || token.Index < a.CreateIndex {
		t.Errorf("authorization = %+v, want it stored for \"An App\" no later than the token", a)
	}
	f.wait(time.Hour)
	if _, err := f.Verify(got.AccessToken); err == nil {
		t.Error("Verify accepted an expired token")
	}
	// OAuth 2.1 clients omit redirect_uri from the token request, and a loopback client may use any port.
	f.redeem(f.approve(map[string]string{"redirect_uri": "http://127.0.0.1:5000/cb"}), map[string]string{"redirect_uri": ""}).wants(t, "")
}

func TestInvalidCodeRedemptionsAreRefused(t *testing.T) {
	f := newFixture(t)
	f.document("/other.json", map[string]any{"client_id": "https://example.com/other.json", "redirect_uris": []string{callback}})
	code := f.approve(map[string]string{"resource": base + "/mcp/crm"})
	for name, change := range map[string]map[string]string{
		"another client":       {"client_id": "https://example.com/other.json"},
		"wrong verifier":       {"code_verifier": verifier + "x"},
		"no verifier":          {"code_verifier": ""},
		"another redirect URI": {"redirect_uri": callback + "x"},
		"another code":         {"code": code + "x"},
		"no code":              {"code": ""},
	} {
		if got := f.redeem(code, change); got.Code != invalidGrant {
			t.Errorf("%s: error code = %q, want invalid_grant", name, got.Code)
		}
	}
	// Asking for a broader resource than was authorized fails, but does not consume the code.
	f.redeem(code, map[string]string{"resource": base}).wants(t, invalidTarget)
	f.redeem(code, map[string]string{"client_secret": "x"}).wants(t, invalidClient)
	f.redeem(code, nil).wants(t, "")
	late := f.approve(nil)
	f.wait(codeLifetime + time.Second)
	f.redeem(late, nil).wants(t, invalidGrant)
}

func TestCodeReplayRevokesTheAuthorization(t *testing.T) {
	f := newFixture(t)
	code := f.approve(nil)
	first := f.redeem(code, nil).wants(t, "")
	f.redeem(code, nil).wants(t, invalidGrant)
	f.renew(first.RefreshToken, nil).wants(t, invalidGrant)
	if _, ok := f.state.Read().Authorization(f.accessToken(first).Authorization); ok {
		t.Error("the authorization still exists after its code was replayed")
	}
	// A third use of the authorization code must fail too, after the second use has revoked the tokens.
	f.redeem(code, nil).wants(t, invalidGrant)
}

func TestAuthorizationCodesAndRefreshTokensStopWorkingWhenAccessIsRevoked(t *testing.T) {
	for name, end := range map[string]raftfsm.Command{
		"user revoked":    &raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUser, Subject: "corp#alice"}},
		"user disabled":   &raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "a1", IdP: "corp", UserName: "alice", User: "corp#alice"}},
		"session ended":   &raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeSession, Subject: "corp#session"}},
		"agent revoked":   &raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeAgent, Subject: raftfsm.AgentInteractive}},
		"another agent's": &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "AppAgent", Clients: []string{appID}}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			refresh := f.redeem(f.approve(nil), nil).wants(t, "").RefreshToken
			code := f.approve(nil)
			f.state.Must(end)
			f.redeem(code, nil).wants(t, invalidGrant)
			f.renew(refresh, nil).wants(t, invalidGrant)
		})
	}
}

func TestUserRevokedDuringConsentGetsNoToken(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUser, Subject: "corp#alice"}})
	f.redeem(f.approveFrom("", nil), nil).wants(t, invalidGrant)
}

func TestRefreshRotatesTheToken(t *testing.T) {
	f := newFixture(t)
	first := f.redeem(f.approve(nil), nil).wants(t, "")
	next := f.renew(first.RefreshToken, map[string]string{"resource": base + "/mcp/crm", "scope": "mcp:tools"})
	if token := f.accessToken(next); token.Audience != base+"/mcp/crm" || next.Scope != "mcp:tools" ||
		next.RefreshToken == first.RefreshToken {
		t.Errorf("token = %+v, response = %s; want /mcp/crm, mcp:tools and a new refresh token", token, next.Body)
	}
	// Refresh three times, each shortly before the sign-in would expire from disuse. These refreshes name no scope, so they must get all the
	// originally granted scopes (RFC 6749 section 6).
	for range 3 {
		f.wait(authorizationIdleTimeout - time.Hour)
		next = f.renew(next.RefreshToken, nil)
		if token := f.accessToken(next); token.Audience != base || len(token.Scopes) != 3 {
			t.Errorf("token = %+v, want the base URL as the audience and all 3 scopes", token)
		}
	}
	f.wait(authorizationIdleTimeout + time.Second)
	f.renew(next.RefreshToken, nil).wants(t, invalidGrant)
}

func TestConcurrentRefreshesWithOneTokenBothSucceed(t *testing.T) {
	f := newFixture(t)
	shared := f.redeem(f.approve(nil), nil).wants(t, "").RefreshToken
	var one, two *reply
	var both sync.WaitGroup
	both.Go(func() { one = f.renew(shared, nil) })
	both.Go(func() { two = f.renew(shared, nil) })
	both.Wait()
	f.wait(time.Hour)
	for _, r := range []*reply{one, two} {
		f.renew(r.wants(t, "").RefreshToken, nil).wants(t, "")
	}
}

func TestRefreshReplayRevokesTheAuthorization(t *testing.T) {
	f := newFixture(t)
	stolen := f.redeem(f.approve(nil), nil).wants(t, "").RefreshToken
	next := f.renew(stolen, nil).wants(t, "").RefreshToken
	next = f.renew(next, nil).wants(t, "").RefreshToken
	f.wait(time.Minute)
	f.renew(stolen, nil).wants(t, invalidGrant)
	f.renew(next, nil).wants(t, invalidGrant)
}

func TestRefreshTokenReuseDoesNotSignOutAWebAppWithAClientSecret(t *testing.T) {
	f := withRegistration(t)
	client := f.registered(strings.Replace(publicClient, `"none"`, `"client_secret_post"`, 1))
	stale := f.redeem(f.approve(map[string]string{"client_id": client["client_id"]}), client).wants(t, "").RefreshToken
	newest := f.renew(stale, client).wants(t, "").RefreshToken
	// The old refresh token is accepted the first time, because the client might have missed the response with its replacement. Once the
	// replacement has been used, the old token must be refused.
	for _, want := range []string{"", invalidGrant} {
		f.wait(time.Minute)
		f.renew(stale, client).wants(t, want)
		newest = f.renew(newest, client).wants(t, "").RefreshToken
	}
	// Without client authentication, a refresh token is refused and does not trigger reuse detection.
	for _, token := range []string{stale, newest} {
		f.renew(token, map[string]string{"client_id": client["client_id"]}).wants(t, invalidClient)
	}
	if got := strings.Count(f.log.String(), "presented a replaced refresh token"); got != 1 {
		t.Errorf("the log has %d warnings of a replaced token, want 1:\n%s", got, f.log)
	}
}

func TestRefreshTokenReuseSignsOutADesktopAppEvenIfItHasAClientSecret(t *testing.T) {
	for _, address := range []string{"http://127.0.0.1/callback", "https://localhost/callback", "com.example.editor:/callback"} {
		t.Run(address, func(t *testing.T) {
			f := withRegistration(t)
			client := f.registered(strings.NewReplacer(`"none"`, `"client_secret_post"`, callback, address).Replace(publicClient))
			client["redirect_uri"] = address
			code := f.approve(map[string]string{"client_id": client["client_id"], "redirect_uri": address})
			own := f.redeem(code, client).wants(t, "").RefreshToken
			copied := f.renew(own, client).wants(t, "").RefreshToken
			copied = f.renew(copied, client).wants(t, "").RefreshToken
			f.wait(time.Minute)
			f.renew(own, client).wants(t, invalidGrant)
			f.renew(copied, client).wants(t, invalidGrant)
		})
	}
}

func TestTokenRefreshCanBeRetriedAfterALostResponse(t *testing.T) {
	f := newFixture(t)
	held := f.redeem(f.approve(nil), nil).wants(t, "").RefreshToken
	lost := f.renew(held, nil).wants(t, "").RefreshToken
	f.wait(48 * time.Hour)
	next := f.renew(held, nil).wants(t, "").RefreshToken
	next = f.renew(next, nil).wants(t, "").RefreshToken
	// Now the refresh token from the lost response is used after all. That suggests theft, so the client's current token must stop working
	// too.
	f.renew(lost, nil).wants(t, invalidGrant)
	f.renew(next, nil).wants(t, invalidGrant)
}

func TestInvalidRefreshRequestsAreRefused(t *testing.T) {
	f := newFixture(t)
	f.document("/other.json", map[string]any{"client_id": "https://example.com/other.json", "redirect_uris": []string{callback}})
	refresh := f.redeem(f.approve(map[string]string{"scope": "mcp:tools"}), nil).wants(t, "").RefreshToken
	f.renew(strings.Replace(refresh, ".", "x.", 1), nil).wants(t, invalidGrant)
	f.renew("spr_oa-x_y", nil).wants(t, invalidGrant)
	f.renew("x", nil).wants(t, invalidGrant)
	f.renew(refresh, map[string]string{"client_id": "https://example.com/other.json"}).wants(t, invalidGrant)
	f.renew(refresh, map[string]string{"scope": "mcp:resources"}).wants(t, invalidScope)
	f.wait(time.Minute)
	// The refresh token must still work, because refused requests do not consume it.
	f.renew(refresh, nil).wants(t, "")
}
