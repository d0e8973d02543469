package server

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Every node must refuse the user by the time the identity provider gets its response.
func TestDeprovisionedUserHasNoAccessOnAnyNode_Long(t *testing.T) {
	t.Parallel()
	staff := newStaff(t)
	var held []*oauthtest.Family
	for i, w := range ways() {
		t.Run(w.name, func(t *testing.T) {
			c := staff.forSubtest(t)
			held = append(held, testUserLeavesAndReturns(c, c.nodes[i%3], c.nodes[(i+1)%3], w))
		})
	}
	t.Run("logout", func(t *testing.T) { testSignOutAtTheProvider(staff.forSubtest(t)) })
	t.Run("invalid_grant", func(t *testing.T) { testRefusedSignInRefresh(staff.forSubtest(t)) })
	t.Run("on the way in", func(t *testing.T) { testDeprovisioningWhileGainingAccess(staff.forSubtest(t)) })
	t.Run("what is said twice", func(t *testing.T) { testReplayedRevocation(staff.forSubtest(t)) })
	t.Run("credentials are revoked at their server", func(t *testing.T) {
		for _, f := range held {
			staff.forSubtest(t).waitForIssuerRevocation(f)
		}
	})
}

// testUserLeavesAndReturns deprovisions a user through one node and reinstates them through another. It returns the upstream tokens
// that the user had before.
func testUserLeavesAndReturns(c *callers, n, next *fixture, w way) (held *oauthtest.Family) {
	c.t.Helper()
	l, colleague := c.hire(next), c.hire(n)
	a := c.fullAccess(l)
	stays := c.token(colleague.user()).Token
	w.report(c, n, l)
	nothingLeft := func() {
		for kind := range a.tokens {
			c.assertAccessRevoked(a, kind)
		}
		assertThat(c.t, "the browser to be signed out on all nodes", c.countSignedInNodes(a.browser) == 0)
		a.app.renew(next, "invalid_grant", a.refresh)
	}
	nothingLeft()
	c.assertAllowed("notes", stays)

	if w.reinstate != nil {
		c.company.setNextSignIn(l.name, l.sid)
		b := c.browse()
		b.assertPage(b.open("/login"), http.StatusForbidden, "You have no access")
		w.reinstate(c, next, l)
		c.waitForReplication()
	}
	// A reinstated user can call with a new token, but all their earlier tokens stay revoked.
	fresh := c.token(l.user()).Token
	c.assertAllowed("notes", fresh)
	nothingLeft()
	b := c.browse()
	if w.hasGrace {
		b.assertPage(b.open("/login"), http.StatusOK, "Connected.")
		c.revokeAccess("user", l.user()) // destroys the accounts, as the other ways have done
	} else {
		b.assertPage(b.open("/login"), http.StatusOK, ">Disconnected.<")
	}
	return a.held
}

// testSignOutAtTheProvider checks that by default a sign-out at the identity provider revokes only the user's browser sessions. If the
// gateway is configured to treat a sign-out as leaving the company, it revokes all of the user's access.
func testSignOutAtTheProvider(c *callers) {
	l := c.hire(c.nodes[0])
	a := c.fullAccess(l)
	elsewhere := *l
	elsewhere.sid = "another " + l.sid
	other := c.fullAccess(&elsewhere)
	goesOn := func() {
		c.t.Helper()
		for _, all := range []*userAccessSet{a, other} {
			for kind, token := range all.tokens {
				c.assertAllowed("notes", token)
				select {
				case line, open := <-all.streams[kind].lines:
					c.t.Errorf("the stream of a %s received %q (open = %v), want it undisturbed", kind, line, open)
				default:
				}
			}
		}
	}
	c.logsOut(c.nodes[1], map[string]any{"sid": l.sid})
	c.waitForReplication()
	assertThat(c.t, "the browser to be signed out on all nodes", c.countSignedInNodes(a.browser) == 0)
	assertThat(c.t, "the other browser to stay signed in", c.countSignedInNodes(other.browser) == len(c.nodes))
	goesOn()
	c.logsOut(c.nodes[1], map[string]any{"sub": l.name})
	c.waitForReplication()
	assertThat(c.t, "the other browser to be signed out too", c.countSignedInNodes(other.browser) == 0)
	goesOn()

	spec := `,"provisioning":{"token":"` + provisioningToken + `"}`
	c.provider("corp", c.company, spec+`,"logout":"user"`)
	c.logsOut(c.nodes[2], map[string]any{"sub": l.name})
	for _, all := range []*userAccessSet{a, other} {
		for kind := range all.tokens {
			c.assertAccessRevoked(all, kind)
		}
		all.app.renew(c.nodes[2], "invalid_grant", all.refresh)
	}
	c.provider("corp", c.company, spec)
}

// testRefusedSignInRefresh simulates an ordinary logout at the identity provider, which then refuses to refresh a sign-in without the scope
// offline_access. The user's tokens must keep working. Only calls that need a token exchange must ask for a new sign-in.
func testRefusedSignInRefresh(c *callers) {
	c.company.Lock()
	c.company.Scope = "openid"
	c.company.Unlock()
	c.apply("Upstream", "upstreams/hr", `{"url":"`+c.notes.URL+`/hr","userData":true,"credential":{"grant":"token_exchange","tokenURL":"`+
		c.notes.URL+`","clientID":"gateway","clientSecret":"secret"}}`)
	l := c.hire(c.nodes[0])
	c.company.setTokenLifetime(2, true)
	a := c.fullAccess(l)
	c.company.setTokenLifetime(2, false)
	id := raftfsm.CredentialID(raftfsm.IdentityUpstream("corp"), raftfsm.UserSubject(l.user()))
	lead := c.nodes[0].forSubtest(c.t)
	signIn, _ := lead.cluster.Read().Credential(id)
	// Refresh the user's sign-in now, instead of waiting for the gateway's hourly check.
	lead.apply(&raftfsm.RequestRefresh{Time: time.Now().UnixMilli(), Credential: id, Generation: signIn.Generation})
	for _, n := range c.nodes {
		n.forSubtest(c.t).waitFor("the end of the sign-in", func() bool {
			identity, ok := n.cluster.Read().Credential(id)
			return ok && identity.State == raftfsm.CredentialEnded
		})
	}
	for _, token := range a.tokens {
		c.assertAllowed("notes", token)
	}
	if _, body := c.callTool(c.nodes[1], "hr", a.tokens[gatewayToken]); !strings.Contains(body, "/login") {
		c.t.Errorf("a call that needs the sign-in returned %s, want a sign-in link", body)
	}
	// Revoke the user at the end, to close the streams that this subtest has opened.
	c.revokeAccess("user", l.user())
	for kind := range a.tokens {
		c.assertAccessRevoked(a, kind)
	}
}

// testDeprovisioningWhileGainingAccess deprovisions users in the middle of a sign-in or another OAuth flow, which must then fail.
func testDeprovisioningWhileGainingAccess(c *callers) {
	leaves := ways()[0]
	app := c.newApp(c.nodes[1])
	arrives := func() (*leaver, *browser) {
		l := c.hire(c.nodes[0])
		c.company.setNextSignIn(l.name, l.sid)
		return l, c.browse()
	}
	// leavesAt deprovisions the user just before their browser requests the given path.
	leavesAt := func(path string, l *leaver, b *browser) {
		b.to = func(at string) *fixture {
			if strings.HasPrefix(at, path) && l.account != "" {
				leaves.report(c, c.nodes[2], l)
				l.account = ""
			}
			return c.nodes[1]
		}
	}
	l, b := arrives()
	leavesAt("/callback", l, b)
	b.assertPage(b.open("/login"), http.StatusForbidden, "You have no access")

	l, b = arrives()
	consent := b.open("/connect/crm")
	leavesAt("/callback", l, b)
	p := b.press(consent, "connect")
	assertThat(c.t, "4xx and no credential for a connection begun before the user left",
		p.StatusCode/100 == 4 && c.credential(l.user()).ID == "", p.StatusCode, p.text)

	l, b = arrives()
	consent = b.open(app.address(nil))
	leavesAt("/oauth/authorize", l, b)
	p = b.press(consent, "approve")
	assertThat(c.t, "4xx and no approval for a consent begun before the user left",
		p.StatusCode/100 == 4 && app.answer() == nil, p.StatusCode, p.text)

	l, b = arrives()
	code := app.code(b)
	leaves.report(c, c.nodes[2], l)
	app.redeem(c.nodes[1], "invalid_grant", code, nil)
}

// testReplayedRevocation checks that replaying a revocation, at any node, does not end access that was granted afterwards.
func testReplayedRevocation(c *callers) {
	l := c.hire(c.nodes[0])
	bearer := "Bearer " + c.universalLogout()
	for _, said := range []struct {
		path, body, kind string
		first, again     int
	}{
		{"/idp/corp/events", c.securityEvent(l, sessionRevoked), "application/secevent+jwt", http.StatusAccepted, http.StatusAccepted},
		{pathRevocation, c.subjectOf(l), "application/json", http.StatusNoContent, http.StatusUnauthorized},
	} {
		old := c.token(l.user()).Token
		resp, got := c.send(c.nodes[0], http.MethodPost, said.path, said.body, "Content-Type", said.kind, "Authorization", bearer)
		assertThat(c.t, "the expected status for the first request to "+said.path, resp.StatusCode == said.first, resp.StatusCode, got)
		c.assertTokenRefused("notes", old, "revoked")
		fresh := c.token(l.user()).Token
		for _, n := range c.nodes {
			resp, got := c.send(n, http.MethodPost, said.path, said.body, "Content-Type", said.kind, "Authorization", bearer)
			assertThat(c.t, "the expected status for the repeated request to "+said.path, resp.StatusCode == said.again, resp.StatusCode, got)
		}
		c.assertAllowed("notes", fresh)
	}
}

// The test measures how long the gateway takes to confirm a user's deprovisioning. After that response, every node refuses the user.
func TestDeprovisioningIsFast_Long(t *testing.T) {
	t.Parallel()
	const each = 22 // the number of users who are deprovisioned by each method
	c := newStaff(t)
	all := ways()
	type trial struct {
		*leaver
		tokens []string
	}
	trials := make([]trial, each*len(all))
	c.atOnce(len(trials), func(i int) {
		l := c.hire(c.nodes[i%3])
		trials[i] = trial{l, []string{c.token(l.user()).Token, c.company.access(l.name, nil)}}
		for _, token := range trials[i].tokens {
			c.assertAllowed("notes", token)
		}
	})
	if t.Failed() {
		return
	}
	took := make([]time.Duration, len(trials))
	for i, l := range trials {
		began := time.Now()
		all[i%len(all)].report(c, c.nodes[i/len(all)%3], l.leaver)
		took[i] = time.Since(began)
		c.atOnce(len(l.tokens)*len(c.nodes), func(k int) {
			n := c.nodes[k%len(c.nodes)]
			if resp, body := c.callTool(n, "notes", l.tokens[k/len(c.nodes)]); resp.StatusCode != http.StatusUnauthorized {
				t.Errorf("%s: %s still answers a call with %d %s, want 401", all[i%len(all)].name, n.ID(), resp.StatusCode, body)
			}
		})
	}
	slices.Sort(took)
	t.Logf(
		"access ends on 3 nodes within %s (p50), %s (p99), %s at the most of %d trials", took[len(took)/2], took[len(took)*99/100],
		took[len(took)-1], len(took),
	)
}

// atOnce calls the given function n times, with up to 8 calls running in parallel.
func (c *callers) atOnce(n int, do func(i int)) {
	var busy sync.WaitGroup
	turns := make(chan struct{}, 8)
	for i := range n {
		turns <- struct{}{}
		busy.Go(func() {
			defer func() { <-turns }()
			do(i)
		})
	}
	busy.Wait()
}
