package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

func TestUsersCanConnectTheirAccountsThroughAnyNode_Long(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	p := newPeople(t, onlyModernEra, g.all()...)
	for _, part := range []struct {
		name string
		test func(*testing.T, *people, group)
	}{
		{"connect", testConnectingThroughAnyNode},
		{"other users", testOtherUsersAreNotConnected},
		{"disconnect", testDisconnectAppliesOnEveryNode},
		{"revoke", testRevocationAppliesOnEveryNode},
		{"refresh through followers", testExpiredTokensAreRenewedThroughFollowers},
		{"upstream refuses", testRefusedTokenIsRenewedOnce},
		{"leader changes", testRenewalContinuesWithTheNextLeader},
		{"delete", testDeletingTheUpstreamRevokesItsTokens},
	} {
		if !t.Run(part.name, func(t *testing.T) {
			g.a.forSubtest(t).lead()
			inPart := *p
			inPart.t = t
			part.test(t, &inPart, g.in(t))
		}) {
			break // each subtest depends on the previous one
		}
	}
	p.at.assertNoTokenReused()
	p.assertNoTokenLeaked()
}

func testConnectingThroughAnyNode(t *testing.T, p *people, g group) {
	alice := p.token("corp#alice")
	link := p.assertAskedToConnect(alice)
	b := newBrowser(t, p.idp, g.b)
	// The OAuth flow starts at one Raft follower and finishes at another. The browser never contacts the leader.
	b.to = func(path string) *fixture {
		if strings.HasPrefix(path, "/callback") {
			return g.c
		}
		return g.b
	}
	consent := b.open(link)
	for _, says := range []string{
		"The agent <strong>A</strong> asks", "Signed in as <strong>Alice Example", "<code>read</code>", strings.TrimPrefix(p.at.URL, "http://"),
	} {
		b.assertPage(consent, http.StatusOK, says)
	}
	b.assertPage(b.press(consent, "connect"), http.StatusOK, "can use <strong>crm</strong> for you now")
	asked := p.at.request()
	if asked.Get("scope") != "read" || asked.Get("resource") != p.crm.URL+"/mcp" ||
		!strings.HasPrefix(asked.Get("redirect_uri"), publicAddress+"/callback/") {
		t.Errorf("authorization request = %v, want scope read, the upstream's resource and the gateway's callback", asked)
	}
	p.waitForReplication()
	p.assertServed(alice.Token)
	b.to = func(string) *fixture { return g.e }
	b.assertPage(b.open("/connect"), http.StatusOK, "Connected")

	for _, n := range g.all() {
		uses := p.uses(n)
		if len(uses) != 1 || uses[0].User != "corp#alice" || uses[0].Token != alice.ID || uses[0].Credential != "crm:user/corp#alice" ||
			uses[0].Generation != 1 {
			t.Errorf("%s recorded %+v, want one use of alice's credential in generation 1", n.ID(), uses)
			continue
		}
		assertThat(t, "the outcome on "+n.ID()+" recorded for corp#alice", n.outcome(uses[0].ID).User == "corp#alice")
		b.assertPage(b.open("/calls"), http.StatusOK, uses[0].ID)
	}
	b.assertPage(b.open("/calls"), http.StatusOK, ">succeeded<")
	b.assertPage(b.open("/servers"), http.StatusOK, ">working<")
	for _, s := range p.crm.got("tools/call") {
		if _, _, found := (canaries{"gateway token": alice.Token}).find([]byte(s.Header.Get("Authorization") + s.Body)); found {
			t.Error("the agent's own token reached the upstream")
		}
	}
	p.assertNoTokenLeaked()
}

func testOtherUsersAreNotConnected(t *testing.T, p *people, g group) {
	bob := p.token("corp#bob")
	link := p.assertAskedToConnect(bob)
	nobody := p.token("")
	for _, n := range g.all() {
		a := decode(t, p.call(n, nobody.Token, "t"))
		assertThat(
			t, "error 1003 \"this token has no user\" from "+n.ID(),
			a.Error.Code == 1003 && strings.Contains(a.text(), "this token has no user"), a.text(),
		)
	}
	// Alice must not be able to use the link that was made for connecting Bob's account.
	b := newBrowser(t, p.idp, g.c)
	b.assertPage(b.open(link), http.StatusForbidden, "acts for a different user")
	b.assertPage(b.open("/connect/crm?token="+nobody.ID), http.StatusForbidden, "token has no user")
	b.assertPage(b.open("/connect/crm?token=made-up"), http.StatusGone, "This link is no longer valid")
	b.assertPage(b.open("/connect/elsewhere"), http.StatusNotFound, "nothing to connect")

	p.idp.Behave(signInBehaviour("bob"))
	other := newBrowser(t, p.idp, g.e)
	other.connect(link)
	p.waitForReplication()
	p.assertServed(bob.Token)
	p.idp.Behave(signInBehaviour(""))
	if p.credential("corp#alice").Generation != 1 {
		t.Error("bob's connection changed alice's credential")
	}
}

func testDisconnectAppliesOnEveryNode(t *testing.T, p *people, g group) {
	alice := p.token("corp#alice")
	p.assertServed(alice.Token)
	held := p.credential("corp#alice")
	ends := p.familyOf(t, held)
	b := newBrowser(t, p.idp, g.b)
	b.open("/login")
	b.assertPage(b.press(b.open("/connect"), "disconnect"), http.StatusOK, "Disconnected.")
	// As soon as alice has disconnected her account, every node refuses her calls and asks her to connect again.
	link := p.assertAskedToConnect(alice)
	p.waitForIssuerRevocation(ends)
	b.connect(link)
	p.waitForReplication()
	p.assertServed(alice.Token)
	for _, change := range []string{"connect", "disconnect"} {
		recorded := 0
		for _, n := range g.all() {
			for _, r := range n.records(audit.Filter{Kind: string(auditrecord.KindAdmin)}) {
				if r.Change == change && r.User == "corp#alice" && r.Subject == "credential/crm:user/corp#alice" {
					recorded++
				}
			}
		}
		assertThat(t, "an audit record of the change "+change, recorded > 0)
	}
	assertThat(t, "a higher generation after reconnecting", p.credential("corp#alice").Generation > held.Generation)
}

func testRevocationAppliesOnEveryNode(t *testing.T, p *people, g group) {
	alice := p.token("corp#alice")
	p.assertServed(alice.Token)
	ends := p.familyOf(t, p.credential("corp#alice"))
	g.e.assertAdmin(
		g.e.admin(http.MethodPost, "/v1/revocations", `{"kind":"credential","id":"crm:user/corp#alice","wait":true}`), http.StatusCreated,
		"committed",
	)
	p.assertAskedToConnect(alice)
	p.waitForIssuerRevocation(ends)
	p.connectFromLink(newBrowser(t, p.idp, g.c), alice)
}

// testExpiredTokensAreRenewedThroughFollowers keeps calling through every node while upstream tokens last only 3 seconds. All calls must
// succeed across three refreshes.
func testExpiredTokensAreRenewedThroughFollowers(t *testing.T, p *people, g group) {
	p.at.configure(func(i *issuer) { i.Lifetime = 3 })
	alice := p.token("corp#alice")
	b := newBrowser(t, p.idp, g.a)
	p.reconnectAlice(b)
	// The leader refreshes tokens before they expire, so no call is refused.
	from := p.credential("corp#alice").Generation
	g.a.waitFor("three refreshes", func() bool {
		for _, n := range g.all() {
			body := p.call(n, alice.Token, "t")
			assertThat(t, "the call on "+n.ID()+" to succeed", strings.Contains(body, `"done"`), body)
		}
		return (!t.Failed() && p.credential("corp#alice").Generation >= from+3) || t.Failed()
	})
	p.at.assertNoTokenReused()
}

// testRefusedTokenIsRenewedOnce checks that the gateway refreshes once when the upstream refuses an access token that the issuer has
// revoked.
func testRefusedTokenIsRenewedOnce(t *testing.T, p *people, g group) {
	p.at.configure(func(i *issuer) { i.Lifetime = 3600 })
	alice := p.token("corp#alice")
	p.reconnectAlice(newBrowser(t, p.idp, g.a))
	for _, n := range g.all() {
		held := p.credential("corp#alice").Generation
		p.at.configure(func(i *issuer) { i.Families[len(i.Families)-1].Access = "access-that-nobody-has" })
		body := p.call(n, alice.Token, "t")
		assertThat(t, "the call on "+n.ID()+" to succeed", strings.Contains(body, `"done"`), body)
		p.waitForReplication()
		now := p.credential("corp#alice").Generation
		assertThat(t, "exactly one refresh through "+n.ID(), now == held+1, now, held)
	}
	p.at.assertNoTokenReused()
}

func testRenewalContinuesWithTheNextLeader(t *testing.T, p *people, g group) {
	p.at.configure(func(i *issuer) { i.Lifetime = 3 })
	alice := p.token("corp#alice")
	p.reconnectAlice(newBrowser(t, p.idp, g.a))
	g.a.transferLeadership(g.a, g.b)
	from := p.credential("corp#alice").Generation
	g.b.waitFor("a refresh by the next leader", func() bool {
		c, _ := g.b.cluster.Read().Credential("crm:user/corp#alice")
		return c.Generation >= from+2
	})
	for _, n := range g.all() {
		n.catchUpWith(g.b)
	}
	p.assertServed(alice.Token)
	p.at.configure(func(i *issuer) { i.Lifetime = 3600 })
	g.b.waitFor("a lasting token, so that no refresh overlaps the next test", func() bool {
		c, _ := g.b.cluster.Read().Credential("crm:user/corp#alice")
		return time.Until(time.UnixMilli(c.ExpireTime)) > time.Minute
	})
	g.b.transferLeadership(g.b, g.a)
	p.at.assertNoTokenReused()
}

func testDeletingTheUpstreamRevokesItsTokens(t *testing.T, p *people, g group) {
	alice := p.token("corp#alice")
	ends := p.familyOf(t, p.credential("corp#alice"))
	p.waitForWrite(g.c.admin(http.MethodDelete, "/v1/upstreams/crm", ""))
	for _, n := range g.all() {
		resp, body := n.do(p.rt, n.modern("crm", "1", "t", "{}", "Authorization", "Bearer "+alice.Token))
		assertThat(t, "404 from "+n.ID(), resp.StatusCode == http.StatusNotFound, resp.StatusCode, body)
	}
	p.waitForIssuerRevocation(ends)
}

func TestConnectPageRequiresAnAgentThatMayActForTheUser(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	p.token("corp#alice")
	b := newBrowser(t, p.idp, f)
	p.apply("Policy", "policies/closed", `{"cedar":"forbid (principal is User, action, resource);"}`)
	b.assertPage(b.open("/connect/crm"), http.StatusNotFound, "There is nothing to connect")
	b.assertPage(b.open("/servers"), http.StatusOK, "You do not have access to any server yet")
	p.apply("Policy", "policies/closed", `{"cedar":"forbid (principal == Agent::\"interactive\", action, resource);"}`)
	b.assertPage(b.open("/connect/crm"), http.StatusOK, "Connect crm")
}

func TestConnectPageOffersAnUpstreamOnlyIfSomeAgentsRolePermitsIt(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	p.apply("Policy", "policies/closed", `{"cedar":"forbid (principal is Agent, action, resource) unless { principal in Role::\"sales\" };"}`)
	b := newBrowser(t, p.idp, f)
	b.assertPage(b.open("/connect/crm"), http.StatusNotFound, "There is nothing to connect")
	p.apply("Agent", "agents/seller", `{"roles":["sales"]}`)
	p.apply("Policy", "policies/sales", `{"cedar":"permit (principal in Role::\"sales\", action, resource);"}`)
	b.assertPage(b.open("/connect/crm"), http.StatusOK, "Connect crm")
}

func TestUserCanStillConnectAnAccountAfterTheDailyCallCapIsReached(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	p.apply("Upstream", "upstreams/crm",
		`{"url":"`+p.crm.URL+`/mcp","userData":true,"credential":{"grant":"authorization_code"},"limits":{"perDay":1}}`)
	alice, bob := p.token("corp#alice"), p.token("corp#bob")
	newBrowser(t, p.idp, f).connect(p.assertAskedToConnect(alice))
	p.assertServed(alice.Token)
	body := p.call(f, bob.Token, "t")
	assertThat(t, "a refusal by the cap", strings.Contains(body, "has reached its cap"), body)
	body = p.call(f, bob.Token, "connect_crm")
	assertThat(t, "the connect link", strings.Contains(body, "/connect/crm?token="+bob.ID), body)
}

func TestUserCanFindAndConnectAServerThatPolicyAllowsOnlyFromTheirNetwork(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	p.apply("Policy", "policies/office", `{"cedar":"forbid (principal, action, resource) unless { context.network.isLoopback() };"}`)
	alice := p.token("corp#alice")
	b := newBrowser(t, p.idp, f)
	b.assertPage(b.open("/servers"), http.StatusOK, `href="/connect/crm"`)
	b.connect(p.assertAskedToConnect(alice))
	p.assertServed(alice.Token)
}

func TestUserCanConnectAnAccountWhenOnlyTheirAccessTokenNamesTheRequiredGroup(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	ca, err := json.Marshal(string(p.idp.CA()))
	if err != nil {
		t.Fatal(err)
	}
	p.apply("IdentityProvider", "identityproviders/corp", fmt.Sprintf(
		`{"issuer":%q,"clientID":%q,"clientSecret":%q,"caCert":%s,"claims":{"groups":"teams"}}`,
		p.idp.Issuer(), oauthtest.ClientID, oauthtest.ClientSecret, ca))
	p.apply("Policy", "policies/users", `{"cedar":"permit (principal in Group::\"corp#sales\", action, resource);"}`)
	p.apply("Upstream", "upstreams/other", `{"url":"`+p.crm.URL+`/other","credential":{"grant":"authorization_code"}}`)
	now := time.Now().Unix()
	token := p.idp.Sign("at+jwt", map[string]any{
		"iss": p.idp.Issuer(), "sub": "alice", "aud": publicAddress, "client_id": "app", "iat": now, "exp": now + 3600,
		"teams": []string{"sales"},
	})
	link := p.link(p.call(f, token, "t"))

	b := newBrowser(t, p.idp, f)
	b.connect(link)
	p.assertServed(token)
	for _, refused := range []string{"/connect/other", "/connect/other?invitation=AAAA", strings.Replace(link, "/crm", "/other", 1)} {
		b.assertPage(b.open(refused), http.StatusNotFound, "There is nothing to connect")
	}
	p.idp.Behave(signInBehaviour("bob"))
	bob := newBrowser(t, p.idp, f)
	bob.assertPage(bob.open(link), http.StatusNotFound, "There is nothing to connect")
}

func TestCatalogueShowsTheServersThatOnlyChosenClientsMayUse(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	p.apply("Policy", "policies/closed", `{"cedar":"forbid (principal == Agent::\"interactive\", action, resource);"}`)
	b := newBrowser(t, p.idp, f)
	b.assertPage(b.open("/servers"), http.StatusOK, "You do not have access to any server yet")
	p.apply("Agent", "agents/Chosen", `{"clients":["https://app.example/client.json"]}`)
	p.apply("Policy", "policies/chosen", `{"cedar":"permit (principal == Agent::\"Chosen\", action, resource);"}`)
	b.assertPage(b.open("/servers?name=crm"), http.StatusOK, "that your organization has chosen")
	b.assertPage(b.open("/connect"), http.StatusOK, "/connect/crm")
}
