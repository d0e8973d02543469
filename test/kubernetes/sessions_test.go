//go:build kubernetes && linux

package kubernetes

import (
	"context"
	"net/http"
	"regexp"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

const statefulResources = `
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: stateful}
spec: {url: ` + servicesURL + `/stateful}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: stateful}
spec: {allow: [{agents: [Tester], tools: [stateful/greet]}]}
`

// statefulGreeter is a server with sessions. Its greeting names the session in which the call ran.
func statefulGreeter() http.Handler {
	server := mcp.NewServer(&mcp.Implementation{Name: "stateful", Version: "1"}, nil)
	mcp.AddTool(server, &mcp.Tool{Name: "greet"}, func(_ context.Context, r *mcp.CallToolRequest, u user) (*mcp.CallToolResult, any, error) {
		text := "hello " + u.Name + " in session " + r.Session.ID()
		return &mcp.CallToolResult{Content: []mcp.Content{&mcp.TextContent{Text: text}}}, nil, nil
	})
	return mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, nil)
}

// keepServerState checks that a client stays in one session at the server, although the Service spreads its calls over the nodes.
func keepServerState(t *testing.T) {
	retry(t, statefulResources, "sallyport apply -f -"+asAdmin)
	run(t, upgrade+"--set service.sessionAffinity=None")
	var sessions int
	eventually(t, "calls to the new upstream", func() (err error) {
		sessions, err = countSessions(t)
		return err
	})
	if sessions != 1 {
		t.Errorf("the client's calls ran in %d sessions at the server, want 1", sessions)
	}
	run(t, upgrade+"--set service.sessionAffinity=ClientIP")
}

// countSessions makes 30 calls through the Service, each on a new connection, and returns in how many sessions they ran at the server.
func countSessions(t *testing.T) (int, error) {
	client := newAgent(t, false)
	sessionID := regexp.MustCompile(`in session \w+`)
	seen := map[string]bool{}
	for range 30 {
		response, err := client.greet("stateful")
		if err != nil {
			return 0, err
		}
		id := sessionID.FindString(response)
		if id == "" {
			t.Fatalf("the call returned %s, want the id of a session", response)
		}
		seen[id] = true
	}
	return len(seen), nil
}
