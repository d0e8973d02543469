//go:build faults

package faults

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// outages is a cluster that uses every feature in the table of outages in docs/operate/production.md.
type outages struct {
	scenario
	hub     *hub
	people  *people
	idpDown atomic.Bool
	caller  token // caller is an agent's token that the gateway has issued.
	job     token // job is a workload's access token that the identity provider has issued.
}

// TestOutagesStopOnlyWhatTheManualSays has one subtest for each row of the table in docs/operate/production.md. Other tests cover the rest:
//
//   - revocations without a majority or in a region that is cut off: TestRevocationsHoldThroughPartitionsAndPauses
//   - serving from stale state (onStale): TestPartitionedEdgeKeepsServingWhileStaleStateIsAllowed
//   - agents of users whom the provider no longer confirms: TestAgentsPauseADayAfterTheLastConfirmation
//   - the provider's keys over time and across a restart: TestCachedKeysOutlastAnOutage, TestKeysSurviveARestartWhileTheIssuerIsDown
//   - upstreams whose regions are on the other side: TestFailuresAfterParsingAreJSONRPCErrorsWithStatus200
//   - on-behalf-of tokens while the provider is down: TestProviderOutageFailsOnlyTheGrantsThatNeedIt
//   - clients that refresh meanwhile: TestClientsKeepRefreshingWhileTheProviderIsDown
//   - tokens that must be introspected: TestIntrospectedTokensStopWithinAMinuteOfAnOutage
//   - a full leader that nobody can replace: TestRevokeDeleteAndBackupWorkOnFullDisks_Long, TestNodeSurvivesAFullDiskAndEnforcesRevocations
func TestOutagesStopOnlyWhatTheManualSays(t *testing.T) {
	t.Parallel()
	if !insideNamespaces() {
		t.Skip("small disks need a mount namespace")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	o := formOutages(ctx, t)
	for _, c := range []struct {
		name string
		run  func(context.Context)
	}{
		{"identity provider down", o.identityProviderDown},
		{"leader lost", o.leaderLost},
		{"region cut off", o.regionCutOff},
		{"majority lost", o.majorityLost},
		{"disk without free bytes", func(ctx context.Context) { o.diskFull(ctx, 64<<10) }},
		{"disk without free inodes", func(ctx context.Context) { o.diskFull(ctx, 0) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			o.t = t
			c.run(ctx)
			if err := o.awaitRecovery(ctx); err != nil {
				t.Fatalf("the cluster did not recover by itself: %v", err)
			}
		})
	}
	for _, n := range o.Nodes {
		if fell := n.findCrashes(); len(fell) > 0 {
			t.Errorf("%s fell over: %s", n.ID, fell)
		}
	}
}

func (o *outages) identityProviderDown(ctx context.Context) {
	node := o.pickFollower(ctx)
	o.idpDown.Store(true)
	o.expect(ctx, node, row{
		calls: "done", ready: "200", signIn: "status 503", oauthToken: "200", providerTokens: "done", writes: "200", reads: "200",
		revocations: "201",
	})
	o.awaitRefresh(ctx)
	o.idpDown.Store(false)
	o.expect(ctx, node, row{signIn: "200"})
}

func (o *outages) leaderLost(ctx context.Context) {
	leader, node := o.leader(ctx), o.pickFollower(ctx)
	o.during(ctx, Fault{Kind: Split, Nodes: []int{leader}}, func(ctx context.Context) {
		o.expect(ctx, node, row{calls: "done", ready: "200", providerTokens: "done", reads: "200"})
		o.must(o.await(ctx, "the loss to be noticed", func(ctx context.Context) error {
			if s, err := o.status(ctx, node); err != nil || s.Leader == o.Nodes[leader].ID {
				return fmt.Errorf("the leader is %q (err %v)", s.Leader, err)
			}
			return nil
		}))
		o.expect(ctx, node, row{calls: "done", ready: "200", signIn: "200", oauthToken: "200", writes: "200", revocations: "201"})
		o.awaitRefresh(ctx)
	})
}

func (o *outages) regionCutOff(ctx context.Context) {
	edge := o.Voters
	o.during(ctx, Fault{Kind: Split, Nodes: []int{edge}}, func(ctx context.Context) {
		o.expectNoLeader(ctx, edge)
		o.expect(ctx, 0, row{calls: "done", ready: "200", writes: "200"})
	})
}

func (o *outages) majorityLost(ctx context.Context) {
	o.must(errors.Join(o.Nodes[1].pause(), o.Nodes[2].pause()))
	defer func() { o.must(errors.Join(o.Nodes[1].resume(), o.Nodes[2].resume())) }()
	o.expectNoLeader(ctx, 0)
}

// expectNoLeader checks that a node which has just lost contact with the majority keeps serving at first, and refuses
// requests once its state is stale.
func (o *outages) expectNoLeader(ctx context.Context, node int) {
	o.expect(ctx, node, row{calls: "done", ready: "200", providerTokens: "done", reads: "200"})
	o.awaitUnready(ctx, node)
	o.expect(ctx, node, row{
		calls: "stale", ready: "503", signIn: "status 503", oauthToken: "503", providerTokens: "stale", writes: "503", reads: "503",
		status: "200",
	})
}

// diskFull fills the leader's disk with files of the given size, and checks that another voter takes over. Empty files use up the inodes.
func (o *outages) diskFull(ctx context.Context, fileBytes int) {
	full := o.leader(ctx)
	ballast := filepath.Join(filepath.Dir(o.Nodes[full].Dir), "ballast")
	o.must(os.Mkdir(ballast, 0o700))
	defer func() { o.must(os.RemoveAll(ballast)) }()
	for i, content := 0, make([]byte, fileBytes); os.WriteFile(filepath.Join(ballast, fmt.Sprint(i)), content, 0o600) == nil; i++ {
	}
	o.awaitUnready(ctx, full)
	o.must(o.await(ctx, "another leader", func(ctx context.Context) error {
		if leader, ok := o.Leader(ctx); !ok || leader == full {
			return errors.New("no other voter leads")
		}
		return nil
	}))
	o.expect(ctx, full, row{
		calls: "not recorded", ready: "503", signIn: "200", oauthToken: "200", providerTokens: "not recorded", writes: "200", reads: "200",
		revocations: "201", backup: "200",
	})
	healthy := (full + 1) % o.Voters
	o.expect(ctx, healthy, row{calls: "done", ready: "200"})
	o.awaitRefresh(ctx)
}

// row is one row of the manual's table of outages: the expected response to each kind of request. A request whose field
// is empty is not sent.
type row struct{ calls, ready, signIn, oauthToken, providerTokens, writes, reads, status, revocations, backup string }

// expect sends a node each kind of request for which want has a value, concurrently and without retries, and checks the responses.
func (o *outages) expect(ctx context.Context, node int, want row) {
	o.t.Helper()
	admin := func(method, path string, body []byte) func() string {
		return func() string { return statusOf(o.Ask(ctx, node, method, path, nil, body)) }
	}
	var revocation []byte
	if want.revocations != "" {
		revocation = fmt.Appendf(nil, `{"kind":"token","id":%q}`, o.agents.tokens[0].id)
		o.agents.tokens = o.agents.tokens[1:]
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	for _, c := range []struct {
		name, want string
		try        func() string
	}{
		{"a call", want.calls, func() string { return o.agents.callOnce(node, o.caller) }},
		{"a call with a token of the identity provider", want.providerTokens, func() string { return o.agents.callOnce(node, o.job) }},
		{"/readyz", want.ready, admin(http.MethodGet, "/readyz", nil)},
		{"a sign-in", want.signIn, func() string { return o.signIn(ctx, node) }},
		{"/oauth/token", want.oauthToken, func() string { return o.requestToken(ctx, node) }},
		{"an admin write", want.writes, func() string { return statusOf(o.scenario.put(ctx, node, "Written", newRequestID())) }},
		{"an admin read", want.reads, admin(http.MethodGet, "/v1/agents", nil)},
		{"the status", want.status, admin(http.MethodGet, "/v1/status", nil)},
		{"the members", want.status, admin(http.MethodGet, "/v1/members", nil)},
		{"a revocation", want.revocations, admin(http.MethodPost, "/v1/revocations", revocation)},
		{"a backup", want.backup, admin(http.MethodGet, "/v1/backup", nil)},
	} {
		if c.want == "" {
			continue
		}
		asking.Go(func() {
			began := time.Now()
			switch got := c.try(); got {
			case c.want:
			case "done", "200", "201":
				o.t.Errorf("%s at %s = %s, want %s", c.name, o.Nodes[node].ID, got, c.want)
			default:
				failUnlessStalled(o.t, began, "%s at %s = %s, want %s", c.name, o.Nodes[node].ID, got, c.want)
			}
		})
	}
}

func statusOf(answer *Answer, err error) string {
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(answer.Status)
}

// signIn opens a page with a new browser, which has to sign in first.
func (o *outages) signIn(ctx context.Context, node int) string {
	browser := o.people.newBrowser("visitor", node)
	if _, err := requireOK(browser.Open(ctx, publicURL+"/connect/"+ledger)); err != nil {
		return err.Error()
	}
	return "200"
}

func (o *outages) requestToken(ctx context.Context, node int) string {
	form := strings.NewReader("grant_type=client_credentials")
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, o.Nodes[node].URL+"/oauth/token", form)
	if err != nil {
		return err.Error()
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.SetBasicAuth(agentName, o.caller.text)
	resp, err := o.Nodes[node].web.RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	return fmt.Sprint(resp.StatusCode)
}

func (o *outages) awaitUnready(ctx context.Context, node int) {
	o.t.Helper()
	o.must(o.await(ctx, o.Nodes[node].ID+" to stop serving", func(ctx context.Context) error {
		if o.ready(ctx, node) == nil {
			return errors.New("the node is ready")
		}
		return nil
	}))
}

// awaitRefresh waits until the token of a connected account is refreshed.
func (o *outages) awaitRefresh(ctx context.Context) {
	o.t.Helper()
	before, _ := o.hub.as.counts()
	o.must(o.await(ctx, "a refresh", func(context.Context) error {
		if rotated, _ := o.hub.as.counts(); rotated == before {
			return errors.New("no token was refreshed")
		}
		return nil
	}))
}

func (o *outages) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

// formOutages starts three voters and an edge, each on a small disk of its own.
func formOutages(ctx context.Context, t *testing.T) *outages {
	settings := settings(t)
	settings.Voters, settings.Edges = 3, 1
	o := &outages{scenario: scenario{t: t}}
	var err error
	o.Run, err = NewRun(settings)
	o.must(err)
	for _, n := range o.Nodes {
		disk := t.TempDir()
		o.must(unix.Mount("tmpfs", disk, "tmpfs", 0, "size=48m,nr_inodes=2000"))
		t.Cleanup(func() { _ = unix.Unmount(disk, unix.MNT_DETACH) })
		n.Dir, n.env = filepath.Join(disk, "data"), append(n.env, "SALLYPORT_MAX_STALENESS=6s")
	}
	o.hub, err = startHub(o.Network.Host(), time.Hour, o.clock)
	o.must(err)
	o.people = newPeople(o.Cluster, o.hub, 3)
	t.Cleanup(func() {
		o.people.close()
		if err := errors.Join(o.Run.Close(), o.hub.close()); err != nil {
			t.Error(err)
		}
	})
	o.routeHub()
	o.must(o.Form(ctx))
	o.must(errors.Join(
		o.hub.configure(ctx, o.Cluster),
		o.Cluster.put(ctx, "upstreams", "Upstream", upstreamName, o.hub.upstream("client_credentials")),
		o.Cluster.put(ctx, "agents", "Agent", "Job", object{"roles": []string{"callers"}, "clients": []string{idpName + "#job"}}),
		o.Cluster.put(ctx, "agents", "Agent", "Written", object{}),
	))
	// freshToken also calls the upstream, so the gateway fetches an upstream token now. That token lasts an hour, and so outlives all outages.
	o.caller = o.freshToken(ctx)
	o.job.text = o.hub.idp.Sign("at+jwt", object{
		"iss": o.hub.idp.Issuer(), "aud": publicURL, "sub": "job", "client_id": "job", "iat": time.Now().Unix(),
		"exp": time.Now().Add(time.Hour).Unix(),
	})
	for node := range o.Nodes {
		o.expect(ctx, node, row{providerTokens: "done"})
	}
	o.hub.as.setLifetime(4 * time.Second)
	for _, name := range o.people.names { // Several users connect, because an outage may lose the account whose refresh is in flight.
		o.must(o.await(ctx, name+" to connect", func(ctx context.Context) error { return o.people.visit(ctx, name) }))
	}
	return o
}

// routeHub adds two routes to the test's TLS server. The identity provider answers 503 while o.idpDown is set, and /mcp forwards calls that
// carry OAuth tokens to the test's upstream.
func (o *outages) routeHub() {
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		o.hub.mux.HandleFunc(method+" /idp/", func(w http.ResponseWriter, r *http.Request) {
			if o.idpDown.Load() {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			http.StripPrefix("/idp", o.hub.idp).ServeHTTP(w, r)
		})
	}
	target, err := url.Parse(o.upstream.url)
	o.must(err)
	o.hub.mux.Handle("/mcp", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL, r.Out.Host = target, ""
		r.Out.Header.Del("Authorization")
		r.Out.Header.Set(upstreamKeyHeader, o.upstream.key)
	}})
}
