package server

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// groupsFixture is a node whose policies depend on groups, and an MCP client of the user alice, who is in the group "staff".
type groupsFixture struct {
	*callers
	app             *app
	access, refresh string
}

func newGroupsFixture(t *testing.T) *groupsFixture {
	t.Helper()
	g := &groupsFixture{callers: newCallers(t, launch(t))}
	g.provider("corp", g.company, `,"claims":{"groups":"groups"}`)
	g.setPolicy(staffMayUseNotes)
	g.company.setGroups([]string{"staff"})
	g.app = g.newApp(g.nodes[0])
	g.signIn()
	g.assertAllowed("notes", g.access)
	return g
}

func (g *groupsFixture) setPolicy(cedar string) {
	g.apply("Policy", "policies/users", `{"cedar":"`+cedar+`"}`)
}

// signIn authorizes the client for /mcp in a new browser.
func (g *groupsFixture) signIn() {
	b := g.browse()
	b.press(b.open(g.app.address(map[string]string{"resource": publicAddress + "/mcp"})), "approve")
	g.access, g.refresh = g.app.redeem(g.nodes[0], "", g.app.answer().Get("code"), nil)
}

func (g *groupsFixture) expireGroups() {
	stored, _ := g.nodes[0].cluster.Read().User("corp#alice")
	user := *stored
	user.GroupsTime = time.Now().Add(-25 * time.Hour).UnixMilli()
	g.nodes[0].apply(&raftfsm.PutUser{Time: time.Now().UnixMilli(), User: user})
}

// wantEverywhere checks the responses to calls and lists, at the upstream's own endpoint and at /mcp.
func (g *groupsFixture) wantEverywhere(token string, status int, text string) {
	g.t.Helper()
	for _, r := range []struct{ path, method, name string }{
		{"/mcp/notes", "tools/call", "t"},
		{"/mcp/notes", "tools/list", ""},
		{"/mcp", "tools/call", "notes__t"},
		{"/mcp", "tools/list", ""},
		{"/mcp?upstreams=notes", "tools/list", ""},
		{"/mcp", "server/discover", ""},
	} {
		got, body := g.request(token, r.path, r.method, r.name)
		if got != status || !strings.Contains(body, text) || strings.Contains(body, "no upstream") {
			g.t.Errorf("%s at %s got %d %s, want %d with %q", r.method, r.path, got, body, status, text)
		}
	}
}

func (g *groupsFixture) request(token, path, method, name string) (status int, body string) {
	g.t.Helper()
	params := `"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}`
	if name != "" {
		params += `,"name":"` + name + `","arguments":{}`
	}
	message := `{"jsonrpc":"2.0","id":1,"method":"` + method + `","params":{` + params + `}}`
	r, err := http.NewRequestWithContext(g.t.Context(), http.MethodPost, g.nodes[0].URL()+path, strings.NewReader(message))
	if err != nil {
		g.t.Fatal(err)
	}
	r.Header = http.Header{
		"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"},
		"Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {method},
	}
	if name != "" {
		r.Header.Set("Mcp-Name", name)
	}
	resp, body := g.nodes[0].do(g.rt, r)
	return resp.StatusCode, body
}

func TestExpiredGroupsMakeAnMCPClientSignInAgain(t *testing.T) {
	t.Parallel()
	g := newGroupsFixture(t)
	for _, policy := range []string{
		staffMayUseNotes,
		usersMayUseNotes + ` forbid (principal in Group::\"corp#guests\", action, resource);`,
	} {
		g.setPolicy(policy)
		g.expireGroups()
		g.wantEverywhere(g.access, http.StatusUnauthorized, "groups have expired")
		g.assertTokenRefused("notes", g.access, "sign in again")
		g.app.renew(g.nodes[0], "invalid_grant", g.refresh)
		g.signIn()
		g.assertAllowed("notes", g.access)
	}
}

func TestExpiredGroupMembershipsRequireNoSignInIfAccessDoesNotDependOnThem(t *testing.T) {
	t.Parallel()
	g := newGroupsFixture(t)
	g.setPolicy(staffMayUseNotes + usersMayUseNotes)
	g.expireGroups()
	access, _ := g.app.renew(g.nodes[0], "", g.refresh)
	g.assertAllowed("notes", access)
	if status, body := g.request(access, "/mcp", "tools/list", ""); status != http.StatusOK || strings.Contains(body, "groups") {
		t.Errorf("tools/list got %d %s, want 200 without a word about groups", status, body)
	}
}

func TestMissingGroupsClaimIsExplainedInsteadOfCausingASignInLoop(t *testing.T) {
	t.Parallel()
	g := newGroupsFixture(t)
	g.expireGroups()
	g.company.setGroups(nil)
	g.signIn()
	access, _ := g.app.renew(g.nodes[0], "", g.refresh)
	g.wantEverywhere(access, http.StatusOK, "left out the claim groups")

	// If the unknown groups hide only some tools, the tool list must still explain that the groups claim is missing.
	g.setPolicy(staffMayUseNotes + ` permit (principal is User, action, resource == Tool::\"notes/t\");`)
	g.assertAllowed("notes", access)
	if status, body := g.request(access, "/mcp", "tools/list", ""); status != http.StatusOK || !strings.Contains(body, "left out the claim") {
		t.Errorf("a partial list got %d %s, want 200 with the reason", status, body)
	}

	g.provider("corp", g.company, `,"claims":{"groups":"groups","missingGroups":"empty"}`)
	g.setPolicy(usersMayUseNotes + ` forbid (principal in Group::\"corp#guests\", action, resource);`)
	g.signIn()
	g.assertAllowed("notes", g.access)
}

func TestAgentGetsASignInLinkWhenItsUsersGroupMembershipsHaveExpired(t *testing.T) {
	t.Parallel()
	g := newGroupsFixture(t)
	token := g.token("corp#alice").Token
	g.assertAllowed("notes", token)
	g.expireGroups()
	g.wantEverywhere(token, http.StatusOK, "sign in again at "+publicAddress+"/login?idp=corp")
	g.browse().open("/login?idp=corp")
	g.assertAllowed("notes", token)
}
