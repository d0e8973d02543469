package server

import (
	"net/http"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSignInAtAGoogleLikeProviderIsRefreshedEveryHour(t *testing.T) {
	t.Parallel()
	f := launch(t)
	c := newCallers(t, f)
	f.assertAdmin(f.admin(http.MethodGet, "/v1/identityproviders/corp", ""), http.StatusOK, "cannot learn that users have left")
	c.provider("corp", c.company, `,"authorizeParams":{"access_type":"offline"},"claims":{"groups":"groups"},"reuse":"non-rotating"`)
	c.apply("Policy", "policies/users", `{"cedar":"`+staffMayUseNotes+`"}`)
	c.company.Scope = "openid"
	c.company.setTokenLifetime(86400, true)
	c.company.setGroups([]string{"staff"})
	c.browse().open("/login")
	token := c.token("corp#alice").Token
	c.assertAllowed("notes", token)
	if prompts := c.company.Prompts(); prompts[0] != "consent" {
		t.Errorf("the prompt is %q, want consent, without which Google issues no refresh token", prompts[0])
	}

	wantCheckWithinAnHour := func() *raftfsm.Credential {
		t.Helper()
		signIn, ok := f.cluster.Read().Credential("@corp:user/corp#alice")
		if !ok || len(signIn.RefreshHash) == 0 || time.Until(time.UnixMilli(signIn.RefreshTime)) > time.Hour {
			t.Fatalf("the sign-in is %+v, want a refresh token and a refresh within an hour", signIn)
		}
		return signIn
	}
	wantCheckWithinAnHour()

	// Add an upstream that uses token exchange, so that every sign-in replaces the user's stored tokens. Then sign in without getting a
	// refresh token. The gateway must keep the old one for its hourly refresh.
	c.apply("Upstream", "upstreams/graph", `{"url":"`+c.notes.URL+`","credential":{"grant":"token_exchange","tokenURL":"`+
		c.notes.URL+`/token","clientID":"gateway","clientSecret":"secret"}}`)
	c.company.setTokenLifetime(86400, false)
	c.browse().open("/login")
	signIn := wantCheckWithinAnHour()

	// Refresh the sign-in. The response has no ID token and thus no groups, so the timestamp of the user's groups must not change.
	c.company.setTokenLifetime(86400, true)
	f.apply(&raftfsm.RequestRefresh{Time: time.Now().UnixMilli(), Credential: signIn.ID, Generation: signIn.Generation})
	var user *raftfsm.User
	f.waitFor("the claims of the refresh to be read", func() bool {
		user, _ = f.cluster.Read().User("corp#alice")
		return user.ClaimsTime != 0
	})
	if user.GroupsTime != user.LoginTime {
		t.Errorf("the groups are dated %d, want the time of the sign-in, %d", user.GroupsTime, user.LoginTime)
	}
	wantCheckWithinAnHour()
	f.assertAdmin(f.admin(http.MethodGet, "/v1/users/corp%23alice", ""), http.StatusOK, "pausesAt")
}
