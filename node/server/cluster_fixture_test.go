package server

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// issueJoinToken issues a join token for one node.
func (f *fixture) issueJoinToken(role raftfsm.NodeRole) (text crypto.Secret) {
	f.t.Helper()
	f.atLeader("issue a join token", func(leader *cluster.Node) (err error) {
		text, _, _, err = leader.NewJoinToken(f.t.Context(), cluster.JoinTerms{Role: role, TTL: 10 * time.Minute, By: "test"})
		return err
	})
	return text
}

// join starts a node that becomes a member of f's cluster. The returned fixture uses the same agent token and admin token as f.
func (f *fixture) join(id string, role raftfsm.NodeRole, region string) *fixture {
	f.t.Helper()
	token, err := crypto.ParseJoinToken(f.issueJoinToken(role).ExposeString())
	if err != nil {
		f.t.Fatal(err)
	}
	m := &fixture{t: f.t, cfg: testConfig(f.t.TempDir()), logs: new(syncBuffer), roots: f.roots, token: f.token, owner: f.owner}
	m.roster = f.roster
	m.cfg.ID = id
	m.cfg.Region = region
	m.cfg.Bootstrap = false
	m.Node, err = Join(context.Background(), m.cfg, token, []string{f.cluster.ClusterAddr()}, "test", m.logger())
	if err != nil {
		f.t.Fatalf("node %s could not join: %v\n%s", id, err, m.logs.last())
	}
	m.enroll()
	cleanUp(m.t, m.stop)
	return m
}

func (f *fixture) logger() *slog.Logger {
	return slog.New(slog.NewJSONHandler(f.logs, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// forSubtest returns a copy of the fixture that reports failures to the subtest t.
func (f *fixture) forSubtest(t *testing.T) *fixture {
	part := *f
	part.t = t
	return &part
}

// launchInRegion starts the first node of a cluster in a region.
func launchInRegion(t *testing.T, id, region string) *fixture {
	t.Helper()
	f := &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer)}
	f.cfg.ID, f.cfg.Region = id, region
	f.begin()
	return f
}

// waitFor waits for a condition that depends on other nodes.
func (f *fixture) waitFor(what string, is func() bool) {
	f.t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for limit := time.After(2 * waitTimeout); !is(); {
		select {
		case <-tick.C:
		case <-limit:
			f.t.Fatalf("%s: timed out waiting for %s\n%s", f.ID(), what, f.logs.last())
		}
	}
}

// waitForVoters waits until the cluster has n voters.
func (f *fixture) waitForVoters(n int) {
	f.t.Helper()
	f.waitFor(fmt.Sprint(n, " voters"), func() bool {
		have := 0
		for _, m := range f.cluster.Members() {
			if m.Voter {
				have++
			}
		}
		return have == n
	})
}

// catchUpWith waits until the node has applied every entry that the given node, or any other member of its cluster, has applied so far.
func (f *fixture) catchUpWith(with *fixture) {
	f.t.Helper()
	index := with.cluster.State().Applied()
	for _, n := range with.members() {
		index = max(index, n.cluster.State().Applied())
	}
	f.waitForIndex(index)
}

// adminResponse is a response of the admin API.
type adminResponse struct {
	*http.Response
	body  string
	index uint64 // the Sallyport-Index header, or 0 if it is missing
}

// admin sends a request to the node's admin API with the owner's token. Headers are name, value pairs.
func (f *fixture) admin(method, path, body string, header ...string) adminResponse {
	f.t.Helper()
	for again := 0; ; again++ {
		a, err := f.tryAdmin(method, path, body, header...)
		if err != nil {
			f.t.Fatalf("%s %s at %s failed: %v", method, path, f.ID(), err)
		}
		// On a busy machine the leader can change during a write, so a write that gets 503 may be retried.
		if method == http.MethodGet || a.StatusCode != http.StatusServiceUnavailable || again == 3 {
			return a
		}
	}
}

// tryAdmin sends a request to the admin API, and returns a transport error instead of failing the test.
func (f *fixture) tryAdmin(method, path, body string, header ...string) (a adminResponse, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, f.URL()+path, strings.NewReader(body))
	if err != nil {
		return a, err
	}
	r.Header.Set("Authorization", "Bearer "+f.owner)
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	rt := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: f.roots}, ForceAttemptHTTP2: true}
	defer rt.CloseIdleConnections()
	a.Response, err = rt.RoundTrip(r)
	if err != nil {
		return a, err
	}
	defer a.Body.Close()
	text, err := io.ReadAll(a.Body)
	a.body = string(text)
	a.index, _ = strconv.ParseUint(a.Header.Get("Sallyport-Index"), 10, 64)
	return a, err
}

// assertAdmin checks a response's status and text, and returns the response.
func (f *fixture) assertAdmin(a adminResponse, status int, says string) adminResponse {
	f.t.Helper()
	if a.StatusCode != status || !strings.Contains(a.body, says) {
		f.t.Errorf(
			"%s answered %s %s with %d %s, want %d and %q", f.ID(), a.Request.Method, a.Request.URL.Path, a.StatusCode, a.body, status, says,
		)
	}
	return a
}

// put writes a resource, such as agents/A, and returns the response, which has the write's Raft index.
func (f *fixture) put(path, spec string, header ...string) adminResponse {
	f.t.Helper()
	plural, name, _ := strings.Cut(path, "/")
	kind := map[string]string{"agents": "Agent", "policies": "Policy", "upstreams": "Upstream", "toolsets": "Toolset"}[plural]
	body := fmt.Sprintf(`{"apiVersion":"sallyport/v1","kind":%q,"metadata":{"name":%q},"spec":%s}`, kind, name, spec)
	return f.admin(http.MethodPut, "/v1/"+path, body, header...)
}

// issued is the response to a request for a token.
type issued struct{ ID, Token string }

// newToken issues a gateway token through the node, and returns it with its Raft index.
func (f *fixture) newToken(agent string) (issued, uint64) {
	f.t.Helper()
	a := f.assertAdmin(f.admin(http.MethodPost, "/v1/tokens", fmt.Sprintf(`{"agent":%q}`, agent)), http.StatusCreated, "spt_")
	var i issued
	if err := json.Unmarshal([]byte(a.body), &i); err != nil || a.index == 0 {
		f.t.Fatalf("response = %s at index %d (err %v), want a token and an index", a.body, a.index, err)
	}
	return i, a.index
}

// waitForIndex waits until the node has applied the Raft log up to the given index.
func (f *fixture) waitForIndex(index uint64) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if err := f.cluster.State().WaitApplied(ctx, index); err != nil {
		f.t.Fatalf("%s did not reach index %d: %v", f.ID(), index, err)
	}
}

// last returns the last 8 KiB of the buffer, for failure messages.
func (b *syncBuffer) last() string {
	const most = 8 << 10
	text := b.String()
	return text[max(0, len(text)-most):]
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

// group is a cluster of four nodes: the voters "a" and "b" in the region "eu", and the voter "c" and the edge "e" in the region
// "us". The first leader is "a".
type group struct {
	a, b, c, e *fixture
}

func (g group) all() []*fixture { return []*fixture{g.a, g.b, g.c, g.e} }

func (g group) in(t *testing.T) group {
	return group{g.a.forSubtest(t), g.b.forSubtest(t), g.c.forSubtest(t), g.e.forSubtest(t)}
}

func newGroup(t *testing.T) group {
	t.Helper()
	a := launchInRegion(t, "a", "eu")
	g := group{a: a, b: a.join("b", raftfsm.RoleVoter, "eu"), c: a.join("c", raftfsm.RoleVoter, "us"), e: a.join("e", raftfsm.RoleEdge, "us")}
	a.waitForVoters(3)
	a.lead()
	for _, n := range g.all() {
		n.catchUpWith(a)
	}
	return g
}

// assertCalls makes a call with a token through each node, and checks the status and text of each response.
func (g group) assertCalls(upstream, token string, status int, says string) {
	for _, n := range g.all() {
		n.t.Helper()
		resp, body := n.do(n.protocols()["HTTP/2.0"], n.modern(upstream, "1", "t", "{}", "Authorization", "Bearer "+token))
		if resp.StatusCode != status || !strings.Contains(body, says) {
			n.t.Errorf("%s answers a call with %d %s, want %d and %q", n.ID(), resp.StatusCode, body, status, says)
		}
	}
}

// launchWithEdge returns a voter in the region eu, and an edge in the region us.
func launchWithEdge(t *testing.T) (leader, edge *fixture) {
	t.Parallel()
	leader = launchInRegion(t, "a", "eu")
	return leader, leader.join("e", raftfsm.RoleEdge, "us")
}

// askPeer sends a request with this node's identity to another node, as a compromised node could.
func (f *fixture) askPeer(to *fixture, method, path, body string, header ...string) (status int, text string) {
	f.t.Helper()
	r, err := http.NewRequestWithContext(f.t.Context(), method, "https://"+to.ID()+path, strings.NewReader(body))
	if err != nil {
		f.t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := f.cluster.PeerTransport().RoundTrip(r)
	if err != nil {
		f.t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		f.t.Fatal(err)
	}
	return resp.StatusCode, string(data)
}

// launchTwoNodes starts a cluster of two nodes, each of which can call upstreams.
func launchTwoNodes(t *testing.T) (first, second *fixture) {
	t.Helper()
	first = launchInRegion(t, "one", "here")
	second = first.join("two", raftfsm.RoleEdge, "here")
	return first, second
}

const waitTimeout = 30 * time.Second
