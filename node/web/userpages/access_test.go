package userpages

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// access is a fake of the interface Access. It records calls, and writes revocations and tokens directly to the test's state.
type access struct {
	state                   *statetest.State
	uses                    map[string]audit.Record
	ended                   []string
	connected, disconnected []string
	failures                []string
	err                     error // the error that Disconnect returns
}

// LastUses implements Access.
func (a *access) LastUses(context.Context, string) map[string]audit.Record { return a.uses }

// End implements Access.
func (a *access) End(ctx context.Context, user, token string) error {
	a.ended = append(a.ended, user+" "+token)
	return a.revoke(ctx, raftfsm.RevokeToken, token)
}

// IssueToken implements Access.
func (a *access) IssueToken(ctx context.Context, c *raftfsm.PutGatewayToken) error {
	_, err := a.state.Apply(ctx, c)
	return err
}

// Disconnect implements Access.
func (a *access) Disconnect(_ context.Context, user, upstream string) error {
	a.disconnected = append(a.disconnected, user+" "+upstream)
	return a.err
}

// Connected implements Access.
func (a *access) Connected(_ context.Context, user, credential string) {
	a.connected = append(a.connected, user+" "+credential)
}

// ConnectFailed implements Access.
func (a *access) ConnectFailed(user, upstream, reason string) {
	a.failures = append(a.failures, user+" "+upstream+": "+reason)
}

// Usable implements Access.
func (a *access) Usable(_, _ string) func(string) bool {
	return func(upstream string) bool { return !strings.HasPrefix(upstream, "forbidden") }
}

// OwnAgent implements Access.
func (a *access) OwnAgent(user string) func(string) string {
	return func(upstream string) string {
		if a.Usable(user, "")(upstream) && upstream != "only-for-agents" {
			return raftfsm.AgentInteractive
		}
		return ""
	}
}

// UsableTools implements Access.
func (a *access) UsableTools(string) func(_, tool string) bool {
	return func(_, tool string) bool { return !strings.HasPrefix(tool, "forbidden") }
}

// IsUsableByAnyAgent implements Access.
func (a *access) IsUsableByAnyAgent(user, upstream string) bool { return a.Usable(user, "")(upstream) }

// OpenInvitation implements Access with plain-text invitations. "alice-Chat" invites the user alice on behalf of the agent Chat, and the
// suffix "-old" marks an invitation as expired. "valid" suits any user and names no agent, like one from an earlier release.
func (a *access) OpenInvitation(user, _, text string) Invitation {
	text, isExpired := strings.CutSuffix(text, "-old")
	owner, agent, _ := strings.Cut(text, "-")
	return Invitation{Agent: agent, IsForUser: user == "corp#"+owner || text == "valid", IsExpired: isExpired}
}

// EndAll implements Access.
func (a *access) EndAll(ctx context.Context, user string) error {
	a.ended = append(a.ended, user)
	return a.revoke(ctx, raftfsm.RevokeUser, user)
}

func (a *access) revoke(ctx context.Context, kind raftfsm.SubjectKind, subject string) error {
	_, err := a.state.Apply(ctx, &raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r-" + subject, Kind: kind, Subject: subject}})
	return err
}

// authorizeApp records that a user has authorized an app.
func (f *fixture) authorizeApp(id, user string) {
	f.authorizeClient(id, user, "https://app.example/client.json")
}

func (f *fixture) authorizeClient(id, user, client string) {
	now := time.Now().UnixMilli()
	a := raftfsm.Authorization{ID: id, Client: client, ClientName: "An App", Agent: raftfsm.AgentInteractive, User: user}
	f.state.Must(
		&raftfsm.PutCode{Time: now, Code: raftfsm.Code{ID: "code-" + id, ExpireTime: now + 1000, Authorization: a}},
		&raftfsm.TakeCode{Time: now, ID: "code-" + id, ExpireTime: now + time.Hour.Milliseconds()},
	)
}

func TestUserListsAndRevokesAgentsAndApps(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	f.browser.get(f.gateway.URL+"/connect").assertPage(t, http.StatusOK, "Who acts for you", "will appear here")
	f.token("gt-alice", "corp#alice", nil)
	f.token("gt-bob", "corp#bob", nil)
	f.authorizeApp("oa-alice", "corp#alice")
	f.authorizeApp("oa-bob", "corp#bob")
	f.access.uses = map[string]audit.Record{
		"gt-alice": {
			Time: time.Date(2026, 12, 1, 9, 30, 0, 0, time.UTC), Upstream: "crm", Method: "tools/call", Item: "get_customer", Status: "ok",
		},
		"oa-alice": {Time: time.Date(2026, 12, 2, 9, 30, 0, 0, time.UTC), Upstream: "erp", Method: "tools/list", Decision: auditrecord.Denied},
	}
	page := f.browser.get(f.gateway.URL + "/connect")
	page.assertPage(
		t, http.StatusOK, "SupportAgent", "Last activity: used get_customer at crm on 1 December 2026, 09:30 UTC.", "An App",
		"Last activity: was denied tools/list at erp",
	)
	if n := strings.Count(page.text(), "End its access"); n != 2 {
		t.Errorf("the page lists %d agents and apps for alice, want 2: %s", n, page.text())
	}

	f.browser.submit(page, "/connect", url.Values{"do": {"end"}, "id": {"oa-alice"}}).assertPage(t, http.StatusOK, "SupportAgent")
	if _, ok := f.state.Read().Authorization("oa-alice"); ok {
		t.Error("the app's authorization still exists after the user revoked it")
	}
	f.browser.submit(page, "/connect", url.Values{"do": {"end"}, "id": {
		"oa-bob",
	}}).assertPage(t, http.StatusConflict, "Something changed in the meantime")
	f.browser.submit(page, "/connect", url.Values{"do": {"end-all"}}).assertPage(t, http.StatusOK, "All access has ended")
	if want := []string{"corp#alice oa-alice", "corp#alice"}; !slices.Equal(f.access.ended, want) {
		t.Errorf("ended %q, want %q", f.access.ended, want)
	}
	f.browser.submit(page, "/connect", url.Values{"do": {"end-all"}}).assertPage(t, http.StatusForbidden, "You are no longer signed in")
	if _, ok := f.state.Read().Authorization("oa-bob"); !ok {
		t.Error("another user's authorization was revoked too")
	}
}

func TestEditorsThatShareASignInAreToldApart(t *testing.T) {
	const shared = "stands for all editors"
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	f.authorizeClient("oa-other", "corp#alice", "https://app.example"+authserver.PathConnector)
	f.browser.get(f.gateway.URL+PathConnect).assertLacks(t, shared)

	settings, _ := f.state.Read().Settings()
	f.authorizeClient("oa-connect", "corp#alice", settings.PublicURL+authserver.PathConnector)
	for _, name := range []string{"Cursor", "<b>Code (code.example)"} {
		r := f.records.add("alice", "search", 0)
		r.Token, r.ClientName = "oa-connect", name
		f.access.uses = map[string]audit.Record{r.Token: *r}
	}
	f.browser.get(f.gateway.URL+PathConnect).assertPage(t, http.StatusOK, shared, "UTC, in <b>Code code.example")
	f.browser.get(f.gateway.URL+PathCalls).assertPage(t, http.StatusOK, ", in Cursor", ", in <b>Code code.example")
}

func TestDeactivatedUsersDoNotSignIn(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "ac-1", IdP: "corp", UserName: "alice", User: "corp#alice"}})
	f.provider.Behave(oauthtest.Behaviour{Subject: "alice"})
	f.browser.get(f.gateway.URL+"/login?return=%2Fconnect").assertPage(t, http.StatusForbidden, "You have no access")
}

func (*access) SignOutConsole(*http.Request, *raftfsm.Session) error { return nil }
