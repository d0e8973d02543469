package deploy

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// upstream is an MCP server that requires an API key, so a successful call proves that the node can decrypt credentials.
type upstream struct {
	addr    netip.Addr
	ca, key string
}

func newUpstream(n *network) upstream {
	type person struct {
		Name string `json:"name"`
	}
	server := mcp.NewServer(&mcp.Implementation{Name: "greeter", Version: "1"}, nil)
	tool := &mcp.Tool{Name: "greet"}
	mcp.AddTool(server, tool, func(_ context.Context, _ *mcp.CallToolRequest, p person) (*mcp.CallToolResult, any, error) {
		return &mcp.CallToolResult{Content: []mcp.Content{&mcp.TextContent{Text: "hello " + p.Name}}}, nil, nil
	})
	handler := mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, &mcp.StreamableHTTPOptions{Stateless: true})
	key := rand.Text()
	addr, ca := n.serveTLS(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Api-Key") != key {
			http.Error(w, "wrong API key", http.StatusUnauthorized)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	return upstream{addr, ca, key}
}

// resources returns the YAML that lets the agent "Tester" call the upstream. ca is the upstream's CA, or empty if nodes already trust it.
func (u upstream) resources(ca string) string {
	return fmt.Sprintf(`apiVersion: sallyport/v1
kind: Upstream
metadata: {name: greeter}
spec:
  url: https://%s/mcp
  caCert: %q
  credential: {grant: static, header: {name: X-Api-Key, value: %q}}
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: Tester}
spec: {}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: greet}
spec:
  cedar: permit (principal == Agent::"Tester", action == Action::"tools/call", resource == Tool::"greeter/greet");
`, u.addr, ca, u.key)
}
