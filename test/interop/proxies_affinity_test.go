//go:build interop

package interop

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// countingClients is large enough that a hash of random keys all but certainly gives each of three nodes a client.
const countingClients = 40

// balancer describes one of the manual's load balancers.
type balancer struct {
	name      string
	nodeFlags []string
	recipe    func(*proxied, *testing.T) string
	start     func(*proxied, *testing.T, string) *process
	// affinity matches the lines of the recipe that keep a client on one node.
	affinity       string
	readsSessionID bool
}

// No client may lose its state, whichever node it reaches. The recipes' affinity only saves the hop to the node that holds the session.
func TestLoadBalancerRecipesKeepAServersState(t *testing.T) {
	t.Parallel()
	for _, b := range []balancer{
		{name: "nginx", recipe: (*proxied).nginxRecipe, start: (*proxied).startNginx, affinity: `hash .*`, readsSessionID: true},
		{name: "Caddy", recipe: (*proxied).caddyRecipe, start: (*proxied).startCaddy, affinity: caddyAffinity, readsSessionID: true},
		{
			name: "HAProxy", recipe: (*proxied).haproxyRecipe, start: (*proxied).startHAProxy, affinity: `(balance|hash-type) .*`,
			nodeFlags: []string{"--proxy-protocol"},
		},
	} {
		t.Run(b.name, b.checkStateIsKept)
	}
}

const caddyAffinity = `lb_policy [^}]*}`

func (b balancer) checkStateIsKept(t *testing.T) {
	t.Parallel()
	p := startProxied(t, b.nodeFlags...)
	p.sallyport(t, "set", "upstream", "everything", "url="+startCounters(t))
	recipe := b.recipe(p, t)
	proxy := b.start(p, t, recipe)
	proxy.await(t, "a node behind the proxy", p.ready)
	reconfigure := func(recipe string) {
		proxy.end(t, syscall.SIGKILL)
		proxy = b.start(p, t, recipe)
		proxy.await(t, "a node behind the proxy", p.ready)
	}

	var clients []*countingClient
	for i := range countingClients {
		clients = append(clients, b.connect(t, p, i))
	}
	for range 3 {
		countOnce(t, clients, "while nothing changed")
	}
	p.checkPlacement(t, clients)
	if forwarded := p.forwardedCalls(t); forwarded != 0 {
		t.Errorf("the nodes forwarded %d calls in spite of affinity, want none", forwarded)
	}

	reconfigure(deleteMatches(recipe, b.affinity))
	for range 2 {
		countOnce(t, clients, "without affinity")
	}
	if p.forwardedCalls(t) == 0 {
		t.Error("no node forwarded a call, so this test cannot tell whether affinity saves a hop")
	}
	reconfigure(recipe)

	for _, c := range clients {
		c.useToken(t, p, "rotate", c.tokenID)
	}
	countOnce(t, clients, "with a rotated token")

	for i, c := range clients {
		if c.isInOffice {
			c.network.RoundTripper = p.transportFrom(nthClientAddress(i))
		}
	}
	countOnce(t, clients, "after the office's clients changed their addresses")

	p.edge.end(t, syscall.SIGTERM)
	countOnce(t, clients, "while the edge was stopped")
	p.restart(t, p.edge)
	reconfigure(recipe) // A new balancer does not remember the edge's failures, and sends it its clients at once.
	countOnce(t, clients, "after the edge returned")

	// The other edge now holds sessions of its own clients, and sessions that it has taken over.
	p.otherEdge.end(t, syscall.SIGKILL)
	p.restart(t, p.otherEdge)
	reconfigure(recipe)
	for _, c := range clients {
		c.awaitHolder(t)
	}
	countOnce(t, clients, "after the other edge was killed and restarted")
}

var forwardedToolCalls = regexp.MustCompile(
	`(?m)^mcp_server_operation_duration_seconds_count\{error_type="forwarded"[^}]*mcp_method_name="tools/call"[^}]*\} (\d+)$`)

// forwardedCalls returns how many tool calls the nodes have forwarded to each other since they last started.
func (p *proxied) forwardedCalls(t *testing.T) (sum int) {
	for _, n := range []*node{p.voter, p.edge, p.otherEdge} {
		sum += n.sumMetric(t, forwardedToolCalls)
	}
	return sum
}

func deleteMatches(text, pattern string) string {
	return regexp.MustCompile(pattern).ReplaceAllString(text, "")
}

func counterName(n int) string { return fmt.Sprint("count", n) }

// probeTool is the tool of startCounters that counts nothing.
const probeTool = "probe"

// startCounters starts an MCP server whose tools return how often they have been called in the session. Each client has a tool of its own,
// so that the audit log tells the clients apart.
func startCounters(t *testing.T) (endpoint string) {
	server := mcp.NewServer(&mcp.Implementation{Name: "counters", Version: "1"}, nil)
	for i := range countingClients {
		var mu sync.Mutex
		counts := map[string]int{}
		tool := &mcp.Tool{Name: counterName(i), InputSchema: json.RawMessage(`{"type":"object"}`)}
		server.AddTool(tool, func(_ context.Context, r *mcp.CallToolRequest) (*mcp.CallToolResult, error) {
			mu.Lock()
			defer mu.Unlock()
			counts[r.Session.ID()]++
			return answer(fmt.Sprint(r.Session.ID(), " ", counts[r.Session.ID()])), nil
		})
	}
	server.AddTool(&mcp.Tool{Name: probeTool, InputSchema: json.RawMessage(`{"type":"object"}`)},
		func(context.Context, *mcp.CallToolRequest) (*mcp.CallToolResult, error) { return answer("ok"), nil })
	listener := httptest.NewServer(mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, nil))
	t.Cleanup(func() {
		_ = listener.Config.Close() // The nodes are still running, and would reopen their streams while listener.Close waits.
	})
	return listener.URL
}

// countingClient calls one tool of startCounters. It keeps no cookies, and opens a connection for each request.
type countingClient struct {
	session         *mcp.ClientSession
	network         *bearing
	prefix, counter string
	isInOffice      bool // The office's clients begin at one shared address.
	tokenID         string
	next            string // The next call returns this text if the state is kept. It is empty before the first call.
}

// connect connects the nth client. The clients alternate between the eras, and every fifth uses the server's own endpoint.
func (b balancer) connect(t *testing.T, p *proxied, n int) *countingClient {
	version := []era{legacy, modern}[n%2]
	c := &countingClient{prefix: "everything__", counter: counterName(n), isInOffice: b.readsSessionID && version == legacy}
	endpoint := p.url + "/mcp"
	if n%5 == 0 {
		endpoint += "/everything"
		c.prefix = ""
	}
	address := nthClientAddress(n)
	if c.isInOffice {
		address = clientAddress
	}
	c.network = &bearing{RoundTripper: p.transportFrom(address)}
	c.useToken(t, p, "issue", "--agent", "ConformanceAgent") // Modern clients with the same token would share a session.
	var err error
	c.session, err = mcp.NewClient(&mcp.Implementation{Name: "test", Version: "1"}, nil).Connect(t.Context(),
		&mcp.StreamableClientTransport{Endpoint: endpoint, HTTPClient: &http.Client{Transport: c.network}, DisableStandaloneSSE: true},
		&mcp.ClientSessionOptions{ProtocolVersion: string(version)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.session.Close() })
	return c
}

// useToken runs a subcommand of `sallyport token`, and gives the client the token that it returns.
func (c *countingClient) useToken(t *testing.T, p *proxied, args ...string) {
	var issued wire.IssuedToken
	if err := json.Unmarshal([]byte(p.sallyport(t, slices.Concat([]string{"token"}, args, []string{"-o", "json"})...)), &issued); err != nil {
		t.Fatal(err)
	}
	c.tokenID = issued.ID
	c.network.token = issued.Text
}

// awaitHolder waits until the client's node has noticed that the holder of its session was killed. Until then, the node forwards requests
// over a dead connection, and they fail.
func (c *countingClient) awaitHolder(t *testing.T) {
	await(t, "a call of "+c.counter, func() error {
		_, err := c.session.CallTool(t.Context(), &mcp.CallToolParams{Name: c.prefix + probeTool, Arguments: struct{}{}})
		return err
	})
}

// countOnce makes one call with each client, which must continue from the client's previous call.
func countOnce(t *testing.T, clients []*countingClient, when string) {
	t.Helper()
	for _, c := range clients {
		result, err := c.session.CallTool(t.Context(), &mcp.CallToolParams{Name: c.prefix + c.counter, Arguments: struct{}{}})
		if err != nil {
			t.Fatalf("%s, the call of %s failed: %v", when, c.counter, err)
		}
		got := result.Content[0].(*mcp.TextContent).Text
		session, digits, _ := strings.Cut(got, " ")
		count, err := strconv.Atoi(digits)
		if err != nil || (c.next != "" && got != c.next) {
			t.Fatalf("%s, %s returned %q, want %q", when, c.counter, got, cmp.Or(c.next, "a session id and a count"))
		}
		c.next = fmt.Sprint(session, " ", count+1)
	}
}

// checkPlacement checks in the audit log that each client has used one node, and that the clients are spread over the nodes.
func (p *proxied) checkPlacement(t *testing.T, clients []*countingClient) {
	printed := p.sallyport(t, "audit", "search", "--item", "count*", "--kind", "use", "--limit", "1000", "-o", "json")
	var records []struct{ Item, Node string }
	if err := json.Unmarshal([]byte(printed), &records); err != nil {
		t.Fatal(err)
	}
	nodeOf := map[string]string{}
	for _, record := range records {
		if other, ok := nodeOf[record.Item]; ok && other != record.Node {
			t.Errorf("%s was called at the nodes %s and %s, want one node", record.Item, other, record.Node)
		}
		nodeOf[record.Item] = record.Node
	}
	all, office := map[string]bool{}, map[string]bool{}
	for _, c := range clients {
		node := nodeOf[c.counter]
		all[node] = true
		if c.isInOffice {
			office[node] = true
		}
	}
	if len(all) != 3 || len(office) == 1 {
		t.Fatalf("the clients use the nodes %v, and those in the office %v; want all three, and more than one", all, office)
	}
}
