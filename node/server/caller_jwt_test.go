package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestProviderTokensDetermineTheCallerAndItsAccess(t *testing.T) {
	t.Parallel()
	f := launch(t)
	c := newCallers(t, f)
	for _, part := range []struct {
		name string
		test func(*callers)
	}{
		{"user and agent", testTokenIdentifiesUserAndAgent},
		{"both have to be allowed", testAgentAndUserMustBothBeAllowed},
		{"upstreams for users alone", testUpstreamsThatRequireAUser},
		{"the same subject at two providers", testSameSubjectAtTwoProviders},
		{"groups of the token", testGroupsFromTokenClaims},
		{"provisioned groups", testGroupsFromSCIM},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(c.forSubtest(t)) })
	}
}

func testTokenIdentifiesUserAndAgent(c *callers) {
	c.apply("Agent", "agents/Editor", `{"roles":["r"],"clients":["editor-app","https://editor.example/client.json"]}`)
	for _, test := range []struct {
		what   string
		claims map[string]any
		want   string
	}{
		{"a client that nobody registered", nil, "interactive corp#alice"},
		{"no client at all", map[string]any{"azp": nil}, "interactive corp#alice"},
		{"azp", map[string]any{"azp": "editor-app"}, "Editor corp#alice"},
		{"client_id", map[string]any{"azp": nil, "client_id": "https://editor.example/client.json"}, "Editor corp#alice"},
		{"cid of Okta", map[string]any{"azp": nil, "cid": "editor-app"}, "Editor corp#alice"},
		{"appid of Entra", map[string]any{"azp": nil, "appid": "editor-app"}, "Editor corp#alice"},
		{"a service", map[string]any{"sub": "editor-app", "azp": "editor-app"}, "Editor"},
		{"a service of Entra", map[string]any{"sub": "b6fc", "azp": "editor-app", "idtyp": "app"}, "Editor"},
		{"a service of Auth0", map[string]any{"sub": "editor-app@clients", "azp": "editor-app", "gty": "client-credentials"}, "Editor"},
		{
			"a service of Keycloak",
			map[string]any{"sub": "b6fc", "azp": "editor-app", "typ": "Bearer", "preferred_username": "service-account-editor-app"},
			"Editor",
		},
	} {
		c.assertAllowed("notes", c.company.access("alice", test.claims))
		if got := c.lastAuditedCaller(); got != test.want {
			c.t.Errorf("%s calls as %q, want %q", test.what, got, test.want)
		}
	}
	// A service's token names no user. If its client id belongs to no agent either, there is no caller to authorize, so it is refused.
	c.assertTokenRefused("notes", c.company.access("some-app", map[string]any{"azp": "some-app"}), "spec.clients")

	// A provider can name the user and the agent in custom claims.
	c.provider("corp", c.company, `,"claims":{"user":"oid","agent":"tool"}`)
	c.assertAllowed("notes", c.company.access("pairwise", map[string]any{"oid": "o-1", "tool": "editor-app"}))
	assertThat(c.t, "the call recorded as agent Editor for corp#o-1", c.lastAuditedCaller() == "Editor corp#o-1", c.lastAuditedCaller())
	c.assertTokenRefused("notes", c.company.access("pairwise", nil), "does not identify a user")
	c.provider("corp", c.company, "")
}

func testAgentAndUserMustBothBeAllowed(c *callers) {
	// The agent "Idle" has no role, so no policy permits its calls.
	c.apply("Agent", "agents/Idle", `{"clients":["idle-app"]}`)
	alice, idle := c.company.access("alice", nil), c.company.access("alice", map[string]any{"azp": "idle-app"})
	c.assertAllowed("notes", alice)
	c.assertDenied("notes", idle, "agent Idle")
	c.apply("Policy", "policies/no-mallory", `{"cedar":"forbid (principal == User::\"corp#mallory\", action, resource);"}`)
	c.assertDenied("notes", c.company.access("mallory", nil), "by policy no-mallory")
	c.assertDenied("notes", c.company.access("mallory", map[string]any{"azp": "editor-app"}), "by policy no-mallory")
	c.assertAllowed("notes", c.company.access("alice", map[string]any{"azp": "editor-app"}))
	// Users of unknown apps call as the built-in agent "interactive". That agent needs no permit policy, but a forbid policy still applies.
	c.apply("Policy", "policies/no-strangers", `{"cedar":"forbid (principal == Agent::\"interactive\", action, resource);"}`)
	c.assertDenied("notes", alice, "the user is not allowed")
	c.apply("Policy", "policies/no-strangers", `{"cedar":"forbid (principal == Agent::\"nobody\", action, resource);"}`)
	c.assertAllowed("notes", alice)
}

func testUpstreamsThatRequireAUser(c *callers) {
	c.apply("Upstream", "upstreams/personal", `{"url":"`+c.notes.URL+`/personal","actAsUser":true,"credential":{"grant":"none"}}`)
	c.assertAllowed("personal", c.company.access("alice", nil))
	c.assertAllowed("personal", c.token("corp#alice").Token)
	c.assertDenied("personal", c.company.access("editor-app", map[string]any{"azp": "editor-app"}), "act for a user")
	c.assertDenied("personal", c.nodes[0].token, "act for a user")
}

// testSameSubjectAtTwoProviders checks that one provider's token cannot identify another provider's user with the same subject.
func testSameSubjectAtTwoProviders(c *callers) {
	other := newCompany(c.t)
	c.provider("partner", other, "")
	c.assertAllowed("notes", other.access("alice", nil))
	assertThat(c.t, "the call recorded as agent interactive for partner#alice",
		c.lastAuditedCaller() == "interactive partner#alice", c.lastAuditedCaller())
	c.assertDenied("notes", c.company.access("mallory", nil), "by policy no-mallory")
	c.assertAllowed("notes", other.access("mallory", nil))
	// A token that the provider "partner" has signed is refused if it names the provider "corp" as its issuer.
	c.assertTokenRefused("notes", other.access("alice", map[string]any{"iss": c.company.Issuer()}), "its signature is wrong")
	c.revokeAccess("user", "partner#alice")
	c.assertAllowed("notes", c.company.access("alice", nil))
	c.assertTokenRefused("notes", other.access("alice", nil), "revoked")
}

func testGroupsFromTokenClaims(c *callers) {
	c.apply("Policy", "policies/users", `{"cedar":"permit (principal in Group::\"corp#staff\", action, resource);"}`)
	c.provider("corp", c.company, `,"claims":{"groups":"groups"}`)
	groups := func(changes map[string]any) string { return c.company.access("alice", changes) }
	c.assertAllowed("notes", groups(map[string]any{"groups": []string{"all", "staff"}}))
	c.assertAllowed("notes", groups(map[string]any{"groups": "staff"}))
	c.assertDenied("notes", groups(map[string]any{"groups": []string{}}), "no policy permits")
	c.assertDenied("notes", groups(map[string]any{"groups": []string{"Staff", "corp#staff", "staff "}}), "no policy permits")
	const tooMany = "more groups than the identity provider puts into a token"
	overage := map[string]any{
		"_claim_names":   map[string]string{"groups": "src1"},
		"_claim_sources": map[string]any{"src1": map[string]string{"endpoint": "https://graph.windows.net/x"}},
	}
	for _, test := range []struct {
		claims map[string]any
		says   string
	}{
		{overage, tooMany},
		{map[string]any{"hasgroups": true}, tooMany},
		{nil, "left out the claim groups"},
		{map[string]any{"groups": nil, "roles": []string{"staff"}}, "left out the claim groups"},
		{map[string]any{"groups": map[string]any{"staff": true}}, "not a list of names"},
		{map[string]any{"groups": []any{"staff", 7}}, "not a list of names"},
	} {
		c.assertDenied("notes", groups(test.claims), test.says)
	}
	// A policy that forbids a group also denies a user whose groups are unknown, because the user might be a member.
	c.apply(
		"Policy", "policies/users",
		`{"cedar":"permit (principal is User, action, resource);\nforbid (principal in Group::\"corp#leaving\", action, resource);"}`,
	)
	c.assertDenied("notes", groups(overage), tooMany)
	c.assertAllowed("notes", groups(map[string]any{"groups": []string{"staff"}}))
	c.apply("Policy", "policies/users", `{"cedar":"permit (principal in Group::\"corp#staff\", action, resource);"}`)
}

func testGroupsFromSCIM(c *callers) {
	n := c.nodes[0]
	c.provider("corp", c.company, `,"claims":{"groups":"groups"},"provisioning":{"token":"`+provisioningToken+`"}`)
	// Alice's token says that she is in the group "staff". That claim counts only until SCIM provisions groups.
	alice := c.company.access("alice", map[string]any{"groups": []string{"staff"}})
	c.assertAllowed("notes", alice)
	group := c.scim(n, http.MethodPost, "/Groups", `{"displayName":"staff","members":[]}`)
	c.assertDenied("notes", alice, "has not provisioned this user")
	user := c.scim(n, http.MethodPost, "/Users", `{"userName":"alice@corp.example","externalId":"alice","active":true}`)
	c.assertDenied("notes", alice, "no policy permits")
	patch := func(operation string) {
		c.scim(n, http.MethodPatch, "/Groups/"+group, `{"Operations":[`+operation+`]}`)
	}
	// Add and remove the group member repeatedly. Each change must apply to the very next call, without a new token.
	for range 3 {
		patch(fmt.Sprintf(`{"op":"add","path":"members","value":[{"value":%q}]}`, user))
		c.assertAllowed("notes", alice)
		patch(`{"op":"remove","path":"members[value eq \"` + user + `\"]"}`)
		c.assertDenied("notes", alice, "no policy permits")
	}
	patch(fmt.Sprintf(`{"op":"Add","path":"members","value":[{"value":%q}]}`, user))
	c.assertAllowed("notes", alice)
	patch(`{"op":"replace","value":{"displayName":"former staff"}}`)
	c.assertDenied("notes", alice, "no policy permits")
	c.scim(n, http.MethodDelete, "/Groups/"+group, "")
	c.assertDenied("notes", alice, "no policy permits")

	// The SCIM endpoint must refuse an agent's gateway token, and answer a search that has the provisioning token.
	resp, got := c.send(n, http.MethodGet, "/idp/corp/scim/v2/Users/"+user, "", "Authorization", "Bearer "+n.token)
	assertThat(c.t, "401 for a SCIM request with a gateway token", resp.StatusCode == http.StatusUnauthorized, resp.StatusCode, got)
	resp, got = c.send(
		n, http.MethodGet, "/idp/corp/scim/v2/Users?filter=userName%20eq%20%22alice@corp.example%22", "", "Authorization",
		"Bearer "+provisioningToken,
	)
	text, err := json.Marshal(got)
	assertThat(c.t, "200 and the user in the SCIM list",
		err == nil && resp.StatusCode == http.StatusOK && strings.Contains(string(text), user), string(text), err)
}
