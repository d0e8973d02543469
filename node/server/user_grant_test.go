package server

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUserIsAskedToGrantMoreScopesWhenAToolNeedsThem(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	alice := p.token("corp#alice")
	b := newBrowser(t, p.idp, f)
	b.connect("/connect/crm")
	p.assertServed(alice.Token)

	link := p.link(p.call(f, alice.Token, "write"))
	assertThat(
		t, "the scope write in the link",
		strings.Fields(query(t, link, "scope")) != nil && strings.Contains(query(t, link, "scope"), "write"), link,
	)
	consent := b.open(link)
	b.assertPage(consent, http.StatusOK, "<code>write</code> (requested by this link)")
	// Calls with the old scopes keep working while the consent page for the new scope is open.
	p.assertServed(alice.Token)
	b.assertPage(b.press(consent, "connect"), http.StatusOK, "for you now")
	assertThat(t, "the scopes \"read write\" in the authorization request", p.at.request().Get("scope") == "read write", p.at.request())
	body := p.call(f, alice.Token, "write")
	assertThat(t, "the call to succeed after the consent", strings.Contains(body, `"done"`), body)

	// When a third scope is needed, the authorization request must also include the two that were granted before.
	b.connect(p.link(p.call(f, alice.Token, "delete")))
	assertThat(t, "the scopes \"read write delete\" in the authorization request",
		p.at.request().Get("scope") == "read write delete", p.at.request())
	for _, tool := range []string{"t", "write", "delete"} {
		body := p.call(f, alice.Token, tool)
		assertThat(t, "the call of "+tool+" to succeed", strings.Contains(body, `"done"`), body)
	}
	// For the tool "never", the upstream demands a scope that the user has already granted. The call must fail, because asking the user
	// again would loop forever.
	a := decode(t, p.call(f, alice.Token, "never"))
	assertThat(t, "error 1003 \"status 403\" for endless scope challenges",
		a.Error.Code == 1003 && strings.Contains(a.text(), "status 403"), a.text())

	// A user who declines keeps the earlier credential.
	p.at.configure(func(i *issuer) { i.Declines = true })
	b.assertPage(b.press(b.open("/connect/crm?scope=more"), "connect"), http.StatusForbidden, "The access was not granted")
	p.assertServed(alice.Token)
	p.assertNoTokenLeaked()
}

// One call meets two refusals: the upstream rejects the old access token, and then finds that the refreshed token lacks a scope.
func TestUserIsAskedForAScopeThatTheUpstreamDemandsAfterATokenRefresh(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	alice := p.token("corp#alice")
	newBrowser(t, p.idp, f).connect("/connect/crm")
	p.assertServed(alice.Token)
	p.at.configure(func(i *issuer) { i.Families[0].Access = "access-that-nobody-has" })
	link := p.link(p.call(f, alice.Token, "write"))
	assertThat(t, "the scope write in the link", strings.Contains(query(t, link, "scope"), "write"), link)
}

func TestRevokedGrantIsDetectedAtRefresh(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	alice := p.token("corp#alice")
	b := newBrowser(t, p.idp, f)
	b.connect("/connect/crm")
	p.at.configure(func(i *issuer) { i.Families[0].RevokedReason = "the user ended it there" })
	// Even the first call, whose refresh reveals that the grant was revoked, must get the link for connecting again.
	link := p.assertAskedToConnect(alice)
	c := p.credential("corp#alice")
	assertThat(t, "the credential ended with invalid_grant",
		c.State == raftfsm.CredentialEnded && strings.Contains(c.Problem, "invalid_grant"), c.State, c.Problem)
	b.assertPage(b.open("/connect"), http.StatusOK, "The server has ended the access: you must reconnect.")
	b.connect(link)
	p.assertServed(alice.Token)
	p.at.assertNoTokenReused()
	p.assertNoTokenLeaked()
}

func TestGatewayRegistersAgainWhenTheAuthorizationServerForgetsItsOAuthClient_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	alice := p.token("corp#alice")
	b := newBrowser(t, p.idp, f)
	b.connect("/connect/crm")
	first := p.at.last()
	forget := func() {
		p.at.configure(func(i *issuer) {
			clear(i.Clients)
			for _, f := range i.Families {
				f.Access = "access-that-nobody-has"
			}
		})
	}
	forget()
	// This call's refresh fails, from which the gateway learns that the authorization server has forgotten its OAuth client.
	link := p.assertAskedToConnect(alice)
	b.connect(link)
	p.assertServed(alice.Token)
	second := p.at.last()
	assertThat(t, "a newly registered client", second.Client != first.Client, second.Client)

	// The authorization server forgets the gateway's OAuth client again. The user's first attempt to connect may fail, but the next one must
	// succeed with a newly registered client.
	forget()
	p.assertAskedToConnect(alice)
	b.press(b.open(link), "connect")
	b.connect(link)
	p.assertServed(alice.Token)
	p.at.assertNoTokenReused()
	p.assertNoTokenLeaked()
}

func TestGatewayIdentifiesItselfToAnIssuerByAClientMetadataDocument(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	b := newBrowser(t, p.idp, f)
	reader := newBrowser(t, p.idp, f).client
	p.at.configure(func(i *issuer) {
		i.Document = func(id string) (string, error) { return readDocument(&reader.Client, id) }
	})
	alice := p.token("corp#alice")
	b.connect(p.assertAskedToConnect(alice))
	p.assertServed(alice.Token)
	assertThat(t, "the client document's URL as the client id",
		strings.HasPrefix(p.at.last().Client, publicAddress+"/oauth/client/"), p.at.last().Client)
	p.at.configure(func(i *issuer) { i.Families[0].Access = "access-that-nobody-has" })
	p.assertServed(alice.Token)
	p.at.assertNoTokenReused()
}

func TestDeletingAnUpstreamRevokesTokensIssuedToItsPreregisteredOAuthClient(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	p.applyUpstream(p.preregister() + `,"scopes":["read","offline_access"],"authorizeParams":{"prompt":"consent"}`)
	alice := p.token("corp#alice")
	newBrowser(t, p.idp, f).connect(p.assertAskedToConnect(alice))
	p.assertServed(alice.Token)
	asked := p.at.request()
	assertThat(
		t, "the configured client, offline_access and prompt=consent in the authorization request",
		asked.Get("client_id") == "by-hand" && asked.Get("scope") == "read offline_access" && asked.Get("prompt") == "consent",
		asked,
	)
	ends := p.familyOf(t, p.credential("corp#alice"))
	p.waitForWrite(f.admin(http.MethodDelete, "/v1/upstreams/crm", ""))
	p.waitForIssuerRevocation(ends)
}

func TestOAuthCallbackRejectsAlteredOrReplayedResponsesAndOtherUsers(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	alice := p.token("corp#alice")
	b, other := newBrowser(t, p.idp, f), newBrowser(t, p.idp, f)
	b.connect("/connect/crm")
	p.assertServed(alice.Token)
	held := p.credential("corp#alice").Generation
	// begin starts to connect an account, and returns the callback URL to which the authorization server redirects, without opening it.
	begin := func(b *browser) (answer string) {
		t.Helper()
		consent := b.open("/connect/crm")
		caught := *b.client
		caught.Transport = catching{b.client.Transport, &answer}
		through := &browser{t: t, client: &caught, to: b.to}
		through.press(consent, "connect")
		if !strings.HasPrefix(answer, publicAddress+"/callback/") {
			t.Fatalf("the authorization server redirects to %q, want the gateway's callback", answer)
		}
		return answer
	}
	for name, c := range map[string]struct {
		change func(answer string) string
		from   *browser
		status int
		says   string
	}{
		"another browser": {func(a string) string { return a }, other, http.StatusForbidden, "was started in another browser"},
		"another issuer": {
			func(a string) string { return strings.Replace(a, "iss=http", "iss=https", 1) }, b, http.StatusForbidden, "from another server",
		},
		"no issuer": {
			func(a string) string { return strings.Replace(a, "iss=", "was=", 1) }, b, http.StatusForbidden, "from another server",
		},
		"forged state": {
			func(a string) string { return strings.Replace(a, "state=", "state=A", 1) }, b, http.StatusBadRequest, "This sign-in is unknown",
		},
		"no state":  {func(a string) string { return strings.Replace(a, "state=", "was=", 1) }, b, http.StatusBadRequest, "was altered"},
		"two codes": {func(a string) string { return a + "&code=x" }, b, http.StatusBadRequest, "was altered"},
		"no code": {
			func(a string) string { return strings.Replace(a, "code=", "was=", 1) }, b, http.StatusBadGateway, "The sign-in server cannot be used",
		},
		"forged code": {
			func(a string) string { return strings.Replace(a, "code=", "code=x", 1) }, b, http.StatusBadGateway, "could not be completed",
		},
		"an error": {
			func(a string) string { return strings.Replace(a, "code=", "error=", 1) }, b, http.StatusBadGateway, "The sign-in server cannot be used",
		},
		"declined": {
			func(a string) string { return strings.Replace(a, "code=", "error=access_denied&was=", 1) }, b, http.StatusForbidden,
			"The access was not granted",
		},
	} {
		t.Run(name, func(t *testing.T) {
			b.t, other.t = t, t
			answer := begin(b)
			c.from.assertPage(c.from.open(c.change(answer)), c.status, c.says)
			if !strings.Contains(name, "state") && !strings.Contains(name, "two") {
				b.assertPage(b.open(answer), http.StatusConflict, "This link has already been used")
			}
			p.assertServed(alice.Token) // the rejected callback must not affect alice's connected account
			assertThat(t, "alice's credential to be unchanged", p.credential("corp#alice").Generation == held, p.credential("corp#alice").Generation)
		})
	}
	b.t, other.t = t, t
	answer := begin(b)
	b.assertPage(b.open(answer), http.StatusOK, "for you now")
	b.assertPage(b.open(answer), http.StatusConflict, "This link has already been used")
	p.assertServed(alice.Token)

	// Bob signs in with the same browser while alice's authorization is under way. Her callback must not connect the account for him.
	answer = begin(b)
	p.idp.Behave(signInBehaviour("bob"))
	b.open("/login?as=other")
	b.assertPage(b.open(answer), http.StatusForbidden, "acts for a different user")
	assertThat(t, "no credential for bob", p.credential("corp#bob").Generation == 0)
	p.assertNoTokenLeaked()
}

// catching is a transport that intercepts the first redirect to the callback.
type catching struct {
	http.RoundTripper
	answer *string
}

// RoundTrip implements http.RoundTripper.
func (c catching) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasPrefix(r.URL.Path, "/callback") && *c.answer == "" {
		*c.answer = r.URL.String()
		return &http.Response{StatusCode: http.StatusNoContent, Header: http.Header{}, Body: http.NoBody, Request: r}, nil
	}
	return c.RoundTripper.RoundTrip(r)
}
