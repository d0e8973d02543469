package server

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential/presented"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEveryNodeExchangesTheCallersTokenForAnUpstreamToken_Long(t *testing.T) {
	leader, edge := launchWithEdge(t)
	x := newTenant(t, onlyModernEra, leader, edge)
	chat, helper := x.newPlatform("chat"), x.newPlatform("helper")
	for _, grant := range []string{"token_exchange", "jwt_bearer_obo", "id_jag"} {
		name, token := strings.ReplaceAll(grant, "_", "-"), x.userToken("bob", nil)
		x.applyFiles(name, grant, presentedOn, "")
		before := len(x.exchanged())
		x.assertReaches(name, token, "bob")
		if form := x.exchanged()[before]; grant != "jwt_bearer_obo" {
			assertThat(t, grant+" to send the token as an access token",
				form.Get("subject_token") == token && form.Get("subject_token_type") == tokenclient.TypeAccessToken, form)
		}
		traded := x.traded(chat, token, publicAddress+"/mcp/"+name)
		x.assertReaches(name, traded, "bob")
		x.assertReaches(name, x.traded(helper, traded, ""), "bob")
	}
	uses := leader.records(audit.Filter{Upstream: "id-jag", Kind: string(auditrecord.KindUse)})
	isExchange := func(r audit.Record) bool {
		return r.Method == auditrecord.MethodToken && r.Credential == "id-jag:user/corp#bob"
	}
	assertThat(t, "a record of the exchange, with the user's credential", slices.ContainsFunc(uses, isExchange), uses)
	x.assertNoSecretLeaked()
}

func TestCallersTokenIsNotExchangedUnlessTheUpstreamIsConfiguredForIt(t *testing.T) {
	x, _ := withPresentedTokens(t, onlyModernEra)
	x.applyFiles("stored", "jwt_bearer_obo", "", "")
	token := x.userToken("bob", nil)
	chat := x.newPlatform("chat")
	for _, bearer := range []string{token, x.traded(chat, token, ""), x.traded(chat, token, publicAddress+"/mcp/stored")} {
		x.assertAnswers("stored", bearer, http.StatusOK, "spec.credential.presentedToken")
	}
	assertThat(t, "no exchange", len(x.exchanged()) == 0, x.exchanged())
	narrow, wide := x.traded(chat, token, publicAddress+"/mcp/stored"), x.traded(chat, token, publicAddress+"/mcp")
	assertThat(t, "only a token that covers files to embed the user's", len(narrow)+len(token) < len(wide), len(narrow), len(wide))
}

func TestAgentThatHasOnlyAUsersIDTokenGetsNoUpstreamToken(t *testing.T) {
	x, _ := withPresentedTokens(t, onlyModernEra)
	x.assertAnswers("files", x.traded(x.newPlatform("chat"), x.company.idToken("bob", nil), ""), http.StatusOK, "has to sign in")
	assertThat(t, "no exchange", len(x.exchanged()) == 0, x.exchanged())
}

func TestConcurrentCallsShareOneTokenExchangeAndStoreNoCredential(t *testing.T) {
	x, n := withPresentedTokens(t, onlyModernEra)
	token := x.userToken("bob", nil)
	var calls sync.WaitGroup
	for range 100 {
		calls.Go(func() { x.assertReaches("files", token, "bob") })
	}
	calls.Wait()
	assertThat(t, "one exchange", len(x.exchanged()) == 1, len(x.exchanged()))
	for c := range n.cluster.Read().Credentials() {
		t.Errorf("the calls have stored the credential %s, want none", c.ID)
	}
	health := n.admin(http.MethodGet, "/v1/health", "").body
	assertThat(t, "no condition that waits for a stored credential", !strings.Contains(health, "has not got a credential"), health)
}

func TestExchangedTokenIsReusedOnlyForCallsWithTheSameOriginalToken(t *testing.T) {
	x, n := withPresentedTokens(t, onlyModernEra)
	first, second := x.userToken("bob", nil), x.userToken("bob", nil)
	x.assertReaches("files", first, "bob")
	x.assertAnswers("files", x.token("corp#bob").Token, http.StatusOK, "has to sign in")
	x.assertReaches("files", x.userToken("carol", nil), "carol")

	list := func(path, token string) string {
		r := n.message("files", "1", "tools/list", "", "Authorization", "Bearer "+token)
		r.URL.Path = path
		_, body := n.do(x.rt, r)
		return body
	}
	x.with(func() {
		x.refusal = func(subject string) map[string]any {
			if subject == second {
				return entraError("invalid_grant", 53003, "Access has been blocked by Conditional Access policies.")
			}
			return nil
		}
	})
	assertThat(t, "the tool in the upstream's list", strings.Contains(list("/mcp/files", first), `"name":"t"`))
	assertThat(t, "the tool in the combined list", strings.Contains(list("/mcp", first), `"files__t"`))
	x.assertAnswers("files", second, http.StatusOK, "status 400, invalid_grant")
	body := list("/mcp/files", second)
	assertThat(t, "no cached list for the user's refused token", !strings.Contains(body, `"name":"t"`), body)
	body = list("/mcp", second)
	assertThat(t, "a combined list without files", strings.Contains(body, `"tools":[`) && !strings.Contains(body, "files__"), body)
}

func TestRefusedTokenExchangeDoesNotAffectOtherCallers(t *testing.T) {
	x, n := withPresentedTokens(t, onlyModernEra)
	x.browse().open("/login?idp=corp")
	refused := x.userToken("alice", nil)
	x.with(func() {
		x.refusal = func(subject string) map[string]any {
			if subject == refused {
				return entraError("invalid_grant", 65001, "The user or administrator has not consented to use the application.")
			}
			return nil
		}
	})
	const calls = 20
	for range calls {
		_, body := x.callTool(n, "files", refused)
		isExplained := strings.Contains(body, `"isError":true`) && strings.Contains(body, "invalid_grant") && strings.Contains(body, "consent")
		assertThat(t, "a tool error with the code and the remedy, but no link", isExplained && !strings.Contains(body, publicAddress), body)
	}
	assertThat(t, "a backoff between the exchanges", len(x.exchanged()) < calls/2, len(x.exchanged()))
	x.assertReaches("files", x.userToken("bob", nil), "bob")
	x.assertReaches("files", x.token("corp#alice").Token, "alice")
	u, _ := n.cluster.Read().Upstream("files")
	_, hasFailure := n.cluster.Read().Credential("files:gateway")
	assertThat(t, "no recorded failure", u.LastError == nil && !hasFailure, u.LastError)
}

func TestEntraMFAChallengeReachesTheCallerEvenIfTheUserHasSignedInBefore_Long(t *testing.T) {
	leader, edge := launchWithEdge(t)
	x := newTenant(t, onlyModernEra, leader, edge)
	x.applyFiles("files", "jwt_bearer_obo", presentedOn, "")
	x.applyFiles("european", "jwt_bearer_obo", presentedOn, `,"regions":["eu"]`)
	x.browse().open("/login?idp=corp")
	x.assertReaches("files", x.token("corp#alice").Token, "alice")
	atServer, atUpstream := x.userToken("alice", nil), x.userToken("alice", nil)
	encoded := base64.StdEncoding.EncodeToString([]byte(entraMFA))
	x.with(func() {
		x.challenges[atUpstream] = `Bearer realm="", error="insufficient_claims", claims="` + encoded + `"`
		x.refusal = func(subject string) map[string]any {
			if subject != atServer {
				return nil
			}
			refusal := entraError("interaction_required", 50079, "you must enroll in multifactor authentication")
			refusal["claims"] = entraMFA
			return refusal
		}
	})
	for _, upstream := range []string{"files", "european"} {
		for _, token := range []string{atServer, atUpstream, x.traded(x.newPlatform("chat"), atServer, "")} {
			for _, n := range x.nodes {
				resp, body := x.callTool(n, upstream, token)
				challenge := resp.Header.Get("WWW-Authenticate")
				assertThat(t, "status 401 with the claims, and no link",
					resp.StatusCode == http.StatusUnauthorized && !strings.Contains(body, "/login") &&
						strings.HasPrefix(challenge, `Bearer error="insufficient_claims", claims="`+encoded+`"`), n.ID(), upstream, challenge, body)
			}
		}
		x.assertReaches(upstream, x.userToken("alice", nil), "alice")
	}
}

func TestExpiryAndRevocationEndTheUseOfAnExchangedToken_Long(t *testing.T) {
	x, n := withPresentedTokens(t, onlyModernEra)
	chat := x.newPlatform("chat")
	x.browse().open("/login?idp=corp")
	// This call stores an upstream credential for alice, so that the case "credential" below has one to revoke.
	x.assertReaches("files", x.token("corp#alice").Token, "alice")
	for _, c := range []struct {
		name, user string
		token      func() string
		end        func()
	}{
		{"expiry", "bob", func() string { return x.userToken("bob", map[string]any{"exp": time.Now().Unix() + 5}) }, func() {}},
		{"user", "carol", func() string { return x.userToken("carol", nil) }, func() { x.revokeAccess("user", "corp#carol") }},
		{
			"credential", "alice",
			func() string { return x.userToken("alice", nil) },
			func() { x.revokeAccess("credential", "files:user/corp#alice") },
		},
		{"agent", "dave", func() string { return x.traded(chat, x.userToken("dave", nil), "") }, func() { x.revokeAccess("agent", "chat") }},
	} {
		token := c.token()
		x.assertReaches("files", token, c.user)
		method := "tools/call"
		if c.name == "expiry" {
			// A token's expiry does not interrupt a running tools/call, so use prompts/get, which it does interrupt.
			method = "prompts/get"
		}
		s := n.stream(x.rt, n.message("files", "1", method, `"name":"slow"`, "Mcp-Name", "slow", "Authorization", "Bearer "+token))
		assertThat(t, c.name+": an open stream", s.next() == note)
		c.end()
		last := strings.Join(s.rest(), "")
		assertThat(t, c.name+": the stream to end with the reason", strings.Contains(last, "revoked") || strings.Contains(last, "expired"), last)
		x.assertAnswers("files", token, http.StatusUnauthorized, "")
	}
	n.assertAdmin(n.admin(http.MethodPost, "/v1/revocations", `{"kind":"credential","id":"files:user/corp#bob"}`),
		http.StatusNotFound, "sallyport revoke user")
}

func TestSigningInAgainDoesNotReviveTokensFromBeforeARevocation(t *testing.T) {
	x, n := withPresentedTokens(t, onlyModernEra)
	x.browse().open("/login?idp=corp")
	stored := x.token("corp#alice").Token
	x.assertReaches("files", stored, "alice")
	revoked := time.Now().Add(-10 * time.Minute)
	n.apply(&raftfsm.Revoke{
		Time: revoked.UnixMilli(), Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeCredential, Subject: "files:user/corp#alice"},
	})
	older := x.userToken("alice", map[string]any{"iat": revoked.Add(-time.Minute).Unix()})
	x.assertAnswers("files", older, http.StatusUnauthorized, "revoked")
	x.assertReaches("files", x.userToken("alice", nil), "alice")
	x.browse().open("/login?idp=corp")
	x.assertReaches("files", stored, "alice")
	x.assertAnswers("files", older, http.StatusUnauthorized, "revoked")
}

func TestTokenExchangeIsRepeatedWhenTheUpstreamRejectsTheCachedToken(t *testing.T) {
	x, _ := withPresentedTokens(t, onlyModernEra)
	x.with(func() { x.lifetime = 0 })
	token := x.userToken("bob", nil)
	x.assertReaches("files", token, "bob")
	x.assertReaches("files", token, "bob")
	assertThat(t, "a token without expires_in to be used again", len(x.exchanged()) == 1, len(x.exchanged()))

	x.with(func() { clear(x.results) })
	x.assertReaches("files", token, "bob")
	assertThat(t, "one new exchange after a 401", len(x.exchanged()) == 2, len(x.exchanged()))

	const calls = 10
	x.with(func() { x.challenges[token] = `Bearer error="invalid_token"` })
	for range calls {
		x.assertAnswers("files", token, http.StatusOK, "refuses the credential")
	}
	assertThat(t, "no exchange for each refused call", len(x.exchanged()) < calls/2, len(x.exchanged()))
}

func TestUpstreamSessionIsReusedWhenTheCallerSendsANewToken(t *testing.T) {
	x, _ := withPresentedTokens(t, onlyLegacyEra)
	x.assertReaches("files", x.userToken("bob", nil), "bob")
	x.with(func() { clear(x.results) })
	x.assertReaches("files", x.userToken("bob", nil), "bob")
	assertThat(t, "one session", len(x.files.got("initialize")) == 1, len(x.files.got("initialize")))
}

func TestEachTokenOfAUserGetsItsOwnToolListFromALegacyUpstream(t *testing.T) {
	t.Parallel()
	n := launch(t)
	x := newTenant(t, onlyLegacyEra, n)
	tools := map[string]string{x.userToken("bob", nil): "read", x.userToken("bob", nil): "write"}
	// This upstream offers a different tool in each session, depending on the token that opened the session.
	x.files = newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Method {
		case "initialize":
			bearer := strings.TrimPrefix(s.Header.Get("Authorization"), "Bearer ")
			x.with(func() { w.Header().Set("Mcp-Session-Id", "may-"+tools[x.results[bearer].subject]) })
			reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{"tools":{}},"serverInfo":{"name":"files","version":"1"}}`)
		case "tools/list":
			tool := strings.TrimPrefix(s.Header.Get("Mcp-Session-Id"), "may-")
			reply(w, s, `{"tools":[{"name":"`+tool+`","inputSchema":{"type":"object"}}]}`)
		default:
			serveSuccess(w, s)
		}
	})
	x.applyFiles("files", "jwt_bearer_obo", presentedOn, "")
	for token, tool := range tools {
		var list string
		// Poll, because /mcp leaves out an upstream's tools if the upstream is slow to list them.
		n.waitFor("a list with a tool of files", func() bool {
			_, list = n.do(x.rt, n.message("", "1", "tools/list", "", "Authorization", "Bearer "+token))
			return strings.Contains(list, `"files__`)
		})
		if !strings.Contains(list, `"files__`+tool+`"`) || strings.Count(list, `"files__`) != 1 {
			t.Errorf("the token that may %s gets the list %s, want only its own tool", tool, list)
		}
	}
}

func TestDelegatedTokenIsExchangedOnlyWhileTheUsersOriginalTokenIsValid(t *testing.T) {
	x, n := withPresentedTokens(t, onlyModernEra)
	chat := x.newPlatform("chat")
	// Store bob's user record, so that the agent's token for bob stays valid when the test edits the identity
	// provider. The edits must affect only bob's own token.
	n.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#bob", IdP: "corp", Subject: "bob"}})
	for _, c := range []struct {
		provider      string // JSON members of the identity provider's spec, applied after the delegated token is issued
		introspection any
		status        int
		says          string
	}{
		// The user id is now read from the claim "uti", so bob's token no longer identifies bob.
		{`,"audiences":["sallyport"],"claims":{"user":"uti"}`, nil, http.StatusUnauthorized, "trade a new one"},
		{`,"audiences":["another"]`, nil, http.StatusUnauthorized, "trade a new one"},
		{`,"audiences":["sallyport"],"introspect":true`, map[string]any{"active": false}, http.StatusUnauthorized, "trade a new one"},
		{`,"audiences":["sallyport"],"introspect":true`, nil, http.StatusOK, identity.ErrUnavailable.Error()},
	} {
		x.provider("corp", x.company, `,"audiences":["sallyport"]`)
		traded := x.traded(chat, x.userToken("bob", nil), "")
		x.company.Put("/introspect", c.introspection)
		x.provider("corp", x.company, c.provider)
		// The agent's delegated token still works at an upstream that needs no token exchange.
		x.assertAllowed("notes", traded)
		x.assertAnswers("files", traded, c.status, c.says)
	}
	assertThat(t, "no exchange", len(x.exchanged()) == 0, len(x.exchanged()))
}

func TestFailureToExchangeADelegatedTokenTellsTheCallerWhatToDo_Long(t *testing.T) {
	x, n := withPresentedTokens(t, onlyModernEra)
	chat := x.newPlatform("chat")
	x.browse().open("/login?idp=corp")
	large := x.userToken("alice", map[string]any{"padding": strings.Repeat("x", 6<<10)})
	traded := x.traded(chat, large, "")
	x.assertAllowed("notes", traded)
	x.assertAnswers("files", traded, http.StatusOK, "call with the identity provider's token itself")
	x.assertReaches("files", large, "alice")

	token := x.userToken("bob", nil)
	traded = x.traded(chat, token, "")
	x.assertReaches("files", token, "bob")
	n.assertAdmin(n.admin(http.MethodPost, "/v1/keys/rotate", `{}`), http.StatusAccepted, "")
	n.waitFor("the end of the rotation", func() bool {
		for k := range n.cluster.Read().Keyrings() {
			if k.Name != raftfsm.KeyringSession && len(k.Keys) > 1 {
				return false
			}
		}
		return true
	})
	x.assertAnswers("files", traded, http.StatusUnauthorized, "trade it again")
	x.assertReaches("files", x.traded(chat, token, ""), "bob")
	x.assertReaches("files", token, "bob")
}

func TestEdgeCannotRequestUnauthorizedTokenExchanges(t *testing.T) {
	leader, edge := launchWithEdge(t)
	x := newTenant(t, onlyModernEra, leader, edge)
	x.applyFiles("files", "jwt_bearer_obo", presentedOn, "")
	x.applyFiles("european", "jwt_bearer_obo", presentedOn, `,"regions":["eu"]`)
	x.applyFiles("stored", "jwt_bearer_obo", "", "")
	x.applyFiles("forbidden", "jwt_bearer_obo", presentedOn, "")
	x.apply("Policy", "policies/no", `{"cedar":"forbid (principal, action, resource in Upstream::\"forbidden\");"}`)
	token := x.userToken("bob", nil)
	ask := func(upstream, token string, older uint64) string {
		u, _ := leader.cluster.Read().Upstream(upstream)
		request, _ := json.Marshal(presented.Request{
			Call:          identity.ForwardedCall{Upstream: upstream, Header: http.Header{"Authorization": {"Bearer " + token}}},
			Configuration: u.ConfigurationIndex() - older,
		})
		_, text := edge.askPeer(leader, http.MethodPost, presented.PathExchange, string(request))
		return text
	}
	for _, c := range []struct{ got, want string }{
		{ask("european", token, 0), "edge e may not"},
		{ask("stored", token, 0), "no token that server stored may exchange"},
		{ask("forbidden", token, 0), "may not use server forbidden"},
		{ask("files", newCompany(t).Sign("JWT", x.company.claims("bob", nil)), 0), "refused"},
		{ask("files", x.token("corp#bob").Token, 0), "no token that server files may exchange"},
		{ask("files", token, 1), "has just changed"},
	} {
		assertThat(t, fmt.Sprintf("the refusal %q", c.want), strings.Contains(c.got, c.want), c.got)
	}
	assertThat(t, "no exchange", len(x.exchanged()) == 0, x.exchanged())
	var resp presented.Response
	err := json.Unmarshal([]byte(ask("files", token, 0)), &resp)
	assertThat(t, "a token that is sealed only for the edge's region",
		err == nil && len(resp.Sealed) == 1 && resp.Sealed["us"] != nil, resp, err)
}
