//go:build interop

package interop

import (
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
)

// countingClients is large enough that a hash of random keys all but certainly gives each of three nodes a client.
const countingClients = 40

// balancer describes one of the manual's load balancers.
type balancer struct {
	name      string
	nodeFlags []string
	recipe    func(*proxied, *testing.T) string
	start     func(*proxied, *testing.T, string) *process
	// affinity matches the lines of the recipe that the control leaves out.
	affinity       string
	readsSessionID bool
	// edgeDown is set if the clients of a dead edge have their final node only once the balancer has logged this text.
	edgeDown string
}

func TestLoadBalancerRecipesKeepAServersState(t *testing.T) {
	t.Parallel()
	for _, b := range []balancer{
		{name: "nginx", recipe: (*proxied).nginxRecipe, start: (*proxied).startNginx, affinity: `hash .*`, readsSessionID: true},
		{name: "Caddy", recipe: (*proxied).caddyRecipe, start: (*proxied).startCaddy, affinity: `lb_policy [^}]*}`, readsSessionID: true},
		{
			name: "HAProxy", recipe: (*proxied).haproxyRecipe, start: (*proxied).startHAProxy, affinity: `(balance|hash-type) .*`,
			nodeFlags: []string{"--proxy-protocol"}, edgeDown: haproxyEdgeDown,
		},
	} {
		t.Run(b.name, b.checkAffinity)
	}
}

func (b balancer) checkAffinity(t *testing.T) {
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
	wantLosses := func(when string, want []string) {
		t.Helper()
		if got := countOnce(t, clients); !slices.Equal(got, want) {
			t.Fatalf("%s, the clients %v lost their state, want %v", when, got, want)
		}
	}
	for range 3 {
		wantLosses("while nothing changed", nil)
	}
	onEdge := p.checkPlacement(t, clients)

	renewed := strings.TrimSpace(p.sallyport(t, "token", "issue", "--agent", "ConformanceAgent"))
	for _, c := range clients {
		c.network.token = renewed
	}
	wantLosses("with a new token", nil)

	for i, c := range clients {
		if c.isInOffice {
			c.network.RoundTripper = p.transportFrom(nthClientAddress(i))
		}
	}
	wantLosses("after the office's clients changed their addresses", nil)

	p.edge.end(t, syscall.SIGKILL)
	wantLosses("after the edge died", onEdge)
	if b.edgeDown != "" {
		if _, err := proxy.AwaitLine(proxy.printed, b.edgeDown); err != nil {
			t.Fatal(err)
		}
		countOnce(t, slices.DeleteFunc(slices.Clone(clients), func(c *countingClient) bool { return !slices.Contains(onEdge, c.counter) }))
	}
	wantLosses("while the edge was down", nil)

	reconfigure(deleteMatches(recipe, `.*`+regexp.QuoteMeta(p.edge.Public)+`\b.*`))
	wantLosses("after the edge was removed from the configuration", nil)

	p.restart(t, p.edge)
	reconfigure(recipe)
	wantLosses("after the edge returned", onEdge)

	// The first calls of the control prove nothing, since even another kind of affinity would move the clients once.
	reconfigure(deleteMatches(recipe, b.affinity))
	countOnce(t, clients)
	lost := countOnce(t, clients)
	if len(lost) == 0 {
		t.Error("no client lost its state without affinity, so this test cannot tell whether the recipe works")
	}
	t.Logf("of %d clients, %d lost their state with the edge, and %d in one call without affinity", len(clients), len(onEdge), len(lost))
}

func deleteMatches(text, pattern string) string {
	return regexp.MustCompile(pattern).ReplaceAllString(text, "")
}

func counterName(n int) string { return fmt.Sprint("count", n) }

// startCounters starts an MCP server whose tools return how often they have been called in the session. Each client has a tool of its own,
// because modern clients of one agent share a session, and so that the audit log tells the clients apart.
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
	isInOffice      bool   // The office's clients begin at one shared address.
	ownsSession     bool   // The client's session id contains the server's, so its state survives a change of nodes.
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
		c.ownsSession = version == legacy
	}
	address := nthClientAddress(n)
	if c.isInOffice {
		address = clientAddress
	}
	c.network = &bearing{p.transportFrom(address), p.voter.token}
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

// countOnce makes one call with each client, which must succeed. It returns the counters that did not continue from their previous call.
func countOnce(t *testing.T, clients []*countingClient) (lost []string) {
	t.Helper()
	for _, c := range clients {
		result, err := c.session.CallTool(t.Context(), &mcp.CallToolParams{Name: c.prefix + c.counter, Arguments: struct{}{}})
		if err != nil {
			t.Fatalf("the call of %s failed: %v", c.counter, err)
		}
		got := result.Content[0].(*mcp.TextContent).Text
		session, digits, _ := strings.Cut(got, " ")
		count, err := strconv.Atoi(digits)
		if err != nil {
			t.Fatalf("%s returned %q, want a session id and a count", c.counter, got)
		}
		if c.next != "" && got != c.next {
			lost = append(lost, c.counter)
		}
		c.next = fmt.Sprint(session, " ", count+1)
	}
	return lost
}

// checkPlacement checks in the audit log that each client has used one node, and that the clients are spread over the nodes. It returns
// the counters whose state depends on the edge.
func (p *proxied) checkPlacement(t *testing.T, clients []*countingClient) (onEdge []string) {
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
	edge := p.edgeID(t)
	all, office := map[string]bool{}, map[string]bool{}
	for _, c := range clients {
		node := nodeOf[c.counter]
		all[node] = true
		if c.isInOffice {
			office[node] = true
		}
		if node == edge && !c.ownsSession {
			onEdge = append(onEdge, c.counter)
		}
	}
	if len(all) != 3 || len(office) == 1 {
		t.Fatalf("the clients use the nodes %v, and those in the office %v; want all three, and more than one", all, office)
	}
	return onEdge
}

func (p *proxied) edgeID(t *testing.T) string {
	printed, err := run(t, nil, p.edge.program, "node", "status", "--data-dir", p.edge.Dir, "-o", "json")
	if err != nil {
		t.Fatal(err)
	}
	var status struct{ ID string }
	if err := json.Unmarshal([]byte(printed), &status); err != nil {
		t.Fatal(err)
	}
	return status.ID
}
