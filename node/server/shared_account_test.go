package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCallsThroughASharedAccountAreAuditedUnderEachCallersName(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	s.sendIDTokens()
	s.apply("Agent", "agents/B", `{"roles":["r"]}`)
	_, secondBot := s.node.issue("B")
	tokens := []string{s.node.token, secondBot, s.token("corp#bob").Token}
	for _, token := range tokens {
		s.assertFailsWithoutLink(token, "t", "an administrator must connect its shared account")
	}
	assertThat(t, "doctor to give the link",
		s.node.hasCondition("credential/crm", health.Failing) && s.doctorSays(publicAddress+"/connect/crm"))
	assertThat(t, "a policy check to name the missing account", s.isAnObstacle())

	b := s.signIn("alice")
	b.assertPage(b.open("/connect/crm"), http.StatusOK, "Every agent and person who may use crm will act as the account")
	b.assertPage(s.share(b, "robot"), http.StatusOK, "<bdi>robot</bdi>")
	connected := manifest.SharedAccountStatus{ConnectURL: publicAddress + "/connect/crm", Account: "robot", ConnectedBy: "corp#alice"}
	assertThat(t, "the status to name the account and its connector", s.status() == connected, s.status())
	assertThat(t, "no problem to remain", s.node.hasCondition("credential/crm", health.OK) && !s.isAnObstacle())
	assertThat(t, "no account among the connector's own", !strings.Contains(b.open("/connect").text, "/connect/crm"))
	for _, token := range tokens {
		s.assertCallsAs(token, "robot")
	}

	var uses []string
	for _, r := range s.node.records(audit.Filter{
		Upstream: "crm", Item: "t", Kind: string(auditrecord.KindUse),
		Decision: string(auditrecord.Allowed),
	}) {
		uses = append(uses, r.Agent+","+r.User+","+r.Credential)
	}
	assertThat(t, "a record of each caller", slices.Equal(uses, []string{"A,,crm:account", "B,,crm:account", "A,corp#bob,crm:account"}), uses)
	isConnection := func(r audit.Record) bool { return r.Change == "connect" && r.Subject == "credential/crm:account" }
	assertThat(t, "a record of the connector", slices.ContainsFunc(s.node.records(audit.Filter{User: "corp#alice"}), isConnection))

	s.revoke("user", "corp#bob")
	s.revoke("agent", "A")
	s.assertFailsWithoutLink(s.node.token, "t", "revoked")
	s.assertCallsAs(secondBot, "robot")
	s.refresh()
	s.assertCallsAs(secondBot, "robot")
	s.assertNoTokenLeaked()
}

func TestCallersGetNoConnectLinkWhenASharedAccountLacksScopesOrClaims(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	s.share(s.signIn("alice"), "robot")
	for _, token := range []string{s.node.token, s.token("corp#alice").Token} {
		s.assertFailsWithoutLink(token, "write", "the scopes read write: an administrator must")
		// For the tool "never", the upstream demands a scope that the account already has. Reconnecting would not help, so the
		// error only reports the 403.
		s.assertFailsWithoutLink(token, "never", "403")
		s.assertFailsWithoutLink(token, "proved", "further claims about the shared account")
		s.assertCallsAs(token, "robot")
	}
	s.at.assertNoTokenReused()
}

func TestHealthReportNamesTheScopesThatASharedAccountLacksUntilItHasThem(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	b := s.signIn("alice")
	s.share(b, "robot")
	s.assertFailsWithoutLink(s.node.token, "write", "an administrator must")
	s.node.waitFor("doctor to name the scope", func() bool { return s.doctorSays("lacks the scopes write") })
	s.node.do(s.rt, toAggregateEndpoint(s.node.modern("x", "1", "crm__delete", "{}")))
	s.assertCallsAs(s.node.token, "robot")
	s.node.waitFor("doctor to name both scopes", func() bool { return s.doctorSays("lacks the scopes write delete") })

	spec := strings.Replace(s.crmSpec(true, ""), `"shared"`, `"scopes":["read","write","delete"],"shared"`, 1)
	s.apply("Upstream", "upstreams/crm", spec)
	s.share(b, "robot")
	s.node.waitFor("the warning to clear", func() bool { return !s.doctorSays("lacks the scopes") })
}

func TestSharedAccountSurvivesEditsAndTheirRollback(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	s.sendIDTokens()
	s.share(s.signIn("alice"), "robot")
	s.configure(true, `,"timeout":"7s"`)
	s.assertCallsAs(s.node.token, "robot")

	document := `{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"crm"},"spec":` +
		s.crmSpec(true, fmt.Sprintf(`,"caCert":%q`, s.idp.CA())) + `}`
	response := s.node.admin(http.MethodPost, "/v1/changes", `{"documents":[`+document+`]}`)
	s.waitForWrite(response)
	var change wire.ChangeAnswer
	assertSucceeds(t, json.Unmarshal([]byte(response.body), &change))
	assertThat(t, "another CA to set the account aside", change.Items[0].Accounts.SetAside == 1, response.body)
	s.assertFailsWithoutLink(s.node.token, "t", "settings have changed")
	assertThat(t, "doctor and a policy check to report it", s.doctorSays("by undoing that change") && s.isAnObstacle())
	// The history of configuration changes must not contain the account's name, because erasing personal data does not clean the history.
	for edit := range s.node.cluster.Read().Edits(change.Revision) {
		assertThat(t, "no account in the history", !strings.Contains(string(edit.Before), "robot"), string(edit.Before))
	}

	s.waitForWrite(s.node.admin(http.MethodPost, "/v1/revisions/"+change.Revision+"/rollback", `{}`))
	s.waitForWrite(s.node.admin(http.MethodDelete, "/v1/identityproviders/corp", ""))
	s.refresh()
	s.assertCallsAs(s.node.token, "robot")
	s.at.assertNoTokenReused()
}

func TestSharedAccountKeepsWorkingAfterTheUserWhoConnectedItLeaves(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	s.sendIDTokens()
	credential := `{"url":"` + s.crm.URL + `/mcp","credential":{"grant":"authorization_code"` + s.preregister()
	s.apply("Upstream", "upstreams/crm", credential+`,"shared":true}}`)
	s.apply("Upstream", "upstreams/own", credential+`}}`)
	const siblingWarning, leaverRisk = "all callers may lose it", "connected by corp#alice, whose access has ended"
	b := s.signIn("alice")
	assertThat(t, "no warning without a personal account", !strings.Contains(b.open("/connect/crm").text, siblingWarning))
	b.assertPage(b.press(b.open("/connect/own"), "connect"), http.StatusOK, "for you now")
	personal := s.at.last().Refresh
	b.assertPage(b.open("/connect/crm"), http.StatusOK, siblingWarning)
	s.share(b, "robot")
	assertThat(t, "no risk while the connector stays", !s.doctorSays(leaverRisk))

	s.revoke("user", "corp#alice")
	assertThat(t, "doctor to name the leaver", s.doctorSays(leaverRisk))
	s.node.waitFor("the revocation of the leaver's own token", func() bool { return s.at.FamilyOf(personal).RevokedReason == "revoked" })
	assertSucceeds(t, s.api.EraseUser(t.Context(), "corp#alice", "left", true))
	s.refresh()
	s.assertCallsAs(s.node.token, "robot")
	assertThat(t, "only the leaver's id to remain", s.status().Account == "" && s.doctorSays(leaverRisk), s.status())
}

func TestUnansweredRefreshOfASharedAccountIsReportedBeforeCallsFail(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	b := s.signIn("alice")
	s.share(b, "robot")
	s.at.Behave(oauthtest.Behaviour{Token: func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }})
	s.node.admin(http.MethodPost, "/v1/credentials/crm:account/refresh", "")
	assertThat(t, "doctor to say when calls stop",
		s.node.hasCondition("credential/crm", health.Failing) && s.doctorSays("all calls stop at"), s.status())
	s.node.assertAdmin(s.node.admin(http.MethodGet, "/v1/credentials?upstream=crm", ""), http.StatusOK, `"needs":"operator"`)
	s.assertCallsAs(s.node.token, "robot")

	s.share(b, "robot")
	s.node.waitFor("the condition to clear", func() bool { return s.node.hasCondition("credential/crm", health.OK) })
}

func TestHealthReportShowsARejectedOrRevokedSharedAccount(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	s.share(s.signIn("alice"), "robot")
	s.assertCallsAs(s.node.token, "robot")
	s.node.waitFor("doctor to report the rejections", func() bool {
		s.node.do(s.rt, s.node.modern("crm", "1", "proved", "{}"))
		return s.doctorSays("Check the shared account at the server")
	})
	s.revoke("credential", "crm:account")
	assertThat(t, "doctor to report the revocation", s.doctorSays("the shared account of crm is revoked"), s.node.condition("credential/crm"))
	s.node.waitFor("the revocation at the server", func() bool { return s.at.last().RevokedReason == "revoked" })
}

func TestClientsAreNotifiedOfNewToolsWhenTheSharedAccountIsReplaced_Long(t *testing.T) {
	t.Parallel()
	s := newSharedAccount(t, launch(t))
	s.crm = newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, r *upstreamRequest) {
		switch holder := s.at.Holder(r.Header); {
		case strings.HasPrefix(r.URL.Path, "/.well-known/"):
			writeJSON(w, http.StatusOK, `{"resource":"http://`+r.Host+`/mcp","authorization_servers":["`+s.at.URL+`"]}`)
		case holder == nil:
			w.WriteHeader(http.StatusUnauthorized)
		case r.Method == "initialize":
			w.Header().Set("Mcp-Session-Id", holder.Subject)
			reply(w, r, `{"protocolVersion":"2025-11-25","capabilities":{"tools":{}},"serverInfo":{"name":"crm","version":"1"}}`)
		case r.Header.Get("Mcp-Session-Id") != holder.Subject:
			t.Errorf("got %q as %s in the session of %q, want a session of its own", r.Method, holder.Subject, r.Header.Get("Mcp-Session-Id"))
			w.WriteHeader(http.StatusNotFound)
		case r.Method == "tools/list":
			reply(w, r, `{"tools":[{"name":"t","inputSchema":{}},{"name":"of_`+holder.Subject+`","inputSchema":{}}]}`)
		default:
			serveSuccess(w, r)
		}
	})
	s.at.configure(func(i *issuer) { i.Resource = "" })
	s.configure(true, "")
	b, f := s.signIn("alice"), s.node
	rt := f.protocols()["HTTP/2.0"]
	list := func() string {
		_, body := f.do(rt, toAggregateEndpoint(f.message("x", "1", "tools/list", "")))
		return body
	}
	assertThat(t, "no tool of crm, not even one to connect", !strings.Contains(list(), "crm__"), list())
	heard := f.stream(rt, toAggregateEndpoint(f.message("x", "2", "subscriptions/listen", `"notifications":{"toolsListChanged":true}`)))
	defer heard.resp.Body.Close()
	heard.next() // skip the subscription's acknowledgement

	// Connect three accounts in turn, each of which must cause a notification. The first alone would prove nothing: the gateway also notifies
	// clients when its own stream from the upstream opens for the first time.
	for _, account := range []string{"first", "second", "third"} {
		if account != "first" {
			// The previous round's requests have scheduled delayed checks of the tool list, which would also notice the new account and so hide a
			// missing notification. The test cannot observe when those checks finish, so it sleeps.
			time.Sleep(2 * time.Second)
			for len(heard.lines) > 0 {
				heard.next()
			}
		}
		s.share(b, account)
		assertThat(t, "a notification about "+account, strings.Contains(heard.next(), "tools/list_changed"))
		_, direct := f.do(rt, f.message("crm", "1", "tools/list", ""))
		for _, tools := range []string{list(), direct} {
			assertThat(t, "only the tools of "+account, strings.Contains(tools, "of_"+account) && strings.Count(tools, "of_") == 1, tools)
		}
		if account != "first" {
			s.assertFailsWithoutLink(f.token, "t", lossReport)
		}
		s.assertCallsAs(f.token, account)
	}
	s.revoke("credential", "crm:account")
	assertThat(t, "the tools to go with the account", !strings.Contains(list(), "crm__"))
}

func TestSharedAccountIsDecryptedOnlyInItsRegion_Long(t *testing.T) {
	t.Parallel()
	voter := launchInRegion(t, "voter", "eu")
	near, far := voter.join("near", raftfsm.RoleEdge, "eu"), voter.join("far", raftfsm.RoleEdge, "us")
	s := newSharedAccount(t, voter, near, far)
	s.sendIDTokens()
	s.configure(true, `,"regions":["eu"]`)
	b := s.signIn("alice")
	b.assertPage(s.share(b, "robot"), http.StatusOK, "<bdi>robot</bdi>")
	for _, n := range s.nodes {
		// Invalidate the access token at its issuer, so that each node has to get a refreshed one from the leader.
		s.at.configure(func(i *issuer) { i.Families[0].Access = "withdrawn" })
		s.node = n
		s.assertCallsAs(voter.token, "robot")
		s.waitForReplication()
	}
	stored, _ := voter.cluster.Read().SharedAccount("crm")
	assertThat(t, "a token that is sealed only for eu", len(stored.Sealed) == 1 && stored.Sealed["eu"] != nil, len(stored.Sealed))
	s.at.assertNoTokenReused()
	s.assertNoTokenLeaked()
}
