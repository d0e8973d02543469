//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// lifecycleResources is a YAML template. Its arguments are the gateway's public URL, the identity provider's issuer URL, the upstream's
// URL, and the setting "reuse", which says whether a refresh token may be sent twice.
const lifecycleResources = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %[1]q, registration: true}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec:
  issuer: %[2]q
  clientID: sallyport
  clientSecret: secret
  scopes: [profile, email, offline_access]
  claims: {groups: groups}
  reuse: %[4]s
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: vault}
spec:
  url: %[3]q
  userData: true
  credential:
    grant: authorization_code
    issuer: %[2]q
    clientID: vault
    clientSecret: secret
    scopes: [openid, offline_access]
    omitResource: true
    reuse: %[4]s
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: staff}
spec:
  allow:
  - {groups: ["corp#staff"], tools: [vault/*]}
`

const (
	aliceSignIn  = "@corp:user/corp#alice"
	aliceAccount = "vault:user/corp#alice"
)

// lifecycle is the fixture for testing the user alice from sign-in to deletion. One server is both the identity provider and the
// authorization server of the upstream "vault".
type lifecycle struct {
	t       *testing.T
	gateway *node
	server  *identityServer
	vault   *resourceServer
	client  *mcp.ClientSession
}

// The test runs against two identity providers, oidc-provider and LemonLDAP::NG. Both leave the user's name, email and groups out of the
// ID token, so the gateway must fetch them from the userinfo endpoint.
func TestUserKeepsAccessThroughIdentityProviderOutagesUntilDeleted(t *testing.T) {
	t.Parallel()
	for name, launch := range map[string]launcher{"oidc-provider": launchDefaultProvider, "LemonLDAP::NG": launchLemonLDAP} {
		t.Run(name, func(t *testing.T) {
			l := &lifecycle{t: t, gateway: launchNode(t, "start", "--bootstrap")}
			l.gateway.readAdmin(t)
			l.server = startIdentityServer(t, launch, l.gateway)
			l.vault = startResourceServer(t, l.server.issuer)
			l.vault.verify = l.server.verifyToken
			l.configure("strict")
			l.setGroups("staff", "others")

			l.signInAndConnect(t.Context())
			for range 3 {
				l.refresh(aliceSignIn)
				l.refresh(aliceAccount)
				l.wantServed()
			}

			l.surviveOutage(outage{status: http.StatusServiceUnavailable, retryAfter: "1"})
			// After a 502, the gateway cannot know whether the provider has used up the refresh token. The setting "non-rotating" lets it send the
			// token again, which is safe because neither tested provider rotates refresh tokens.
			l.configure("non-rotating")
			l.surviveOutage(outage{status: http.StatusBadGateway})

			l.setGroups("others")
			l.refresh(aliceSignIn)
			l.awaitRefusal("no policy")
			l.setGroups("staff")
			l.refresh(aliceSignIn)
			l.gateway.await(t, "access through the restored group", l.call)

			l.deleteUser()
		})
	}
}

func (l *lifecycle) configure(reuse string) {
	l.gateway.apply(l.t, fmt.Sprintf(lifecycleResources, l.gateway.url, l.server.issuer, l.vault.url, reuse))
}

func (l *lifecycle) setGroups(groups ...string) {
	l.server.setAccounts(l.t, map[string]directoryEntry{"alice": {Name: "Alice Example", Email: "alice@corp.example", Groups: groups}})
}

func (l *lifecycle) signInAndConnect(ctx context.Context) {
	t, alice := l.t, newPerson(l.t, l.gateway, "corp", "alice")
	var err error
	l.client, err = signInGo(ctx, t, l.gateway, alice, "", &renewable{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.client.Close() })
	if user := l.describeUser(); user.Name != "Alice Example" || user.Email != "alice@corp.example" {
		t.Errorf("the user is %+v, want the name and email from the userinfo endpoint", user)
	}
	if printed := l.gateway.sallyport(t, "describe", "identityprovider", "corp"); strings.Contains(printed, "status:") {
		t.Errorf("describe printed a warning or an error, want none:\n%s", printed)
	}
	page, err := alice.open(ctx, userLink.FindString(l.client.InitializeResult().Instructions))
	if err != nil {
		t.Fatal(err)
	}
	if page, err = alice.browser.consent(ctx, page); err != nil {
		t.Fatal(err)
	}
	if page, err = alice.browser.agree(ctx, page, "alice"); err != nil {
		t.Fatal(err)
	}
	if err := page.connected(); err != nil {
		t.Fatal(err)
	}
	l.wantServed()
}

// call calls the tool "whoami" through the gateway, and returns nil if the upstream identifies the caller as alice.
func (l *lifecycle) call() error {
	result, err := l.client.CallTool(l.t.Context(), &mcp.CallToolParams{Name: "whoami"})
	if err != nil {
		return err
	}
	if text, ok := result.Content[0].(*mcp.TextContent); !ok || text.Text != "alice" {
		return fmt.Errorf("whoami returned %+v, want alice", result.Content[0])
	}
	return nil
}

func (l *lifecycle) wantServed() {
	l.t.Helper()
	if err := l.call(); err != nil {
		l.t.Fatal(err)
	}
}

func (l *lifecycle) awaitRefusal(text string) {
	l.t.Helper()
	l.gateway.await(l.t, "a refusal with "+text, func() error {
		if err := l.call(); err == nil || !strings.Contains(err.Error(), text) {
			return fmt.Errorf("the call returned the error %v", err)
		}
		return nil
	})
}

type credentialStatus struct {
	ID, State, Problem string
	Generation         int
}

func (l *lifecycle) credential(id string) credentialStatus {
	var list struct{ Items []credentialStatus }
	l.decode(&list, "credential", "list")
	i := slices.IndexFunc(list.Items, func(c credentialStatus) bool { return c.ID == id })
	if i < 0 {
		l.t.Fatalf("got the credentials %+v, want %s among them", list.Items, id)
	}
	return list.Items[i]
}

type userStatus struct {
	Name, Email string
	PausesAt    time.Time
}

func (l *lifecycle) describeUser() userStatus {
	var description struct{ Resource userStatus }
	l.decode(&description, "describe", "user", "corp#alice")
	return description.Resource
}

func (l *lifecycle) decode(into any, args ...string) {
	if printed := l.gateway.sallyport(l.t, append(args, "-o", "json")...); json.Unmarshal([]byte(printed), into) != nil {
		l.t.Fatalf("%v printed %s, want JSON", args, printed)
	}
}

// startRefresh starts `sallyport credential refresh` in the background, and returns the credential's status from before the refresh.
func (l *lifecycle) startRefresh(id string) (before credentialStatus) {
	before = l.credential(id)
	brief(l.t, []string{"SALLYPORT_ADDR=" + l.gateway.url, "SALLYPORT_TOKEN=" + l.gateway.admin, "SALLYPORT_CACERT=" + l.gateway.CAFile()},
		l.gateway.program, "credential", "refresh", id)
	return before
}

// awaitRefresh waits until a credential's generation counter has advanced, which shows a refresh, and the credential has the given state.
func (l *lifecycle) awaitRefresh(before credentialStatus, state string) {
	l.t.Helper()
	l.gateway.await(l.t, "a refresh of "+before.ID, func() error {
		if c := l.credential(before.ID); c.Generation == before.Generation || c.State != state {
			return fmt.Errorf("the credential is %+v, want it %s after generation %d", c, state, before.Generation)
		}
		return nil
	})
}

func (l *lifecycle) refresh(id string) {
	l.t.Helper()
	l.awaitRefresh(l.startRefresh(id), "active")
}

// surviveOutage starts refreshing alice's sign-in and her upstream account while the identity provider is down. Once the provider is back,
// both refreshes must succeed without any action by her.
func (l *lifecycle) surviveOutage(o outage) {
	l.t.Helper()
	l.server.refused.Store(0)
	l.server.outage.Store(&o)
	signIn, account := l.startRefresh(aliceSignIn), l.startRefresh(aliceAccount)
	l.gateway.await(l.t, "requests during the outage", func() error {
		if l.server.refused.Load() < 3 {
			return errors.New("fewer than three have arrived")
		}
		return nil
	})
	l.server.outage.Store(nil)
	l.awaitRefresh(signIn, "active")
	l.awaitRefresh(account, "active")
	l.wantServed()
}

// deleteUser deletes alice at the identity provider. As soon as the provider refuses to refresh her sign-in, the gateway must pause the
// agents that act for her, and sign her MCP client out.
func (l *lifecycle) deleteUser() {
	if got := l.describeUser().PausesAt; (24*time.Hour - time.Until(got)).Abs() > 10*time.Minute {
		l.t.Errorf("the user's agents pause at %s, want a day after the last successful check", got)
	}
	l.server.setAccounts(l.t, map[string]directoryEntry{})
	l.awaitRefresh(l.startRefresh(aliceSignIn), "ended")
	if got := l.describeUser().PausesAt; got.IsZero() || got.After(time.Now()) {
		l.t.Errorf("the deleted user's agents pause at %s, want them paused already", got)
	}
	if err := l.call(); !errors.Is(err, errSignInAgain) {
		l.t.Errorf("a call for the deleted user got the error %v, want the client to offer a sign-in", err)
	}
	l.awaitRefresh(l.startRefresh(aliceAccount), "ended")
}
