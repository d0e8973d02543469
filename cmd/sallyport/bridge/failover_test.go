package bridge

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// deadline is the longest that a failover may take. It normally takes under a second, and the rest is a margin for busy machines. A relay
// that did not monitor its node would need 30 s.
const deadline = 10 * time.Second

// eras has a request builder for each generation of MCP: "legacy" (up to 2025-11-25, with sessions) and "modern" (2026-07-28, stateless).
var eras = map[string]func(id, method, params string) string{
	"legacy": func(id, method, params string) string {
		return fmt.Sprintf(`{"jsonrpc":"2.0","id":%s,"method":%q,"params":{%s}}`, id, method, strings.TrimPrefix(params, ","))
	},
	"modern": modern,
}

// pair starts two nodes: the relay will choose the first, and can fail over to the second.
func (c *fakeCluster) pair(noUDP bool) (first, second *fakeNode) {
	c.t.Helper()
	first, second = c.nodeOn("first", 0, noUDP), c.nodeOn("second", 20*time.Millisecond, noUDP)
	second.unready.Store(true) // The second node starts unready, so that the relay's choice does not depend on timing.
	return first, second
}

// The method use starts a relay for the given nodes, and waits until the relay has chosen the first of them.
func (c *fakeCluster) use(list ...*fakeNode) *client {
	c.t.Helper()
	var given []Node
	for _, n := range list {
		given = append(given, n.given())
	}
	client := c.connect(given...)
	client.send(`{"jsonrpc":"2.0","id":"use","method":"ping"}`)
	client.expect(`{"jsonrpc":"2.0","id":"use","result":"` + list[0].name + `"}`)
	for _, n := range list {
		n.unready.Store(false)
	}
	return client
}

// start starts a relay and returns a client that has listed the tools. The parameter era selects the MCP revision: "legacy"
// (with a session) or "modern".
func (c *fakeCluster) start(era string, list ...*fakeNode) *client {
	c.t.Helper()
	client := c.use(list...)
	if era == "legacy" {
		client.initialize()
	}
	client.send(eras[era]("0", "tools/list", ""))
	client.next()
	return client
}

// answers reads n responses from the relay and sorts them by request id. Sorting them as text is enough, because
// the tests use one-digit ids.
func (c *client) answers(n int) []string {
	c.t.Helper()
	var lines []string
	for range n {
		lines = append(lines, c.next())
	}
	slices.Sort(lines)
	return lines
}

// A node dies while two calls are in flight. The relay must repeat the idempotent call at another node, and fail the other call.
func TestFailoverRetriesOnlyIdempotentCalls_Long(t *testing.T) {
	t.Parallel()
	deaths := map[string]func(*netPath){
		"vanished": func(p *netPath) { p.setSilent(true) },
		"killed":   (*netPath).kill,
	}
	for name, die := range deaths {
		for era, request := range eras {
			for way, noUDP := range map[string]bool{"HTTP3": false, "HTTP2": true} {
				t.Run(name+" "+era+" "+way, func(t *testing.T) {
					c := newCluster(t)
					// Shorten the timeout only for the node that drops packets. A killed node closes its ports, which the relay must notice without
					// waiting for that timeout.
					if name == "vanished" {
						c.silenceLimit = callSilence
					}
					first, second := c.pair(noUDP)
					client := c.start(era, first, second)
					session, suffix := "", ""
					if era == "legacy" {
						session, suffix = "session-1", " session-1"
					}
					client.send(request("1", "tools/call", `,"name":"read"`))
					client.send(request("2", "tools/call", `,"name":"write"`))
					proto := map[bool]string{false: "HTTP/3.0", true: "HTTP/2.0"}[noUDP]
					first.seen.waitFor(t, proto+" POST tools/call read"+suffix)
					first.seen.waitFor(t, proto+" POST tools/call write"+suffix)
					second.tools <- "done"
					begun := time.Now()
					die(first.path)

					lines := client.answers(2)
					took := time.Since(begun)
					want := fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"result":{"by":"second","session":%q,"is":"done"}}`, session)
					if lines[0] != want {
						t.Errorf("response to the reading call = %s\nwant %s", lines[0], want)
					}
					if !strings.Contains(lines[1], `"id":2,"error":{"code":1104`) || !strings.Contains(lines[1], "may have run") {
						t.Errorf("response to the writing call = %s, want an error that says it may have run", lines[1])
					}
					t.Logf("answered after %v", took)
					if took > deadline {
						t.Errorf("the responses came after %v, want at most %v", took, deadline)
					}
					for _, entry := range second.seen.all() {
						if strings.Contains(entry, "write") {
							t.Error("the writing call was retried")
						}
					}
					// After the failover, new requests must go to the second node.
					client.send(request("3", "ping", ""))
					client.expect(`{"jsonrpc":"2.0","id":3,"result":"second"}`)
					client.end()
				})
			}
		}
	}
}

func TestRunningCallsWaitForAPausedNodeWhileOtherRequestsFailOver(t *testing.T) {
	t.Parallel()
	for era, request := range eras {
		t.Run(era, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			first, second := c.pair(false)
			client := c.start(era, first, second)
			suffix := map[string]string{"legacy": " session-1"}[era]
			for id, tool := range []string{"read", "write"} {
				client.send(request(fmt.Sprint(id+1), "tools/call", `,"name":"`+tool+`"`))
				first.seen.waitFor(t, "HTTP/3.0 POST tools/call "+tool+suffix)
			}
			first.path.setSilent(true)
			client.send(request("3", "ping", ""))
			client.expect(`{"jsonrpc":"2.0","id":3,"result":"second"}`)

			first.tools <- "late"
			first.tools <- "late"
			first.path.setSilent(false)
			for _, line := range client.answers(2) {
				if !strings.Contains(line, `"by":"first"`) {
					t.Errorf("got %s, want the result from the node that paused", line)
				}
			}
			client.end()
		})
	}
}

// The call is not idempotent, but the relay may send it elsewhere because it cannot have reached the first node.
func TestCallFailsOverIfTheRelayCannotReconnectToItsNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	first, second := c.pair(false)
	client := c.start("modern", first, second)
	first.path.setSilent(true)
	c.network.HangUp(first.path.address)
	second.tools <- "done"
	client.send(modern("1", "tools/call", `,"name":"write"`))
	client.expect(`{"jsonrpc":"2.0","id":1,"result":{"by":"second","session":"","is":"done"}}`)
	client.end()
}

// All nodes become unreachable at once, as when a laptop loses its network. The relay must keep waiting for the running
// call instead of failing it.
func TestCallsSurviveALocalNetworkOutage(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	first, second := c.pair(false)
	client := c.start("modern", first, second)
	client.send(modern("1", "tools/call", `,"name":"write"`))
	first.seen.waitFor(t, "HTTP/3.0 POST tools/call write")
	first.path.setSilent(true)
	second.path.setSilent(true)
	client.waitForLog("no node answers")
	first.path.setSilent(false)
	second.path.setSilent(false)
	first.tools <- "late"
	client.expect(`{"jsonrpc":"2.0","id":1,"result":{"by":"first","session":"","is":"late"}}`)
	client.end()
}

// The only node restarts at the same address, and so loses its connections. The relay must reconnect, and repeat only the idempotent call.
func TestRelayReconnectsToARestartedNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	only := c.node("only", 0)
	client := c.start("modern", only)
	client.send(modern("1", "tools/call", `,"name":"read"`))
	client.send(modern("2", "tools/call", `,"name":"write"`))
	only.seen.waitFor(t, "HTTP/3.0 POST tools/call read")
	only.seen.waitFor(t, "HTTP/3.0 POST tools/call write")
	next := c.node("next", 0)
	next.tools <- "done"
	only.path.redirectTo(next.path.target)
	lines := client.answers(2)
	if want := `{"jsonrpc":"2.0","id":1,"result":{"by":"next","session":"","is":"done"}}`; lines[0] != want {
		t.Errorf("response to the reading call = %s, want %s", lines[0], want)
	}
	if !strings.Contains(lines[1], "may have run") {
		t.Errorf("response to the writing call = %s, want an error that says it may have run", lines[1])
	}
	client.end()
}

// A node shuts down gracefully during a slow call. That call may finish, and new calls go to another node.
func TestRelayMovesToAnotherNodeDuringAGracefulShutdown_Long(t *testing.T) {
	t.Parallel()
	for way, noUDP := range map[string]bool{"HTTP3": false, "HTTP2": true} {
		t.Run(way, func(t *testing.T) {
			c := newCluster(t)
			// Use a long ping timeout. On a busy machine, a late ping would otherwise make the relay abandon the first node and its running call.
			c.probeTimeout = testTime
			first, second := c.pair(noUDP)
			client := c.start("legacy", first, second)
			client.send(eras["legacy"]("1", "tools/call", `,"name":"write"`))
			first.seen.waitFor(t, map[bool]string{false: "HTTP/3.0", true: "HTTP/2.0"}[noUDP]+" POST tools/call write session-1")
			first.unready.Store(true)
			// The first node closes the client's notification stream, as a real node does when it shuts down.
			first.ends <- struct{}{}
			stopped := make(chan error, 1)
			go func() {
				ctx, cancel := context.WithTimeout(context.Background(), testTime)
				defer cancel()
				stopped <- first.asServe.Shutdown(ctx)
			}()
			// Send several requests, so that some go out before the relay notices the shutdown and some after. All must succeed.
			for i := range 5 {
				client.send(eras["legacy"](fmt.Sprint(i+2), "ping", ""))
				if line := client.next(); strings.Contains(line, "error") {
					t.Errorf("ping = %s, want a result", line)
				}
			}
			second.seen.waitFor(t, map[bool]string{false: "HTTP/3.0", true: "HTTP/2.0"}[noUDP]+" GET session-1")
			before := c.pings.Load()
			waitUntil(t, "the third ping of the draining node", func() bool { return c.pings.Load() >= before+3 })
			first.tools <- "slow"
			client.expect(`{"jsonrpc":"2.0","id":1,"result":{"by":"first","session":"session-1","is":"slow"}}`)
			client.send(eras["legacy"]("9", "ping", ""))
			client.expect(`{"jsonrpc":"2.0","id":9,"result":"second"}`)
			if err := <-stopped; err != nil {
				t.Error(err)
			}
			client.end()
		})
	}
}

func TestStreamMovesToAnotherNodeWithoutWaitingForTheRetryDelay(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.probeTimeout = testTime
	first, second := c.pair(true)
	client := c.use(first, second)
	client.initialize()
	first.events <- "id: a1\nretry: 600000\ndata: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/one\"}\n\n"
	client.expect(`{"jsonrpc":"2.0","method":"notifications/one"}`)
	first.unready.Store(true)
	first.ends <- struct{}{}
	second.seen.waitFor(t, "HTTP/2.0 GET session-1 a1")
	client.end()
}

// The node that serves the client's notification stream goes away. The relay must reopen the stream at the second node.
func TestStreamsReopenOnAnotherNode_Long(t *testing.T) {
	t.Parallel()
	t.Run("legacy", func(t *testing.T) {
		c := newCluster(t)
		first, second := c.pair(false)
		client := c.use(first, second)
		client.initialize()
		first.seen.waitFor(t, "HTTP/3.0 GET session-1")
		first.events <- "id: a1\nretry: 600000\ndata: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/one\"}\n\n"
		client.expect(`{"jsonrpc":"2.0","method":"notifications/one"}`)
		first.path.setSilent(true)
		second.seen.waitFor(t, "HTTP/3.0 GET session-1 a1")
		second.events <- "data: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/two\"}\n\n"
		client.expect(`{"jsonrpc":"2.0","method":"notifications/two"}`)
		client.end()
		second.seen.waitFor(t, "HTTP/3.0 DELETE session-1")
	})
	modernEnds := map[string]func(*fakeNode){
		"vanished": func(n *fakeNode) { n.path.setSilent(true) },
		"drains": func(n *fakeNode) {
			n.unready.Store(true)
			n.ends <- struct{}{}
		},
	}
	for name, end := range modernEnds {
		t.Run("modern "+name, func(t *testing.T) {
			c := newCluster(t)
			first, second := c.pair(false)
			client := c.use(first, second)
			client.send(modern(`"s"`, listenMethod, ""))
			if line := client.next(); !strings.Contains(line, "acknowledged") {
				t.Fatalf("first message of the subscription = %s, want its acknowledgement", line)
			}
			end(first)
			second.seen.waitFor(t, "HTTP/3.0 POST subscriptions/listen")
			client.expect(
				`{"jsonrpc":"2.0","method":"notifications/tools/list_changed","params":{"_meta":{"io.modelcontextprotocol/subscriptionId":"s"}}}`,
			)
			client.expect(`{"jsonrpc":"2.0","method":"notifications/resources/updated",` +
				`"params":{"_meta":{"io.modelcontextprotocol/subscriptionId":"s"},"uri":"a:b"}}`)
			second.events <- "data: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/x\"}\n\n"
			client.expect(`{"jsonrpc":"2.0","method":"notifications/x"}`)
			// A subscription that the upstream itself completes is not reopened.
			second.ends <- struct{}{}
			client.expect(`{"jsonrpc":"2.0","id":"s","result":{"resultType":"complete"}}`)
			client.end()
		})
	}
}

// The second node joins while the relay runs, and is later the only node left.
func TestRelayFailsOverToANodeThatJoinedLater(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	first, second := c.node("first", 0), c.node("second", 0)
	first.lists(first.record(1))
	client := c.connect(c.trusting(first.given())...)
	client.initialize()
	first.seen.waitFor(t, "HTTP/3.0 GET session-1")
	first.lists(first.record(1), second.record(2))
	// The fake node answers the method "stale" with an error about outdated state, which makes the relay fetch the node list again.
	client.send(`{"jsonrpc":"2.0","id":1,"method":"stale"}`)
	client.next()
	client.waitForLog("discovered a node")
	first.path.kill()
	client.send(`{"jsonrpc":"2.0","id":2,"method":"ping"}`)
	client.expect(`{"jsonrpc":"2.0","id":2,"result":"second"}`)
	second.seen.waitFor(t, "HTTP/3.0 GET session-1")
	client.end()
}

// The first node starts to fail its readiness check. The relay must move to the second node, although the first still answers requests.
func TestRelaySwitchesAwayFromAnUnreadyNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	first, second := c.pair(false)
	client := c.use(first, second)
	client.initialize()
	first.seen.waitFor(t, "HTTP/3.0 GET session-1")
	first.unready.Store(true)
	client.send(`{"jsonrpc":"2.0","id":1,"method":"stale"}`)
	client.next()
	second.seen.waitFor(t, "HTTP/3.0 GET session-1")
	client.send(`{"jsonrpc":"2.0","id":2,"method":"ping"}`)
	client.expect(`{"jsonrpc":"2.0","id":2,"result":"second"}`)
	client.end()
}
