//go:build interop

package interop

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// The test does an administrator's everyday tasks in the web console, first as the cluster's owner and then as a member of a team. Real
// tool calls by signed-in users check the effect of each task.
func TestAdminsDoEverydayTasksInTheConsole(t *testing.T) {
	t.Parallel()
	chromium := findChromium(t)
	n := launchNode(t, "start", "--bootstrap")
	n.readAdmin(t)
	client := gatewayClient(n.url)
	client["grant_types"] = []string{"authorization_code", "refresh_token"}
	address := testnode.FreeAddr()
	handbook := startResourceServer(t, "http://"+address, "read")
	idp := startProvider(t, address, nil, provided{
		Clients:   []map[string]any{client},
		Groups:    map[string][]string{"grace": {"it", "<b>R&D</b>"}, "kim": {"engineering"}},
		Verified:  true,
		Resources: map[string]map[string]any{handbook.url: {"scope": "read", "audience": handbook.url, "accessTokenFormat": "jwt"}},
	})
	teamServer := startKeyedDesk(t)
	n.apply(t, fmt.Sprintf(`{apiVersion: sallyport/v1, kind: Team, metadata: {name: sales},
  spec: {owns: [sales-*], urls: [%q], callers: ["group/corp#*", "user/corp#*"]}}`, teamServer))
	teamToken := regexp.MustCompile(`spa_\w+`).FindString(n.sallyport(t, "token", "issue", "--admin", "team", "--team", "sales"))
	runBrowserScript(t, "everyday.mjs", "CHROMIUM="+chromium, "GATEWAY="+n.url, "ADMIN_TOKEN="+n.admin, "NODE_EXTRA_CA_CERTS="+n.CAFile(),
		"ISSUER="+idp.issuer, fmt.Sprint("CLIENT_ID=", client["client_id"]), fmt.Sprint("CLIENT_SECRET=", client["client_secret"]),
		"SERVER="+startKeyedDesk(t), "TEAM_SERVER="+teamServer, "TEAM_TOKEN="+teamToken, "OAUTH_SERVER="+handbook.url)
}

// startKeyedDesk starts an MCP server that accepts two API keys. Each tool's result contains an email address, and says which key was
// used. The tool "report" takes 300 ms.
func startKeyedDesk(t *testing.T) (endpoint string) {
	keys := map[string]int{"Bearer the-first-key": 1, "Bearer the-second-key": 2}
	server := mcp.NewServer(&mcp.Implementation{Name: "desk", Version: "1"}, nil)
	type request = mcp.CallToolRequest
	for name, delay := range map[string]time.Duration{"lookup": 0, "refund": 0, "report": 300 * time.Millisecond} {
		mcp.AddTool(server, &mcp.Tool{Name: name}, func(_ context.Context, r *request, _ struct{}) (*mcp.CallToolResult, any, error) {
			time.Sleep(delay)
			return answer(fmt.Sprint("done for pat@customer.example with key ", keys[r.Extra.Header.Get("Authorization")])), nil, nil
		})
	}
	handler := mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, &mcp.StreamableHTTPOptions{Stateless: true})
	listener := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if keys[r.Header.Get("Authorization")] == 0 {
			http.Error(w, "unknown key", http.StatusUnauthorized)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		listener.CloseClientConnections()
		listener.Close()
	})
	return listener.URL
}
