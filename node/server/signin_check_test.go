package server

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSignInAtAGoogleLikeProviderIsRefreshedEveryHour(t *testing.T) {
	t.Parallel()
	f := launch(t)
	c := newCallers(t, f)
	c.provider("corp", c.company, `,"scopes":["profile"]`)
	f.assertAdmin(f.admin(http.MethodGet, "/v1/identityproviders/corp", ""), http.StatusOK, "they must sign in daily")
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

func TestRemovedGroupEndsAfterARestartBetweenTheRefreshAndItsClaims(t *testing.T) {
	t.Parallel()
	f := launch(t)
	c := newCallers(t, f)
	var group atomic.Value // a string; "" makes the userinfo endpoint hang
	group.Store("staff")
	var isHanging atomic.Bool
	c.company.Behave(oauthtest.Behaviour{Metadata: func(m map[string]any) { m["userinfo_endpoint"] = c.company.Issuer() + "/userinfo" }})
	c.company.Put("/userinfo", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := group.Load()
		if name == "" {
			isHanging.Store(true)
			<-r.Context().Done()
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"sub":"alice","groups":[%q]}`, name)
	}))
	c.provider("corp", c.company, `,"scopes":["openid","offline_access"],"claims":{"groups":"groups"}`)
	c.browse().open("/login")
	waitForGroup := func(want string) {
		t.Helper()
		f.waitFor("a refresh with the group "+want, func() bool {
			user, ok := f.cluster.Read().User("corp#alice")
			return ok && user.ClaimsTime != 0 && slices.Equal(user.Groups, []string{want})
		})
	}
	waitForGroup("staff")

	group.Store("")
	signIn, _ := f.cluster.Read().Credential("@corp:user/corp#alice")
	f.apply(&raftfsm.RequestRefresh{Time: time.Now().UnixMilli(), Credential: signIn.ID, Generation: signIn.Generation})
	f.waitFor("the request for the claims", isHanging.Load)
	group.Store("alumni")
	f.restart()
	waitForGroup("alumni")
	if now, _ := f.cluster.Read().Credential(signIn.ID); now.Generation != signIn.Generation+2 {
		t.Errorf("the sign-in was refreshed %d times, want once before and once after the restart", now.Generation-signIn.Generation)
	}
}
