//go:build interop

package interop

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// watched is the URI of the test server's resource to which clients can subscribe.
const watched = "witness://watched"

// witness is an MCP server that counts its requests. Its tool "look" is marked as read-only, so calls of it may be retried. Calls of its
// tool "note" must never be retried.
type witness struct {
	url    string
	server *mcp.Server

	mu       sync.Mutex // mu protects the fields below.
	requests map[string]int
	begun    map[string]int // begun counts the started calls of each tool.

	gate   chan struct{} // Calls of the tool "look" with the argument "hold" block until this channel is closed.
	opened sync.Once
}

type lookInput struct {
	Hold bool `json:"hold,omitempty" jsonschema:"wait until the test lets the call end"`
}

// startWitness starts an MCP server that counts its requests. If e is legacy, the server uses sessions and does not support MCP
// 2026-07-28. Otherwise it supports both the old and the new revision.
func startWitness(t *testing.T, e era) *witness {
	t.Helper()
	w := &witness{requests: map[string]int{}, begun: map[string]int{}, gate: make(chan struct{})}
	accept := func(context.Context, *mcp.SubscribeRequest) error { return nil }
	w.server = mcp.NewServer(&mcp.Implementation{Name: "witness", Version: "1"}, &mcp.ServerOptions{
		SubscribeHandler:   accept,
		UnsubscribeHandler: func(context.Context, *mcp.UnsubscribeRequest) error { return nil },
	})
	w.server.AddReceivingMiddleware(func(next mcp.MethodHandler) mcp.MethodHandler {
		return func(ctx context.Context, method string, req mcp.Request) (mcp.Result, error) {
			w.mu.Lock()
			w.requests[method]++
			w.mu.Unlock()
			return next(ctx, method, req)
		}
	})
	mcp.AddTool(w.server, &mcp.Tool{
		Name: "look", Description: "Look and change nothing.", Annotations: &mcp.ToolAnnotations{ReadOnlyHint: true},
	},
		func(ctx context.Context, _ *mcp.CallToolRequest, in lookInput) (*mcp.CallToolResult, any, error) {
			w.begin("look")
			if in.Hold {
				select {
				case <-w.gate:
				case <-ctx.Done():
					return nil, nil, ctx.Err()
				}
			}
			return answer("looked"), nil, nil
		})
	mcp.AddTool(w.server, &mcp.Tool{Name: "note", Description: "Note once more that it was called."},
		func(context.Context, *mcp.CallToolRequest, struct{}) (*mcp.CallToolResult, any, error) {
			w.begin("note")
			return answer("noted"), nil, nil
		})
	w.server.AddResource(&mcp.Resource{URI: watched, Name: "watched"},
		func(context.Context, *mcp.ReadResourceRequest) (*mcp.ReadResourceResult, error) {
			return &mcp.ReadResourceResult{Contents: []*mcp.ResourceContents{{URI: watched, Text: "watched"}}}, nil
		})
	server := httptest.NewServer(
		mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return w.server }, &mcp.StreamableHTTPOptions{Stateless: e == modern}),
	)
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	w.url = server.URL
	return w
}

func answer(text string) *mcp.CallToolResult {
	return &mcp.CallToolResult{Content: []mcp.Content{&mcp.TextContent{Text: text}}}
}

// begin records that a call of the named tool has started.
func (w *witness) begin(tool string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.begun[tool]++
}

// release lets the blocked calls of the tool "look" finish.
func (w *witness) release() { w.opened.Do(func() { close(w.gate) }) }

// calls counts the calls of a tool that have begun.
func (w *witness) calls(tool string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.begun[tool]
}

// received returns how many messages with the given MCP method the server has received.
func (w *witness) received(method string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.requests[method]
}

// changed sends a resources/updated notification to the clients that have subscribed to the server's resource.
func (w *witness) changed(ctx context.Context) error {
	return w.server.ResourceUpdated(ctx, &mcp.ResourceUpdatedNotificationParams{URI: watched})
}
