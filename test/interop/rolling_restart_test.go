//go:build interop

package interop

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// Playwright's MCP server keeps a browser context for each session. Every node restarts once, so each session loses its holder.
func TestPlaywrightKeepsItsPagesThroughARollingRestartWithoutAffinity(t *testing.T) {
	t.Parallel()
	playwright := startPlaywright(t)
	site := startSignInSite(t)
	p := startProxied(t)
	p.sallyport(t, "set", "upstream", "everything", "url="+playwright)
	p.sallyport(t, "set", "cluster", "onStale.serve=1h") // the only voter is stopped for as long as the browser needs
	recipe := regexp.MustCompile(caddyAffinity).ReplaceAllString(p.caddyRecipe(t), "lb_policy round_robin")
	p.startCaddy(t, recipe).await(t, "a node behind the proxy", p.ready)

	var clients []*browsingClient
	for _, version := range []era{legacy, modern} {
		clients = append(clients, p.openPage(t, site, version, "/mcp", "everything__"), p.openPage(t, site, version, "/mcp/everything", ""))
	}
	wantOpenPages := func(when string) {
		t.Helper()
		for _, c := range clients {
			for range 3 { // The balancer gives each node a turn.
				c.wantOpenPage(t, when)
			}
		}
	}
	wantOpenPages("before the restarts")
	if p.forwardedCalls(t) == 0 {
		t.Fatal("no node forwarded a call, want a balancer without affinity")
	}
	for i, n := range []*node{p.edge, p.otherEdge, p.voter} {
		n.end(t, syscall.SIGTERM)
		wantOpenPages(fmt.Sprintf("while node %d of 3 was stopped", i+1))
		p.restart(t, n)
		wantOpenPages(fmt.Sprintf("after node %d of 3 restarted", i+1))
	}
}

// startPlaywright starts Playwright's MCP server on its own HTTP transport.
func startPlaywright(t *testing.T) (endpoint string) {
	chromium, err := exec.LookPath(cmp.Or(os.Getenv("CHROMIUM"), "chromium"))
	if err != nil {
		t.Skipf("%v: install Chromium, or set CHROMIUM to the path of it or of Chrome", err)
	}
	address := testnode.FreeAddr()
	host, port, _ := net.SplitHostPort(address)
	// By default, the server closes a session if one of its pings finds no stream. A legacy client of /mcp/SERVER reads that stream itself,
	// and takes a second to reopen it.
	env := []string{"PLAYWRIGHT_MCP_PING_TIMEOUT_MS=0"}
	server := background(t, env, nodeModules(t, ".bin/playwright-core"), "mcp", "--host", host, "--port", port, "--allowed-hosts", address,
		"--isolated", "--headless", "--no-sandbox", "--executable-path", chromium, "--output-dir", t.TempDir())
	server.awaitListener(t, address)
	return "http://" + address + "/mcp"
}

// browsingClient is a client of the Go SDK that has opened a page of its own.
type browsingClient struct {
	session            *mcp.ClientSession
	name, prefix, page string
}

func (p *proxied) openPage(t *testing.T, site string, version era, path, prefix string) *browsingClient {
	c := &browsingClient{name: fmt.Sprintf("the %s client of %s", version, path), prefix: prefix}
	c.page = fmt.Sprintf("%s/%s%s/page", site, version, path)
	// Modern clients with the same token would share a session.
	network := bearing{p.transport(), strings.TrimSpace(p.sallyport(t, "token", "issue", "--agent", "ConformanceAgent"))}
	var err error
	c.session, err = mcp.NewClient(&mcp.Implementation{Name: "test", Version: "1"}, nil).Connect(t.Context(),
		&mcp.StreamableClientTransport{Endpoint: p.url + path, HTTPClient: &http.Client{Transport: network}},
		&mcp.ClientSessionOptions{ProtocolVersion: string(version)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.session.Close() })
	c.wantPageInResult(t, "at first", "browser_navigate", map[string]string{"url": c.page})
	return c
}

func (c *browsingClient) wantOpenPage(t *testing.T, when string) {
	t.Helper()
	c.wantPageInResult(t, when, "browser_tabs", map[string]string{"action": "list"})
}

func (c *browsingClient) wantPageInResult(t *testing.T, when, tool string, arguments map[string]string) {
	t.Helper()
	result, err := c.session.CallTool(t.Context(), &mcp.CallToolParams{Name: c.prefix + tool, Arguments: arguments})
	if err != nil {
		t.Fatalf("%s, %s failed for %s: %v", when, tool, c.name, err)
	}
	if got := result.Content[0].(*mcp.TextContent).Text; result.IsError || !strings.Contains(got, c.page) {
		t.Fatalf("%s, %s got %q from %s, want the page %s", when, c.name, got, tool, c.page)
	}
}
