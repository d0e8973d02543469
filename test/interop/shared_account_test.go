//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/oauth2/clientcredentials"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// botResources is a YAML template. Its arguments are the gateway's public URL, the issuer URL and client secret of the users' identity
// provider, the issuer URL for workload identities, and FastMCP's URL.
const botResources = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %q}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec: {issuer: %q, clientID: sallyport, clientSecret: %q, admins: {operator: ["user:grace"]}}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: jobs}
spec: {issuer: %q, claims: {agent: sub}}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: fastmcp}
spec: {url: %q, credential: {grant: authorization_code, shared: true}}
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: Digest}
spec: {clients: ["jobs#nightly"]}
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: Assistant}
spec: {}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: callers}
spec: {cedar: 'permit (principal, action, resource in Upstream::"fastmcp");'}
`

const (
	sharedAccount = atFastMCP + ":account"
	// sharedLogin is the Gitea user name of the account that all callers share.
	sharedLogin = "robot"
)

// auditedCaller is how the audit log names a caller.
type auditedCaller struct{ Agent, User string }

// sharingCluster is a test cluster in which all callers share one OAuth account at a FastMCP upstream.
type sharingCluster struct {
	t        *testing.T
	nodes    []*node // nodes lists the cluster's nodes that the test has not killed.
	tokens   map[auditedCaller]string
	turn     int
	served   map[auditedCaller]int
	expiries []int64 // expiries has the expiry times, in Unix seconds, of the tokens that FastMCP has accepted.
}

// botSharesAnAccount checks that a bot with a workload identity and a person's agent both call FastMCP as the same Gitea user.
func botSharesAnAccount(t *testing.T, accounts *gitea, server *fastMCPProxy) {
	nodes := startCluster(t, startWitness(t, modern).url)
	first := nodes[0]
	company := startProvider(t, testnode.FreeAddr(), nil, provided{Clients: []map[string]any{gatewayClient(first.url)}})
	platform, workloadToken := startWorkload(t, first.url)
	first.apply(t, fmt.Sprintf(botResources, first.url, company.issuer, oddSecret, platform, server.url))
	accounts.addUser(t, sharedLogin)
	grace := newPerson(t, first, "corp", "grace")
	grace.shareAtFastMCP(t, first.url+"/connect/"+atFastMCP)
	personalToken := strings.TrimSpace(first.sallyport(t, "token", "issue", "--agent", "Assistant", "--user", grace.user()))
	c := &sharingCluster{
		t: t, nodes: slices.Clone(nodes), served: map[auditedCaller]int{},
		tokens: map[auditedCaller]string{{Agent: "Digest"}: workloadToken, {Agent: "Assistant", User: grace.user()}: personalToken},
	}

	c.awaitService()
	c.callAcrossRefreshes(2)
	await(t, "a moment between refreshes to kill the leader", c.killIdleLeader)
	killed := time.Now()
	// The new leader must take over refreshing the shared account, with the refresh token that the killed leader had stored.
	await(t, "a refresh by the new leader", func() error {
		time.Sleep(callInterval)
		if err := c.call(); err != nil {
			// A failed call is only logged here, because the access token can expire before a slow election has produced a new leader.
			t.Logf("%v after the kill: %v", time.Since(killed), err)
			return err
		}
		if issued := slices.Max(c.expiries) - tokenSeconds; issued <= killed.Unix() {
			return errors.New("the access token is still from the old leader")
		}
		return nil
	})
	c.awaitService()
	c.callAcrossRefreshes(1)

	presented := server.refreshTokensFrom(first.url)
	if distinct := slices.Compact(slices.Sorted(slices.Values(presented))); len(distinct) != len(presented) || len(presented) < 4 {
		t.Errorf("FastMCP received the refresh tokens %q, want at least four, each once", presented)
	}
	// There may be more audit records than calls. If the upstream token is replaced during a call, the gateway resends
	// that call and records it again.
	audited := usesOfSharedAccount(t, nodes)
	if !maps.EqualFunc(audited, c.served, func(records, calls int) bool { return records >= calls }) {
		t.Errorf("the audit logs have the calls %v, want %v", audited, c.served)
	}
	t.Logf("%d refreshes; calls served: %v; in the audit logs: %v", len(presented), c.served, audited)
}

// startWorkload starts oidc-provider as an issuer of workload identities, and returns the token of the job "nightly" for an audience.
func startWorkload(t *testing.T, audience string) (issuer, token string) {
	t.Helper()
	platform := startProvider(t, testnode.FreeAddr(), nil, provided{
		Clients: []map[string]any{{
			"client_id": "nightly", "client_secret": password, "grant_types": []string{"client_credentials"}, "response_types": []string{},
		}},
		Resources: map[string]map[string]any{audience: {"scope": "", "audience": audience, "accessTokenFormat": "jwt"}},
	})
	job := clientcredentials.Config{
		ClientID: "nightly", ClientSecret: password, TokenURL: platform.issuer + "/token", EndpointParams: url.Values{"resource": {audience}},
	}
	issued, err := job.Token(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return platform.issuer, issued.AccessToken
}

// shareAtFastMCP connects the shared account for the FastMCP upstream. The person signs in to the gateway as
// themselves, but to Gitea as the shared user.
func (p *person) shareAtFastMCP(t *testing.T, link string) {
	t.Helper()
	at, err := p.open(t.Context(), link)
	if err != nil {
		t.Fatal(err)
	}
	if at, err = p.browser.submit(t.Context(), at, "/connect/", url.Values{"do": {"share"}}); err != nil {
		t.Fatal(err)
	}
	if at, err = p.browser.open(t.Context(), at.next); err != nil {
		t.Fatal(err)
	}
	bot := &person{login: sharedLogin, browser: p.browser}
	if at, err = bot.agreeAtFastMCP(t.Context(), at); err != nil || !strings.Contains(at.body, "is connected for all callers") {
		t.Fatalf("the last page is %v (err %v), want the account connected for all callers", at, err)
	}
}

// call makes one call for each caller, at the nodes in turn. It returns nil if FastMCP identifies every caller as the shared account.
func (c *sharingCluster) call() error {
	ctx, cancel := context.WithTimeout(c.t.Context(), deadline)
	defer cancel()
	n := c.nodes[c.turn%len(c.nodes)]
	for who, token := range c.tokens {
		said, err := n.ask(ctx, modern, atFastMCP, token, "whoami")
		if err != nil {
			return fmt.Errorf("%s calls at %s: %w", who.Agent, n.url, err)
		}
		var expiry int64
		if _, err := fmt.Sscanf(said, sharedLogin+" %d", &expiry); err != nil {
			return fmt.Errorf("%s calls at %s, and gets: %s", who.Agent, n.url, said)
		}
		c.served[who]++
		if !slices.Contains(c.expiries, expiry) {
			c.expiries = append(c.expiries, expiry)
		}
	}
	c.turn++
	return nil
}

func (c *sharingCluster) awaitService() {
	for range c.nodes {
		await(c.t, "each node to serve both callers", c.call)
	}
}

// callAcrossRefreshes keeps calling the upstream until the shared account's token has been refreshed n times. Every call must succeed.
func (c *sharingCluster) callAcrossRefreshes(n int) {
	want := len(c.expiries) + n
	await(c.t, "the shared account to be refreshed", func() error {
		time.Sleep(callInterval)
		if err := c.call(); err != nil {
			c.t.Fatal(err)
		}
		if len(c.expiries) < want {
			return fmt.Errorf("FastMCP has accepted %d tokens, want %d", len(c.expiries), want)
		}
		return nil
	})
}

// killIdleLeader kills the leader, or returns an error if a token refresh is running or about to start. A kill during a
// refresh would lose the single-use refresh token. The leader is paused with SIGSTOP before the time is checked, so
// that no refresh can begin between the check and the kill.
func (c *sharingCluster) killIdleLeader() error {
	leader := c.nodes[0].leader(c.t, c.nodes)
	if leader == nil {
		return errors.New("there is no leader")
	}
	due := leader.nextSharedRefresh(c.t)
	if err := leader.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	if time.Until(due) < time.Second {
		return errors.Join(errors.New("a refresh is due or in flight"), leader.Signal(syscall.SIGCONT))
	}
	leader.end(c.t, syscall.SIGKILL)
	c.nodes = slices.DeleteFunc(c.nodes, func(n *node) bool { return n == leader })
	return nil
}

// nextSharedRefresh returns the time of the shared account's next token refresh, or the zero time while a refresh is running.
func (n *node) nextSharedRefresh(t *testing.T) time.Time {
	t.Helper()
	var list struct {
		Items []struct {
			ID        string
			RefreshAt time.Time
		}
	}
	printed := n.sallyport(t, "credential", "list", "-o", "json")
	err := json.Unmarshal([]byte(printed), &list)
	for _, c := range list.Items {
		if c.ID == sharedAccount {
			return c.RefreshAt
		}
	}
	t.Fatalf("credential list printed %s (err %v), want %s in it", printed, err, sharedAccount)
	return time.Time{}
}

// refreshTokensFrom returns a hash of each refresh token that FastMCP has received from the gateway with the given public URL.
func (s *fastMCPProxy) refreshTokensFrom(gateway string) (digests []string) {
	line := regexp.MustCompile(`refresh token (\w+) from ` + regexp.QuoteMeta(gateway+"/"))
	for _, match := range line.FindAllStringSubmatch(s.printed.String(), -1) {
		digests = append(digests, match[1])
	}
	return digests
}

// usesOfSharedAccount counts, by caller, the audit records of tool calls with the shared account. It reads the audit files directly,
// because `sallyport audit search` cannot reach a killed node.
func usesOfSharedAccount(t *testing.T, nodes []*node) map[auditedCaller]int {
	t.Helper()
	count := map[auditedCaller]int{}
	for _, n := range nodes {
		records, err := testnode.ReadAuditLog(n.Dir)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(records)) {
			var r struct{ Kind, Method, Credential, Agent, User string }
			if json.Unmarshal([]byte(line), &r) == nil && r.Kind == "use" && r.Method == "tools/call" && r.Credential == sharedAccount {
				count[auditedCaller{r.Agent, r.User}]++
			}
		}
	}
	return count
}
