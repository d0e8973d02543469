package server

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCallsOnAllNodesShareOneTokenRefresh_Long(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	p := newPeople(t, onlyModernEra, g.all()...)
	alice := p.token("corp#alice")
	release, held := make(chan struct{}), make(chan struct{}, 8)
	p.at.configure(func(i *issuer) {
		i.Lifetime = 2
		i.hold = release
		i.held = held
	})
	newBrowser(t, p.idp, g.e).connect("/connect/crm")
	p.waitForReplication()
	select {
	case <-held:
		// The leader has begun to refresh the token ahead of its expiry, and the fake authorization server is holding that request.
	case <-time.After(waitTimeout):
		t.Fatal("timed out waiting for a refresh")
	}
	c := p.credential("corp#alice")
	g.a.waitFor("the access token to expire", func() bool { return time.Now().UnixMilli() >= c.ExpireTime })
	var calls sync.WaitGroup
	for _, n := range g.all() {
		for range 5 {
			calls.Go(func() {
				resp, err := p.rt.RoundTrip(n.modern("crm", "1", "t", "{}", "Authorization", "Bearer "+alice.Token))
				if err != nil {
					t.Error(err)
					return
				}
				defer resp.Body.Close()
				var body bytes.Buffer
				_, err = body.ReadFrom(resp.Body)
				if err != nil || !strings.Contains(body.String(), `"done"`) {
					t.Errorf("%s: got %s (error %v), want the result done", n.ID(), body.String(), err)
				}
			})
		}
	}
	p.at.configure(func(i *issuer) { i.Lifetime, i.hold = 3600, nil })
	close(release)
	calls.Wait()
	p.at.Lock()
	renewals := p.at.Renewals
	p.at.Unlock()
	assertThat(t, "1 refresh", renewals == 1, renewals)
	p.at.assertNoTokenReused()
	p.assertNoTokenLeaked()
}

func TestRefreshContinuesAfterTheLeaderCrashes_Long(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	p := newPeople(t, onlyModernEra, g.all()...)
	alice := p.token("corp#alice")
	p.at.configure(func(i *issuer) { i.Lifetime = 3 })
	newBrowser(t, p.idp, g.b).connect("/connect/crm")
	p.waitForReplication()
	first := p.credential("corp#alice").Generation
	g.a.waitFor("a refresh", func() bool { return p.credential("corp#alice").Generation > first })
	g.a.lead()
	if err := g.a.Kill(); err != nil {
		t.Fatal(err)
	}
	left := []*fixture{g.b, g.c, g.e}
	g.b.waitFor("another leader", func() bool { return slices.ContainsFunc(left, func(n *fixture) bool { return n.cluster.Leads() }) })
	was, _ := g.b.cluster.Read().Credential("crm:user/corp#alice")
	g.b.waitFor("a refresh by the next leader", func() bool {
		c, _ := g.b.cluster.Read().Credential("crm:user/corp#alice")
		return c.Generation >= was.Generation+2
	})
	p.at.configure(func(i *issuer) { i.Lifetime = 3600 })
	p.nodes = left
	p.assertServed(alice.Token)
	// Users can also sign in and connect accounts under the new leader.
	b := newBrowser(t, p.idp, g.c)
	b.connect("/connect/crm")
	b.assertPage(b.press(b.open("/connect"), "disconnect"), http.StatusOK, "Disconnected.")
	p.assertAskedToConnect(alice)
	p.at.assertNoTokenReused()
	p.assertNoTokenLeaked()
}

// A node crashes while it refreshes a user's token. Callers must be told within seconds when to retry. They must not be asked to
// reconnect, because the token may still be good. A second crash costs the cluster its majority, and then even a user without an account
// is told to retry, because no node can be sure that the account is missing.
func TestCallersGetARetryTimeWhileNodesCrash_Long(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	p := newPeople(t, onlyModernEra, g.all()...)
	alice, bob := p.token("corp#alice"), p.token("corp#bob")
	p.at.configure(func(i *issuer) { i.Lifetime = 5 })
	newBrowser(t, p.idp, g.e).connect("/connect/crm")
	p.waitForReplication()
	g.a.lead()
	c, now := p.credential("corp#alice"), time.Now()
	// Record a token refresh in progress at the node "b", as if that node had begun it while it was the leader.
	g.a.apply(&raftfsm.BeginRefresh{
		Time: now.UnixMilli(), Credential: c.ID, Generation: c.Generation, Attempt: refresh.NewAttemptID(), Node: "b",
		Deadline: now.Add(time.Minute).UnixMilli(),
	})
	if err := g.b.Kill(); err != nil {
		t.Fatal(err)
	}
	g.a.waitFor("the access token to expire", func() bool { return time.Now().UnixMilli() >= c.ExpireTime })
	var calls sync.WaitGroup
	for _, n := range []*fixture{g.a, g.c, g.e} {
		calls.Go(func() {
			asked := time.Now()
			body := p.call(n, alice.Token, "t")
			assertThat(t, "a response from "+n.ID()+" within 15 seconds", time.Since(asked) < 15*time.Second, time.Since(asked))
			assertThat(t, "a retry time from "+n.ID(), strings.Contains(body, "call again in"), body)
		})
	}
	calls.Wait()
	if err := g.c.Kill(); err != nil {
		t.Fatal(err)
	}
	made, _, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range []*fixture{g.a, g.e} {
		resp, body := n.do(p.rt, n.modern("crm", "1", "t", "{}", "Authorization", "Bearer "+made.ExposeString()))
		assertThat(t, "503 from "+n.ID()+" for an unknown token", resp.StatusCode == http.StatusServiceUnavailable, resp.StatusCode, body)
		body = p.callOnce(n, bob.Token, "t")
		assertThat(t, "error 1002 from "+n.ID()+" for a user without an account", strings.Contains(body, `"code":1002`), body)
	}
	b := newBrowser(t, p.idp, g.e)
	b.assertPage(
		b.open(publicAddress+"/callback?code=x&state=y"), http.StatusServiceUnavailable,
		`href="/callback?code=x&amp;state=y">Load this page again`,
	)
}

func TestEachUserHasOwnSessionAndTokenAtLegacyUpstreams(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyLegacyEra, f)
	alice, bob := p.token("corp#alice"), p.token("corp#bob")
	b := newBrowser(t, p.idp, f)
	b.connect(p.assertAskedToConnect(alice))
	p.assertServed(alice.Token)
	ofAlice := p.at.last().Access
	p.assertAskedToConnect(bob)
	p.idp.Behave(signInBehaviour("bob"))
	newBrowser(t, p.idp, f).connect("/connect/crm")
	p.assertServed(bob.Token)
	p.assertServed(alice.Token)
	ofBob := p.at.last().Access
	var began, called []string
	for _, s := range p.crm.got("") {
		switch s.Method {
		case "initialize":
			began = append(began, s.Header.Get("Authorization"))
		case "tools/call":
			called = append(called, s.Header.Get("Authorization"))
		}
	}
	assertThat(t, "one session each with alice's and bob's token",
		slices.Equal(began, []string{"Bearer " + ofAlice, "Bearer " + ofBob}), len(began))
	assertThat(t, "calls with the tokens of alice, bob and alice",
		slices.Equal(called, []string{"Bearer " + ofAlice, "Bearer " + ofBob, "Bearer " + ofAlice}), len(called))
	link := p.link(p.call(f, alice.Token, "write"))
	assertThat(t, "the scopes \"read write\" in the link", query(t, link, "scope") == "read write", link)
	b.connect(link)
	body := p.call(f, alice.Token, "write")
	assertThat(t, "a report that the session of the earlier connection is lost", strings.Contains(body, lossReport), body)
	body = p.call(f, alice.Token, "write")
	assertThat(t, "the call to succeed after the consent", strings.Contains(body, `"done"`), body)
	p.assertNoTokenLeaked()
}

// The test searches everything that a node writes for tokens, codes and the client secret.
func TestUserSecretsDoNotLeak(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	alice := p.token("corp#alice")
	b := newBrowser(t, p.idp, f)
	b.connect(p.assertAskedToConnect(alice))
	p.assertServed(alice.Token)
	p.at.configure(func(i *issuer) { i.Families[0].Access = "access-that-nobody-has" })
	p.assertServed(alice.Token)
	b.assertPage(b.press(b.open("/connect/crm"), "connect"), http.StatusOK, "for you now")
	b.assertPage(b.open(publicAddress+"/callback?code=made-up&state=made-up"), http.StatusBadRequest, "This sign-in is unknown")
	for _, path := range []string{
		"/v1/credentials", "/v1/users", "/v1/upstreams", "/v1/identityproviders", "/v1/audit?limit=5000", "/v1/status",
	} {
		a := f.assertAdmin(f.admin(http.MethodGet, path, ""), http.StatusOK, "")
		_, _ = p.rt.all.Write([]byte(a.body))
	}
	secrets := p.secrets()
	asked := p.at.request()
	secrets["the state of a flow"] = asked.Get("state")
	secrets["the secret at the identity provider"] = oauthtest.ClientSecret
	var snapshot bytes.Buffer
	if err := f.cluster.State().Snapshot().Write(&snapshot); err != nil {
		t.Fatal(err)
	}
	places := map[string][]byte{"a snapshot": snapshot.Bytes(), "an answer": []byte(p.rt.all.String()), "the log": []byte(f.logs.String())}
	f.stop()
	readFiles(t, f.cfg.DataDir, places)
	for place, data := range places {
		if what, how, found := secrets.find(data); found {
			t.Errorf("%s leaks in %s (%s)", what, place, how)
		}
	}
	assertThat(t, "alice's credential to be active", p.credential("corp#alice").State == raftfsm.CredentialActive)
}

func TestOperatorCanForceATokenRefreshWhileRefreshesArePausedAfterAFailure_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	bob := p.token("corp#bob")
	newBrowser(t, p.idp, f).connect("/connect/crm")
	p.idp.Behave(signInBehaviour("bob"))
	newBrowser(t, p.idp, f).connect("/connect/crm")
	var isDown atomic.Bool
	p.at.Put(oauthtest.Token, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isDown.Load() || r.PostFormValue("grant_type") != "refresh_token" {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		p.at.ServeToken(w, r)
	}))
	refresh := func(user string) adminResponse {
		return f.admin(http.MethodPost, "/v1/credentials/"+url.PathEscape("crm:user/"+user)+"/refresh", "")
	}
	isDown.Store(true)
	f.assertAdmin(refresh("corp#alice"), http.StatusOK, `"outcome":"lost"`)
	isDown.Store(false)
	p.at.configure(func(i *issuer) { i.Families[1].Access = "withdrawn" })
	body := p.call(f, bob.Token, "t")
	assertThat(t, "an error that says that refreshes are paused", strings.Contains(body, "token refreshes are paused"), body)
	f.assertAdmin(refresh("corp#bob"), http.StatusOK, `"outcome":"renewed"`)
	p.assertServed(bob.Token)
}

func TestOperatorCanForceANewTokenExchange(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	x := newExchanger(t, p.at)
	p.apply("Upstream", "upstreams/crm", fmt.Sprintf(
		`{"url":"%s/mcp","userData":true,"credential":{"grant":"token_exchange","tokenURL":%q,"clientID":"gateway",`+
			`"clientSecret":"gateway secret"}}`, p.crm.URL, x.URL))
	alice, b := p.token("corp#alice"), newBrowser(t, p.idp, f)
	b.assertPage(b.open(p.link(p.call(f, alice.Token, "t"))), http.StatusOK, "Alice Example")
	p.assertServed(alice.Token)
	path := "/v1/credentials/" + url.PathEscape("crm:user/corp#alice") + "/refresh"
	f.assertAdmin(f.admin(http.MethodPost, path, ""), http.StatusOK, `"outcome":"renewed"`)
	assertThat(t, "2 token exchanges", len(x.requests()) == 2, len(x.requests()))
	p.at.configure(func(i *issuer) { i.Families[0].Access = "withdrawn" })
	p.assertServed(alice.Token)
	assertThat(t, "the call to use the new token, without a third exchange", len(x.requests()) == 2, len(x.requests()))
}

func TestOperatorCanForceARefreshOfAClientCredentialsToken(t *testing.T) {
	t.Parallel()
	f, u := launch(t), newScriptedUpstream(t, onlyModernEra, serveSuccess)
	var issuedTokens atomic.Int32
	var isDown atomic.Bool
	tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if isDown.Load() {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		writeJSON(w, http.StatusOK, fmt.Sprintf(`{"access_token":"token-%d","token_type":"Bearer","expires_in":3600}`, issuedTokens.Add(1)))
	}))
	t.Cleanup(tokens.Close)
	f.assertAdmin(f.put("upstreams/crm", fmt.Sprintf(
		`{"url":%q,"credential":{"grant":"client_credentials","tokenURL":%q,"clientID":"c","clientSecret":"s"}}`, u.URL, tokens.URL,
	)), http.StatusCreated, "")
	callUses := func(token string) {
		t.Helper()
		_, body := f.do(f.protocols()["HTTP/2.0"], f.modern("crm", "1", "t", "{}"))
		calls := u.got("tools/call")
		sent := calls[len(calls)-1].Header.Get("Authorization")
		assertThat(t, "a call with "+token, strings.Contains(body, `"done"`) && sent == "Bearer "+token, sent, body)
	}
	callUses("token-1")
	// An operator forces three refreshes, of which the second fails. The third must run at once, despite the backoff after that failure.
	for _, step := range []struct {
		isDown         bool
		outcome, token string
	}{{false, "renewed", "token-2"}, {true, "failed", "token-2"}, {false, "renewed", "token-3"}} {
		isDown.Store(step.isDown)
		f.assertAdmin(f.admin(http.MethodPost, "/v1/credentials/crm:gateway/refresh", ""), http.StatusOK, `"outcome":"`+step.outcome+`"`)
		callUses(step.token)
	}
}
