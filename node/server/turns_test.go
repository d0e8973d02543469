package server

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/turntest"
	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// launchBusy starts a leader, and an edge in another region. The leader's processors always appear busy, so that its requests go through
// the queue for processor time, where the test can count them.
func launchBusy(t *testing.T) (leader, edge *fixture, _ *turntest.Scheduler) {
	scheduler := new(turntest.Scheduler)
	scheduler.Busy.Store(true)
	leader = &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer), queue: turn.New(scheduler)}
	leader.cfg.Region = "eu"
	leader.begin()
	return leader, leader.join("edge", raftfsm.RoleEdge, "us"), scheduler
}

// requestTurns calls the given function, and returns the names of the node's request queues ("anonymous", "calls")
// that were used meanwhile.
func (f *fixture) requestTurns(do func()) string {
	lanes := []turn.Lane{turn.Anonymous, turn.Calls}
	before := map[turn.Lane]uint64{}
	for _, lane := range lanes {
		before[lane] = f.turns.Stats(lane).Turns
	}
	do()
	var used []string
	for _, lane := range lanes {
		if f.turns.Stats(lane).Turns > before[lane] {
			used = append(used, lane.String())
		}
	}
	return strings.Join(used, " and ")
}

func TestRouteAndTokenDecideWhetherARequestIsQueuedAsAnonymous(t *testing.T) {
	t.Parallel()
	leader, edge, _ := launchBusy(t)
	c := newCallers(t, leader, edge)
	c.provider("corp", c.company, `,"provisioning":{"token":"`+provisioningToken+`"}`)
	for _, test := range []struct {
		at                   *fixture
		request, token, want string
	}{
		{leader, "GET /healthz", "", ""},
		{leader, "GET /readyz", "", ""},
		{leader, "GET /login", "", "anonymous"},
		{edge, "GET /login", "", "anonymous"},
		{leader, "POST /oauth/token", "", "anonymous"},
		{leader, "GET /console/", "", "anonymous"},
		{leader, "GET /unknown", "", "anonymous"},
		{leader, "GET /mcp", "wrong", "anonymous"},
		{leader, "GET /v1/agents", leader.owner, "calls"},
		{leader, "GET /v1/revocations/some/progress", leader.owner, ""},
		{leader, "POST /v1/revocations", "wrong", "anonymous"},
		{leader, "POST /oauth/revoke", "", "anonymous"},
		{leader, "GET /idp/corp/scim/v2/Users", "wrong", "anonymous"},
		{leader, "POST /idp/corp/events", "", "anonymous"},
		{edge, "POST " + pathRevocation, "wrong", "anonymous"},
	} {
		method, path, _ := strings.Cut(test.request, " ")
		if got := leader.requestTurns(func() { c.send(test.at, method, path, "", "Authorization", "Bearer "+test.token) }); got != test.want {
			t.Errorf("%s at node %s took turns at the leader in %q, want %q", test.request, test.at.ID(), got, test.want)
		}
	}

	for _, at := range c.nodes {
		for _, way := range ways() {
			l := c.hire(at)
			c.token(l.user())
			if got := leader.requestTurns(func() { way.report(c, at, l) }); got != "" {
				t.Errorf("%s at node %s took turns at the leader in %q, want none", way.name, at.ID(), got)
			}
		}
	}
	ownRevocation := url.Values{"client_id": {"A"}, "client_secret": {leader.token}, "token": {"expired"}}
	if got := leader.requestTurns(func() { c.post(leader, "/oauth/revoke", ownRevocation) }); got != "" {
		t.Errorf("a client's revocation took turns in %q, want none", got)
	}
}

func TestConsoleRequestsAreQueuedAsAnonymousUnlessTheirCookieIsValid(t *testing.T) {
	t.Parallel()
	leader, _, _ := launchBusy(t)
	o := newPeople(t, onlyModernEra, leader).operator(leader)
	o.post("signin", "token="+leader.owner)
	if got := leader.requestTurns(func() { o.open(o.base + "agents") }); got != "calls" {
		t.Errorf("a page of the console took turns in %q, want only in calls", got)
	}
	madeUp := func() {
		leader.admin(http.MethodGet, "/console/static/console.css", "", "Cookie", "__Host-sallyport-console=x")
	}
	if got := leader.requestTurns(madeUp); got != "anonymous" {
		t.Errorf("a request with a made-up cookie took turns in %q, want anonymous", got)
	}
}

func TestClusterWorksWhileTheLeadersRequestQueueIsStalled(t *testing.T) {
	t.Parallel()
	leader, edge, scheduler := launchBusy(t)
	address := newStreamingUpstream(t, onlyModernEra).URL
	leader.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u", URL: address, Grant: raftfsm.GrantNone, Regions: []string{"eu"}}})
	edge.catchUpWith(leader)
	scheduler.Stall()
	defer scheduler.Resume()

	client, call, ended := edge.protocols()["HTTP/2.0"], edge.modern("u", "1", "t", "{}"), make(chan string, 1)
	go func() {
		resp, err := client.RoundTrip(call)
		if err != nil {
			ended <- err.Error()
			return
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		ended <- string(body)
	}()
	leader.waitFor("the forwarded call waits", func() bool { return leader.turns.Has(turn.Calls, "A") })

	scrape, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprintf("http://%s/metrics", leader.opsAt), nil)
	_, metrics := leader.do(client, scrape)
	for _, want := range []string{
		`sallyport_queue_waiting{lane="calls"} 1`, "sallyport_queue_turns_total", "sallyport_queue_busy_seconds_total",
		"go_sched_latencies_seconds_bucket", "go_gc_gomemlimit_bytes",
	} {
		if !strings.Contains(metrics, want) {
			t.Errorf("the metrics lack %s", want)
		}
	}

	leader.join("later", raftfsm.RoleEdge, "us")
	edge.assertAdmin(edge.admin(http.MethodGet, "/v1/agents?consistency=linearizable", ""), http.StatusOK, `"A"`)
	edge.assertAdmin(edge.admin(http.MethodPost, "/v1/revocations", `{"kind":"agent","id":"A","wait":true}`), http.StatusCreated, "committed")
	leader.waitFor("the revoked call has ended", func() bool { return len(ended) > 0 })
	if got := <-ended; !strings.Contains(got, "revoked") {
		t.Errorf("the waiting call ended with %s, want its revocation", got)
	}
}
