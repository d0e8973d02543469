//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"
	"golang.org/x/oauth2"
)

const (
	// tokenSeconds is the lifetime of the access tokens of Gitea, FastMCP and better-auth.
	tokenSeconds = 8
	// lossReport is a part of the message that reports a lost session.
	lossReport = "has lost this session"
	// password is shared by all test users of Gitea and better-auth.
	password = "correct-horse-battery"
	// callInterval is the pause between the calls of a simulated editor. Without it, the call loops would starve other tests of CPU.
	callInterval = 250 * time.Millisecond

	// namedGateway is the gateway's public URL. It has its own host name, because better-auth refuses an https redirect URI at 127.0.0.1 or
	// localhost. The test browsers connect to the node without resolving that name.
	namedGateway = "https://gateway.localhost:8443"

	atFastMCP    = "fastmcp"
	atBetterAuth = "better-auth"
)

// realAccounts is a configuration template that is filled in with the public URL, Gitea's URL, client id and secret,
// and the URLs of the two upstreams.
const realAccounts = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %q, registration: true}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec: {issuer: %q, clientID: %q, clientSecret: %q, scopes: [profile, email, offline_access]}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: fastmcp}
spec: {url: %q, userData: true, credential: {grant: authorization_code}}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: better-auth}
spec: {url: %q, userData: true, credential: {grant: authorization_code}}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: people}
spec: {cedar: "permit (principal is User, action, resource);"}
`

// The test connects and uses OAuth accounts at real servers: Gitea, FastMCP and better-auth. Its two subtests mostly wait for tokens to
// expire, so they run concurrently and share the servers.
func TestPersonalAndSharedAccountsWorkAtRealServers(t *testing.T) {
	t.Parallel()
	provider := startGitea(t)
	server := startFastMCPProxy(t, provider)
	var parts sync.WaitGroup
	parts.Go(func() { t.Run("personal", func(t *testing.T) { peopleUseOwnAccounts(t, provider, server) }) })
	parts.Go(func() { t.Run("shared", func(t *testing.T) { botSharesAnAccount(t, provider, server) }) })
	parts.Wait()
}

// peopleUseOwnAccounts has two people sign in through Gitea, and connect accounts at FastMCP and at better-auth. While one person loses
// access, every call of the other must still succeed.
func peopleUseOwnAccounts(t *testing.T, provider *gitea, server *fastMCPProxy) {
	gateway := launchNode(t, "start", "--bootstrap", "--advertise", namedGateway)
	gateway.readAdmin(t)
	id, secret := provider.addApplication(t, "Sallyport", namedGateway+"/callback")
	gateway.apply(t, fmt.Sprintf(realAccounts, namedGateway, provider.url, id, secret, server.url, startBetterAuth(t)))

	alice, bob := newColleague(t, gateway, provider, "alice"), newColleague(t, gateway, provider, "bob")
	for _, c := range []*colleague{alice, bob} {
		c.connect(atFastMCP, c.agreeAtFastMCP)
		c.connect(atBetterAuth, c.agreeAtBetterAuth)
	}

	t.Log("both call past three expiries")
	await(t, "three tokens of each account to expire", func() error {
		time.Sleep(callInterval)
		if err := errors.Join(alice.callBoth(), bob.callBoth()); err != nil {
			t.Fatal(err)
		}
		return errors.Join(alice.checkExpired(3), bob.checkExpired(3))
	})

	t.Log("alice revokes FastMCP's access at Gitea")
	bob.keepCallingDuring(func() {
		provider.revoke(t, alice.browser, "FastMCP")
		alice.awaitLink(atFastMCP)
		alice.wantServed(atBetterAuth)
		alice.connect(atFastMCP, alice.agreeAtFastMCP)
	})

	t.Log("bob is deleted at Gitea")
	alice.keepCallingDuring(func() {
		// The gateway would not refresh Bob's sign-in for many minutes, so the test forces a refresh before and after deleting him.
		gateway.sallyport(t, "credential", "refresh", bob.signInID())
		provider.deleteUser(t, bob.login)
		// Bob's calls still work, because better-auth has its own user database and the gateway has not yet noticed his deletion at Gitea.
		bob.wantServed(atBetterAuth)
		if _, err := gateway.try(t, "credential", "refresh", bob.signInID()); err == nil {
			t.Fatal("the refresh of the deleted user's sign-in succeeded, want Gitea's refusal")
		}
		bob.wantSignedOut()

		gateway.sallyport(t, "credential", "refresh", alice.signInID())
		alice.tokens.gone.Store(true) // This forces Alice's editor to refresh its access token, which must still work after Bob's deletion.
	})
}

// colleague is a test user with an account at Gitea, and with an MCP client (the editor) that is signed in to the gateway.
type colleague struct {
	*person
	t        *testing.T
	editor   *mcp.ClientSession
	tokens   renewable          // tokens holds the OAuth tokens that the gateway issued to this user's editor.
	expiries map[string][]int64 // expiries has the expiry times, in Unix seconds, of the tokens that each upstream has accepted.
}

func newColleague(t *testing.T, gateway *node, provider *gitea, login string) *colleague {
	t.Helper()
	p := &person{idp: "corp", subject: provider.addUser(t, login), login: login, browser: newBrowser(t, gateway, namedGateway)}
	c := &colleague{person: p, t: t, expiries: map[string][]int64{}}
	editor, err := signInGoAt(t.Context(), t, namedGateway+"/mcp", p, "", &c.tokens)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { editor.Close() })
	c.editor = editor
	return c
}

func (c *colleague) signInID() string { return "@corp:user/" + c.user() }

// call returns nil if the upstream identifies the caller as this person.
func (c *colleague) call(upstream string) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), deadline)
	defer cancel()
	result, err := c.editor.CallTool(ctx, &mcp.CallToolParams{Name: upstream + "__whoami"})
	if err != nil {
		return fmt.Errorf("%s calls %s: %w", c.login, upstream, err)
	}
	said := textOf(result)
	var expiry int64
	if _, err := fmt.Sscanf(said, c.login+" %d", &expiry); err != nil {
		return fmt.Errorf("%s calls %s, and gets: %s", c.login, upstream, said)
	}
	c.expiries[upstream] = slices.Compact(append(c.expiries[upstream], expiry))
	return nil
}

func (c *colleague) callBoth() error {
	return errors.Join(c.call(atFastMCP), c.call(atBetterAuth))
}

func (c *colleague) wantServed(upstream string) {
	c.t.Helper()
	if err := c.call(upstream); err != nil {
		c.t.Fatal(err)
	}
}

// checkExpired returns nil once this user's calls to each upstream have continued past the expiry of n access tokens.
func (c *colleague) checkExpired(n int) error {
	for upstream, expiries := range c.expiries {
		if len(expiries) <= n || expiries[n-1] > time.Now().Unix() {
			return fmt.Errorf("the tokens of %s at %s expire at %v", c.login, upstream, expiries)
		}
	}
	return nil
}

// awaitLink calls an upstream until the gateway responds with a link for connecting an account, and returns the link.
// The test fails if a call succeeds.
func (c *colleague) awaitLink(upstream string) (link string) {
	c.t.Helper()
	await(c.t, "a link to connect "+upstream, func() error {
		err := c.call(upstream)
		if err == nil {
			c.t.Fatalf("%s is served at %s, want a link to connect an account", c.login, upstream)
		}
		if link = userLink.FindString(err.Error()); link == "" {
			return err
		}
		return nil
	})
	return link
}

// connect connects the user's account at an upstream, through the link that the gateway returns for a call. The function agree fills in
// the pages of the upstream's authorization server.
func (c *colleague) connect(upstream string, agree func(context.Context, *page) (*page, error)) {
	t := c.t
	t.Helper()
	at, err := c.open(t.Context(), c.awaitLink(upstream))
	if err != nil {
		t.Fatal(err)
	}
	if at, err = c.browser.consent(t.Context(), at); err != nil {
		t.Fatal(err)
	}
	if at, err = agree(t.Context(), at); err != nil {
		t.Fatal(err)
	}
	if err := at.connected(); err != nil {
		t.Fatal(err)
	}
	if hadAccount := len(c.expiries[upstream]) > 0; hadAccount {
		if err := c.call(upstream); !strings.Contains(fmt.Sprint(err), lossReport) {
			t.Fatalf("the first call with the new account got the error %v, want the report that the old account's session is lost", err)
		}
	}
	c.wantServed(upstream)
}

// keepCallingDuring calls the FastMCP and better-auth upstreams repeatedly while the function event runs, and once
// afterwards. Every call must succeed.
func (c *colleague) keepCallingDuring(event func()) {
	var caller sync.WaitGroup
	defer caller.Wait()
	over := make(chan struct{})
	defer close(over)
	caller.Go(func() {
		for last := false; !last; {
			select {
			case <-over:
				last = true
			case <-time.After(callInterval):
			}
			if err := c.callBoth(); err != nil {
				c.t.Errorf("a call failed for the person who should notice nothing: %v", err)
				return
			}
		}
	})
	event()
}

// wantSignedOut checks that the editor offers a sign-in and cannot refresh its token, and that the browser's session has ended.
func (c *colleague) wantSignedOut() {
	t := c.t
	t.Helper()
	for _, upstream := range []string{atBetterAuth, atFastMCP} {
		if err := c.call(upstream); !errors.Is(err, errSignInAgain) {
			t.Errorf("a call of %s at %s got the error %v, want the editor to offer a sign-in", c.login, upstream, err)
		}
	}
	_, err := c.tokens.others.Token()
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); !ok || refusal.ErrorCode != "invalid_grant" {
		t.Errorf("the refresh by the editor of %s got the error %v, want invalid_grant", c.login, err)
	}
	if at, err := c.browser.open(t.Context(), namedGateway+"/connect"); err != nil || at.at.Path != giteaLoginPath {
		t.Errorf("the browser of %s shows %v (err %v), want Gitea's sign-in", c.login, at, err)
	}
}
