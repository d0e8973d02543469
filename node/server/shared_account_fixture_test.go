package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// sharedAccount is a test cluster in which all callers of the upstream "crm" share one OAuth account, which is not connected yet. The user
// alice is an operator, and vic a viewer. Browsers and calls go to the last node.
type sharedAccount struct {
	*people
	node *fixture
	api  *client.Client
}

func newSharedAccount(t *testing.T, nodes ...*fixture) *sharedAccount {
	t.Helper()
	s := &sharedAccount{people: newPeople(t, onlyModernEra, nodes...), node: nodes[len(nodes)-1], api: nodes[0].apiClient(nodes[0].owner)}
	s.setAdmins(`"operator":["user:alice"],"viewer":["user:vic"]`)
	s.configure(true, "")
	return s
}

func (s *sharedAccount) setAdmins(members string) {
	s.t.Helper()
	s.apply("IdentityProvider", "identityproviders/corp", s.providerSpec(`,"admins":{`+members+`}`))
}

// crmSpec returns the JSON spec of the upstream "crm". The last argument is empty, or extra JSON members with a leading comma.
func (s *sharedAccount) crmSpec(isShared bool, more string) string {
	return fmt.Sprintf(`{"url":"%s/mcp"%s,"credential":{"grant":"authorization_code","issuer":%q,"shared":%t}}`,
		s.crm.URL, more, s.at.URL, isShared)
}

func (s *sharedAccount) configure(isShared bool, more string) {
	s.t.Helper()
	s.apply("Upstream", "upstreams/crm", s.crmSpec(isShared, more))
}

// giveToTeam creates the team "sales", which owns the upstream "crm" and has the given user as its only member.
func (s *sharedAccount) giveToTeam(member string) {
	s.t.Helper()
	s.apply("Team", "teams/sales", fmt.Sprintf(`{"owns":["upstream/crm"],"admins":["corp#user:%s"],"urls":[%q],"issuers":[%q]}`,
		member, s.crm.URL, s.at.URL))
}

// sendIDTokens makes the upstream's authorization server add an ID token to its token responses, which tells the gateway
// whose account was connected.
func (s *sharedAccount) sendIDTokens() {
	s.at.Put(oauthtest.Token, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		plain := httptest.NewRecorder()
		s.at.ServeToken(plain, r)
		var response map[string]any
		if err := json.Unmarshal(plain.Body.Bytes(), &response); err == nil && plain.Code == http.StatusOK {
			response["id_token"] = s.at.Sign("JWT", map[string]any{"sub": s.at.last().Subject})
		}
		oauthtest.WriteJSON(w, plain.Code, response)
	}))
}

func (s *sharedAccount) signIn(person string) *browser {
	s.t.Helper()
	s.idp.Behave(signInBehaviour(person))
	b := newBrowser(s.t, s.idp, s.node)
	b.assertPage(b.open("/connect"), http.StatusOK, "Your connections")
	return b
}

// share connects the named upstream account as the one that all callers share, and returns the confirmation page.
func (s *sharedAccount) share(b *browser, account string) page {
	s.t.Helper()
	s.at.Behave(signInBehaviour(account))
	last := b.press(b.open("/connect/crm"), "share")
	b.assertPage(last, http.StatusOK, "crm is connected for all callers")
	s.waitForReplication()
	return last
}

// pressWhile presses a button on the consent page. It calls the given function just before the browser returns from the authorization
// server to the gateway's callback.
func (s *sharedAccount) pressWhile(b *browser, button string, meanwhile func()) page {
	s.t.Helper()
	consent, direct := b.open("/connect/crm"), b.to
	b.to = func(path string) *fixture {
		if strings.HasPrefix(path, "/callback") {
			b.to = direct
			meanwhile()
		}
		return s.node
	}
	return b.press(consent, button)
}

// assertCallsAs checks that a call with the given gateway token reaches the upstream with the named account's access token.
func (s *sharedAccount) assertCallsAs(token, account string) {
	s.t.Helper()
	if body := s.call(s.node, token, "t"); !strings.Contains(body, `"done"`) {
		s.t.Fatalf("got %s, want a call as %s to succeed", body, account)
	}
	calls := s.crm.got("tools/call")
	holder := s.at.Holder(calls[len(calls)-1].Header)
	assertThat(s.t, "a call as "+account, holder != nil && holder.Subject == account, holder)
}

// assertFailsWithoutLink checks that a call fails with the given text, and that the error has no link for connecting an account.
func (s *sharedAccount) assertFailsWithoutLink(token, tool, says string) {
	s.t.Helper()
	_, body := s.node.do(s.rt, s.node.modern("crm", "1", tool, "{}", "Authorization", "Bearer "+token))
	assertThat(s.t, "no link, and an error that says: "+says, strings.Contains(body, says) && !strings.Contains(body, publicAddress), body)
}

func (s *sharedAccount) assertNoAccounts() {
	s.t.Helper()
	stored := slices.Collect(s.node.cluster.Read().CredentialsAt("crm"))
	assertThat(s.t, "no account at crm", !slices.ContainsFunc(stored, (*raftfsm.Credential).IsAccount), stored)
}

func (s *sharedAccount) refresh() {
	s.t.Helper()
	s.node.assertAdmin(s.nodes[0].admin(http.MethodPost, "/v1/credentials/crm:account/refresh", ""), http.StatusOK, `"outcome":"renewed"`)
	s.waitForReplication()
}

func (s *sharedAccount) revoke(kind, id string) {
	s.t.Helper()
	_, err := s.api.Revoke(s.t.Context(), wire.RevocationRequest{Kind: kind, ID: id, Wait: true})
	assertSucceeds(s.t, err)
}

func (s *sharedAccount) status() manifest.SharedAccountStatus {
	s.t.Helper()
	stored, _, err := s.api.Get(s.t.Context(), manifest.KindUpstream, "crm")
	assertSucceeds(s.t, err)
	return stored.(*manifest.Upstream).Status.SharedAccount
}

// doctorSays reports whether the cluster's health report, which `sallyport doctor` prints, contains the given text.
func (s *sharedAccount) doctorSays(text string) bool {
	s.t.Helper()
	report, err := s.api.Health(s.t.Context())
	assertSucceeds(s.t, err)
	return strings.Contains(fmt.Sprintf("%+v", report), text)
}

// isAnObstacle reports whether the admin API's access check names the shared account as a reason why a call of the agent "A" would fail.
func (s *sharedAccount) isAnObstacle() bool {
	s.t.Helper()
	decision, err := s.api.CheckPolicy(s.t.Context(), wire.PolicyRequest{Agent: "A", Upstream: "crm", Item: "t"})
	assertSucceeds(s.t, err)
	return slices.ContainsFunc(decision.Obstacles, func(f wire.UserFinding) bool { return f.Kind == "account" })
}
