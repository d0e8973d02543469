//go:build interop

package interop

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

type echoArguments struct {
	Text string `json:"text"`
}

func digest(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// startEcho starts an MCP server with three tools. "echo" returns the SHA-256 of its argument, "key" returns the SHA-256 of the API key
// that it received, and "wait" reports progress and then blocks until it is cancelled.
func startEcho(t *testing.T) (endpoint string) {
	server := mcp.NewServer(&mcp.Implementation{Name: "echo", Version: "1"}, nil)
	type request = mcp.CallToolRequest
	mcp.AddTool(server, &mcp.Tool{Name: "echo"}, func(_ context.Context, _ *request, in echoArguments) (*mcp.CallToolResult, any, error) {
		return answer(digest(in.Text)), nil, nil
	})
	mcp.AddTool(server, &mcp.Tool{Name: "key"}, func(_ context.Context, r *request, _ struct{}) (*mcp.CallToolResult, any, error) {
		return answer(digest(r.Extra.Header.Get("X-Api-Key"))), nil, nil
	})
	mcp.AddTool(server, &mcp.Tool{Name: "wait"}, func(ctx context.Context, r *request, _ struct{}) (*mcp.CallToolResult, any, error) {
		err := r.Session.NotifyProgress(ctx, &mcp.ProgressNotificationParams{ProgressToken: r.Params.GetProgressToken(), Progress: 1})
		select {
		case <-ctx.Done():
		case <-t.Context().Done():
		}
		return answer(""), nil, err
	})
	listener := httptest.NewServer(
		mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, &mcp.StreamableHTTPOptions{Stateless: true}),
	)
	t.Cleanup(func() {
		listener.CloseClientConnections()
		listener.Close()
	})
	return listener.URL
}

func connectEcho(t *testing.T, endpoint, token string, network http.RoundTripper, options *mcp.ClientOptions) *mcp.ClientSession {
	t.Helper()
	session, err := mcp.NewClient(&mcp.Implementation{Name: "test", Version: "1"}, options).Connect(t.Context(),
		&mcp.StreamableClientTransport{Endpoint: endpoint, HTTPClient: &http.Client{Transport: bearing{network, token}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = session.Close() })
	return session
}
