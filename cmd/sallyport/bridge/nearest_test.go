package bridge

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/transport"
)

func TestNearestNodeIsUsed(t *testing.T) {
	for name, noUDP := range map[string]bool{"HTTP/3.0": false, "HTTP/2.0": true} {
		t.Run(strings.ReplaceAll(name, "/", ""), func(t *testing.T) {
			c := newCluster(t)
			far, near, middle := c.nodeOn("far", 150*time.Millisecond, noUDP), c.nodeOn("near", 0, noUDP), c.nodeOn(
				"middle", 70*time.Millisecond, noUDP,
			)
			client := c.connect(far.given(), near.given(), middle.given())
			client.initialize()
			near.seen.waitFor(t, name+" POST initialize")
			client.send(`{"jsonrpc":"2.0","id":1,"method":"ping"}`)
			client.expect(`{"jsonrpc":"2.0","id":1,"result":"near"}`)
			client.end()
			far.expectNoRequests()
			middle.expectNoRequests()
		})
	}
}

func TestRelayDiscoversAndUsesANearerNodeThanTheConfiguredOne(t *testing.T) {
	c := newCluster(t)
	given, near := c.node("given", 100*time.Millisecond), c.node("near", 0)
	given.lists(given.record(1), near.record(2))
	near.lists(given.record(1), near.record(2))
	client := c.connect(c.trusting(given.given())...)
	client.initialize()
	near.seen.waitFor(t, "HTTP/3.0 POST initialize")
	client.end()
	given.expectNoRequests()
}

// A malicious node lists forged records to send clients, and their tokens, to another server.
func TestForgedNodesAreIgnored(t *testing.T) {
	c := newCluster(t)
	given, evil := c.node("given", 50*time.Millisecond), c.node("evil", 0)
	stranger, err := crypto.NewAuthority(testCluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	forged := signed(t, stranger, evil.record(1))
	moved := given.record(2)
	moved.URL = evil.origin()
	given.lists(given.record(3), forged, moved, nodeRecord{ID: "unsigned", URL: evil.origin(), Role: "voter"})
	client := c.connect(c.trusting(given.given())...)
	client.initialize()
	given.seen.waitFor(t, "HTTP/3.0 POST initialize")
	client.end()
	evil.expectNoRequests()
	if logs := client.logs.String(); strings.Count(logs, "ignoring an invalid entry") != 1 {
		t.Errorf("stderr: %s\nwant one warning", logs)
	}
}

func TestUnreadyNodeIsNotPreferred(t *testing.T) {
	c := newCluster(t)
	near, far := c.node("near", 0), c.node("far", 50*time.Millisecond)
	near.unready.Store(true)
	client := c.connect(near.given(), far.given())
	client.initialize()
	client.end()
	near.expectNoRequests()
	far.seen.waitFor(t, "HTTP/3.0 POST initialize")
}

func TestRelaySwitchesOnlyToAClearlyBetterNode(t *testing.T) {
	ms := time.Millisecond
	cases := map[string]struct {
		current, other condition
		rtt, otherRTT  time.Duration
		held           bool
		want           string
	}{
		"nearer":              {ready, ready, 100 * ms, 50 * ms, false, "other"},
		"nearer in a session": {ready, ready, 100 * ms, 50 * ms, true, "current"},
		"hardly nearer":       {ready, ready, 100 * ms, 80 * ms, false, "current"},
		"both near":           {ready, ready, 5 * ms, 1 * ms, false, "current"},
		"farther":             {ready, ready, 50 * ms, 100 * ms, false, "current"},
		"unready":             {unready, ready, 1 * ms, 100 * ms, true, "other"},
		"gone":                {unreachable, ready, 1 * ms, 100 * ms, true, "other"},
		"not measured":        {unknown, ready, 0, 100 * ms, false, "other"},
		"just taken over":     {unknown, ready, 0, 1 * ms, true, "current"},
		"both gone":           {unreachable, unreachable, 1 * ms, 1 * ms, false, "current"},
		"other unready":       {unreachable, unready, 0, 0, false, "other"},
		"other not measured":  {unready, unknown, 0, 0, true, "other"},
		"both unready":        {unready, unready, 0, 0, false, "current"},
	}
	for name, c := range cases {
		n := twoNodes(t)
		current, other := n.list[0], n.list[1]
		current.condition = c.current
		current.rtt = c.rtt
		other.condition = c.other
		other.rtt = c.otherRTT
		n.pinned = c.held
		n.selectNode()
		if got := n.current.URL; got != "https://"+c.want {
			t.Errorf("%s: %s is used, want %s", name, got, c.want)
		}
	}
}

func TestCurrentNodeIsTriedFirstAndDeadNodesLast(t *testing.T) {
	n := twoNodes(t)
	current, other := n.list[0], n.list[1]
	current.condition = ready
	current.rtt = 50 * time.Millisecond
	other.condition = ready
	other.rtt = time.Millisecond
	order := func() (urls []string) {
		tried := map[*node]bool{}
		for next := n.next(tried); next != nil; next = n.next(tried) {
			tried[next] = true
			urls = append(urls, next.URL)
		}
		return urls
	}
	if got := order(); !slices.Equal(got, []string{"https://current", "https://other"}) {
		t.Errorf("the order is %q, want the node in use first", got)
	}
	current.condition = unreachable
	if got := order(); !slices.Equal(got, []string{"https://other", "https://current"}) {
		t.Errorf("the order is %q, want the node that is gone last", got)
	}
}

// The relay closes a dead connection so that the next call does not use it. It must not cut off a call that is still running.
func TestRelayClosesADeadConnectionUnlessACallIsInFlight(t *testing.T) {
	n := twoNodes(t)
	// Probing a node needs a live context, and the helper twoNodes has cancelled the original one.
	n.ctx = t.Context()
	one, dead := n.list[0], &deadConnection{}
	one.Transport = dead
	if n.measure(t.Context(), one) || one.condition != unreachable || dead.closed != 1 {
		t.Errorf("the node is %s and its connection was closed %d times, want unreachable and closed once", one.condition, dead.closed)
	}
	one.flights[&flight{}] = struct{}{}
	if n.measure(t.Context(), one) || dead.closed != 1 {
		t.Error("a call in flight was cut off by a measurement")
	}
}

type deadConnection struct {
	refusing
	closed int
}

func (*deadConnection) RTT(string) (time.Duration, bool)           { return 0, false }
func (*deadConnection) Ping(context.Context, string) error         { return errors.New("silent") }
func (*deadConnection) Knock(context.Context, string) error        { return errors.New("silent") }
func (d *deadConnection) HangUp(string)                            { d.closed++ }
func (*deadConnection) SwitchToTCP(string) *transport.StrandedConn { return nil }

// twoNodes returns a relay's set of known nodes, with https://current and https://other. Background probing is stopped, so that only the
// test changes their state.
func twoNodes(t *testing.T) *nodes {
	t.Helper()
	refused := Node{Transport: refusing{}}
	a, b := refused, refused
	a.URL, b.URL = "https://current", "https://other"
	n := find(t, a, b)
	n.close()
	return n
}

type refusing struct{}

func (refusing) RoundTrip(r *http.Request) (*http.Response, error) {
	return nil, fmt.Errorf("nobody is at %s", r.URL)
}
