package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestClaimsChallengesReachTheUser_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	alice := p.token("corp#alice")
	b := newBrowser(t, p.idp, f)
	b.connect("/connect/crm")
	p.assertServed(alice.Token)
	assertThat(t, "no claims in the authorization request", !p.at.request().Has("claims"), p.at.request())

	// For the tool "proved", the upstream demands multi-factor authentication. The link that the user gets must carry that demand.
	link := p.link(p.call(f, alice.Token, "proved"))
	assertThat(t, "the second factor's claims in the link", query(t, link, "claims") == secondFactor, link)
	b.connect(link)
	assertThat(t, "the second factor's claims in the authorization request", p.at.request().Get("claims") == secondFactor, p.at.request())
	body := p.call(f, alice.Token, "proved")
	assertThat(t, "the call to succeed after the consent", strings.Contains(body, `"done"`), body)

	// Next, it is the authorization server that demands further claims, when the gateway tries to refresh an invalid access token.
	p.at.configure(func(i *issuer) {
		i.Wants, i.Families[len(i.Families)-1].Access = `{"id_token":{"acr":null}}`, "access-that-nobody-has"
	})
	link = p.link(p.call(f, alice.Token, "t"))
	b.connect(link)
	assertThat(t, "the acr claim in the authorization request", p.at.request().Get("claims") == `{"id_token":{"acr":null}}`, p.at.request())
	p.assertServed(alice.Token)
	p.at.configure(func(i *issuer) { i.Wants = "" })
	b.connect("/connect/crm")
	assertThat(t, "no claims in the authorization request", !p.at.request().Has("claims"), p.at.request())
	p.at.assertNoTokenReused()
	p.assertNoTokenLeaked()
}

func TestUserIsAskedToSignInAgainWhenATokenExchangeRequiresMFA_Long(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	p := newPeople(t, onlyModernEra, g.all()...)
	x := newExchanger(t, p.at)
	p.apply("Upstream", "upstreams/crm", fmt.Sprintf(
		`{"url":"%s/mcp","userData":true,"credential":{"grant":"token_exchange","tokenURL":%q,"clientID":"gateway",`+
			`"clientSecret":"gateway secret"}}`, p.crm.URL, x.URL))
	alice := p.token("corp#alice")
	b := newBrowser(t, p.idp, g.b)
	b.assertPage(b.open(p.link(p.call(g.b, alice.Token, "t"))), http.StatusOK, "Alice Example")
	p.waitForReplication()
	x.mu.Lock()
	x.wants = secondFactor
	x.mu.Unlock()
	link := ""
	for _, n := range g.all() {
		link = p.link(p.call(n, alice.Token, "t"))
		assertThat(t, "a link with the second factor's claims from "+n.ID(), query(t, link, "claims") == secondFactor, link)
	}
	// All nodes' calls together cause only one token exchange, because the gateway backs off after the refusal.
	assertThat(t, "1 token exchange", len(x.requests()) == 1, x.requests())
	x.mu.Lock()
	x.wants = ""
	x.mu.Unlock()
	b.assertPage(b.open(link), http.StatusOK, "Alice Example")
	p.waitForReplication()
	began := time.Now()
	p.assertServed(alice.Token)
	assertThat(t, "success within 10 seconds", time.Since(began) < 10*time.Second, time.Since(began))
	p.assertNoTokenLeaked()
}

// The authorization server never grants the scope "write". The user is asked for it twice, and then gets an error. After the user
// reconnects on their own, the gateway may ask again.
func TestUngrantedScopeIsRequestedOnlyTwice(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	p.at.configure(func(i *issuer) { i.Withholds = "write" })
	alice := p.token("corp#alice")
	b := newBrowser(t, p.idp, f)
	b.connect("/connect/crm")
	for range 2 {
		b.connect(p.link(p.call(f, alice.Token, "write")))
	}
	a := decode(t, p.call(f, alice.Token, "write"))
	assertThat(
		t, "error 1003 that names the ungranted scope write",
		a.Error.Code == 1003 && strings.Contains(a.text(), "the scopes write, which its authorization server has not granted"), a.text(),
	)
	p.assertServed(alice.Token)

	p.at.configure(func(i *issuer) { i.Withholds = "" })
	b.connect("/connect/crm")
	b.connect(p.link(p.call(f, alice.Token, "write")))
	body := p.call(f, alice.Token, "write")
	assertThat(t, "the call to succeed after the consent", strings.Contains(body, `"done"`), body)
	p.assertNoTokenLeaked()
}
