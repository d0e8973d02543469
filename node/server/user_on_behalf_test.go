package server

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
)

func TestUsersPersonalAPIKeyReachesOnlyItsUpstream(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	p := newPeople(t, onlyModernEra, g.all()...)
	const key = "key-of-alice-and-nobody-else"
	var got sync.Map // the header values that the upstream has received
	keyed := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		got.Store(s.Header.Get("X-Api-Key"), true)
		if s.Header.Get("X-Api-Key") != key {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		serveSuccess(w, s)
	})
	p.apply(
		"Upstream", "upstreams/crm",
		`{"url":"`+keyed.URL+`","userData":true,"credential":{"grant":"static","eachUser":true,"header":{"name":"X-Api-Key"}}}`,
	)
	alice := p.token("corp#alice")
	link := p.assertAskedToConnect(alice)
	b := newBrowser(t, p.idp, g.b)
	enter := func(value string) page {
		b.fill = url.Values{"value": {value}}
		return b.press(b.open(link), "enter")
	}
	b.assertPage(enter(key+"\x00"), http.StatusBadRequest, "This key cannot be used")
	b.assertPage(enter("mistyped"), http.StatusOK, "crm is connected")
	p.waitForReplication()
	// The upstream rejects the mistyped key, so alice is asked to enter her key again.
	p.assertAskedToConnect(alice)
	b.assertPage(enter(" "+key+" "), http.StatusOK, "crm is connected")
	p.waitForReplication()
	p.assertServed(alice.Token)
	b.open("/login")
	b.assertPage(b.press(b.open("/connect"), "disconnect"), http.StatusOK, "Disconnected.")
	p.assertAskedToConnect(alice)
	b.assertPage(enter(key), http.StatusOK, "crm is connected")
	p.waitForReplication()
	p.assertServed(alice.Token)
	got.Range(func(value, _ any) bool {
		assertThat(t, "only the user's own key at the upstream", value == key || value == "mistyped", value)
		return true
	})
	p.at.configure(func(i *issuer) { i.Issued = append(i.Issued, key) })
	p.assertNoTokenLeaked()
}

func TestSignedInUserReachesAnUpstreamByTokenExchangeWithoutConnectingAnAccount_Long(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	p := newPeople(t, onlyModernEra, g.all()...)
	x := newExchanger(t, p.at)
	p.apply("Upstream", "upstreams/crm", fmt.Sprintf(
		`{"url":"%s/mcp","userData":true,"credential":{"grant":"token_exchange","tokenURL":%q,"clientID":"gateway",`+
			`"clientSecret":"gateway secret","scopes":["read"],"audience":"crm"}}`, p.crm.URL, x.URL))

	alice, bob := p.token("corp#alice"), p.token("corp#bob")
	link := ""
	for _, n := range g.all() {
		link = p.link(p.call(n, alice.Token, "t"))
		assertThat(t, "the sign-in link from "+n.ID(), link == publicAddress+"/login?idp=corp&return=%2Fconnect", link)
	}
	b := newBrowser(t, p.idp, g.b)
	b.assertPage(b.open(link), http.StatusOK, "Alice Example")
	p.waitForReplication()
	p.assertServed(alice.Token)
	asked := x.requests()
	if len(asked) != 1 || asked[0].Get("audience") != "crm" || asked[0].Get("resource") != p.crm.URL+"/mcp" ||
		asked[0].Get("scope") != "read" {
		t.Fatalf("token exchange requests = %v, want one with audience crm, the resource and scope read", asked)
	}
	for _, n := range g.all() {
		assertThat(t, "a sign-in link for bob from "+n.ID(), strings.Contains(p.link(p.call(n, bob.Token, "t")), "/login?"))
		uses := p.uses(n)
		assertThat(t, "one use of alice's credential recorded on "+n.ID(),
			len(uses) == 1 && uses[0].User == "corp#alice" && uses[0].Credential == "crm:user/corp#alice", uses)
	}

	// A revocation at one node applies on all nodes, until the user signs in again.
	g.e.assertAdmin(
		g.e.admin(http.MethodPost, "/v1/revocations", `{"kind":"credential","id":"crm:user/corp#alice","wait":true}`), http.StatusCreated,
		"committed",
	)
	for _, n := range g.all() {
		assertThat(t, "a sign-in link from "+n.ID()+" after the credential ended",
			strings.Contains(p.link(p.call(n, alice.Token, "t")), "/login?"))
	}
	again := newBrowser(t, p.idp, g.c)
	again.assertPage(again.open(link), http.StatusOK, "Alice Example")
	p.waitForReplication()
	p.assertServed(alice.Token)
	p.assertNoTokenLeaked()
}
