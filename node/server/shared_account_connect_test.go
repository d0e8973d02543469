package server

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

func TestConnectingASharedAccountNeedsPermissionToReplaceTheCredential(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	s.giveToTeam("tess")
	s.apply("Team", "teams/hr", `{"owns":["hr-*"],"admins":["corp#user:harry"]}`)
	for person, status := range map[string]int{"bob": http.StatusNotFound, "vic": http.StatusForbidden, "harry": http.StatusForbidden} {
		// The upstream first uses personal accounts, so that each user gets a valid invitation and form before the account becomes shared.
		s.configure(false, "")
		b := s.signIn(person)
		invitation := s.assertAskedToConnect(s.token("corp#" + person))
		form := b.open(invitation)
		s.configure(true, "")
		b.assertPage(b.open(invitation), status, "callers share")
		b.fill = url.Values{"do": {"share"}}
		b.assertPage(b.press(form, "connect"), status, "callers share")
	}
	assertThat(t, "nobody to be sent to the authorization server", s.at.Requests(oauthtest.Authorize) == 0)

	tess := s.signIn("tess")
	tess.assertPage(s.pressWhile(tess, "share", func() { s.giveToTeam("tom") }), http.StatusNotFound, "only by an administrator")
	alice := s.signIn("alice")
	alice.assertPage(s.pressWhile(alice, "share", func() { s.setAdmins(`"viewer":["user:alice"]`) }), http.StatusForbidden, "needs the role")
	s.assertNoAccounts()

	tom := s.signIn("tom")
	s.share(tom, "robot")
	s.assertCallsAs(s.node.token, "robot")
	// The team's spec no longer lists the upstream's OAuth issuer, so its members may no longer connect the shared account.
	s.apply("Team", "teams/sales", `{"owns":["upstream/crm"],"admins":["corp#user:tom"],"urls":["`+s.crm.URL+`"]}`)
	tom.assertPage(tom.open("/connect/crm"), http.StatusForbidden, "read-only to team sales")
}

func TestTeamCannotReconnectASharedAccountThatAnAdministratorRevoked(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	s.giveToTeam("tess")
	tess := s.signIn("tess")
	s.share(tess, "robot")
	const refusal = "which team sales cannot undo"
	tess.assertPage(s.pressWhile(tess, "share", func() { s.revoke("credential", "crm:account") }), http.StatusForbidden, refusal)

	var token wire.IssuedAdminToken
	response := s.node.admin(http.MethodPost, "/v1/admin-tokens", `{"name":"pipeline","role":"team","team":"sales"}`)
	s.waitForWrite(response)
	assertSucceeds(t, json.Unmarshal([]byte(response.body), &token))
	asTeam := []string{"Authorization", "Bearer " + token.Text}
	s.node.assertAdmin(s.node.admin(http.MethodDelete, "/v1/upstreams/crm", "", asTeam...), http.StatusForbidden, "revoked credential")
	s.waitForWrite(s.node.put("upstreams/crm", s.crmSpec(false, ""), asTeam...))
	s.waitForWrite(s.node.put("upstreams/crm", s.crmSpec(true, ""), asTeam...))
	tess.assertPage(tess.open("/connect/crm"), http.StatusForbidden, refusal)
	s.assertFailsWithoutLink(s.node.token, "t", "the account was disconnected")

	s.share(s.signIn("alice"), "second")
	s.assertCallsAs(s.node.token, "second")
	s.share(tess, "third")
}

// A sign-in stops counting as recent after ten minutes, or when the identity provider's settings change. The test changes the settings.
func TestConnectingASharedAccountNeedsARecentSignIn(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	b := s.signIn("alice")
	consent := b.open("/connect/crm")
	s.setAdmins(`"security":["user:alice"]`)
	b.assertPage(b.press(consent, "share"), http.StatusGone, "took too long")
	b.assertPage(s.pressWhile(b, "share", func() { s.setAdmins(`"owner":["user:alice"]`) }), http.StatusGone, "took too long")
	s.assertNoAccounts()

	signIns := s.idp.Requests(oauthtest.Authorize)
	s.share(b, "robot")
	assertThat(t, "the page to demand one new sign-in", s.idp.Requests(oauthtest.Authorize) == signIns+1)
}

func TestConsentIsRefusedIfTheUpstreamSwitchesBetweenSharedAndPersonalAccounts(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	b := s.signIn("alice")
	for button, isShared := range map[string]bool{"share": true, "connect": false} {
		s.configure(isShared, "")
		consent := b.open("/connect/crm")
		callback := s.pressWhile(b, button, func() { s.configure(!isShared, "") })
		assertThat(t, "the callback of "+button+" to be refused", callback.StatusCode/100 == 4, callback.text)
		asked := s.at.Requests(oauthtest.Authorize)
		form := b.press(consent, button)
		assertThat(t, "the form of "+button+" to be refused", form.StatusCode/100 == 4 && s.at.Requests(oauthtest.Authorize) == asked, form.text)
		s.assertNoAccounts()
	}

	alice := s.token("corp#alice")
	s.configure(false, "")
	s.at.Behave(signInBehaviour("private"))
	b.connect("/connect/crm")
	s.configure(true, "")
	s.assertFailsWithoutLink(alice.Token, "t", "must connect its shared account")
	s.share(b, "robot")
	s.assertCallsAs(alice.Token, "robot")
	s.configure(false, "")
	s.assertCallsAs(alice.Token, "private")
	s.assertAskedToConnect(s.token("corp#bob"))
	s.assertFailsWithoutLink(s.node.token, "t", "this token has no user")
	s.configure(true, "")
	s.assertCallsAs(s.node.token, "robot")
}

// Some servers issue a refresh token only at an account's first consent. When a reconnection brings none, the gateway may keep the old
// refresh token, but only if it knows that the account is the same. If it cannot know, the whole previous connection stays.
func TestReconnectingASharedAccountKeepsTheOldRefreshTokenOnlyForTheSameAccount(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	b := s.signIn("alice")
	inherits := func(first, second string) bool {
		s.share(b, first)
		s.at.configure(func(i *issuer) { i.NoRefresh = true })
		s.share(b, second)
		s.at.configure(func(i *issuer) { i.NoRefresh = false })
		return !strings.Contains(s.status().Problem, "has no refresh token")
	}
	s.share(b, "first")
	s.at.configure(func(i *issuer) { i.NoRefresh = true })
	s.at.Behave(signInBehaviour("unnamed"))
	b.assertPage(b.press(b.open("/connect/crm"), "share"), http.StatusConflict, "revoke the credential crm:account")
	s.assertCallsAs(s.node.token, "first")
	s.at.configure(func(i *issuer) { i.NoRefresh = false })
	s.refresh()
	s.assertCallsAs(s.node.token, "first")
	s.revoke("credential", "crm:account")
	s.at.configure(func(i *issuer) { i.NoRefresh = true })
	s.share(b, "unnamed")
	s.assertCallsAs(s.node.token, "unnamed")
	s.at.configure(func(i *issuer) { i.NoRefresh = false })

	s.sendIDTokens()
	assertThat(t, "no refresh token from another account", !inherits("private", "robot"))
	assertThat(t, "the refresh token of the same account", inherits("robot", "robot"))
}

func TestSharedAccountIsChosenAndConnectedInTheConsole(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	s.sendIDTokens()
	s.waitForWrite(s.node.admin(http.MethodDelete, "/v1/upstreams/crm", ""))
	o := s.operator(s.node)
	o.post("signin", "token="+s.node.owner)
	address, button := "url="+s.crm.URL+"/mcp", `href="`+publicAddress+`/connect/crm">`
	o.assertPage(o.post("upstreams/discover", address), http.StatusOK, `name="grant" value="shared"`)
	added := o.post("upstreams", "name=crm&grant=shared&"+address)
	o.assertPage(added, http.StatusOK, "Next, connect its shared account")
	o.assertPage(added, http.StatusOK, button+"Connect</a>")

	o.assertPage(s.share(s.signIn("alice"), "<robot>"), http.StatusOK, `href="/console/upstreams/show?name=crm"`)
	server := o.open(o.base + "upstreams/show?name=crm")
	for _, text := range []string{button + "Reconnect</a>", "&lt;robot&gt;", "corp#alice", "all callers share", "Change whose account"} {
		o.assertPage(server, http.StatusOK, text)
	}

	const section = "section=account&name=crm"
	preview := o.openSection(section, "All callers share one account")("")
	o.assertPage(preview, http.StatusOK, "1 connected account")
	o.assertPage(o.applyProposal(preview), http.StatusOK, "of each person")
	// Set userData on the upstream. Switching such an upstream to a shared account must be confirmed with allowService.
	s.applyUpstream("")
	o.assertPage(o.openSection(section, "")("credential.shared=true"), http.StatusUnprocessableEntity, "set “Share it even if")
	preview = o.openSection(section, "")("credential.shared=true&allowService=true")
	o.assertPage(o.applyProposal(preview), http.StatusOK, button+"Reconnect</a>")
	s.assertCallsAs(s.node.token, "<robot>")

	s.revoke("credential", "crm:account")
	o.assertPage(o.open(o.base+"upstreams/show?name=crm"), http.StatusOK, button+"Connect</a>")
}
