//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// mcpRemote simulates an editor that supports only stdio servers, and reaches the gateway through the bridge mcp-remote. Like VS Code, it
// reloads its tool list or retries a call only when a notification tells it to.
type mcpRemote struct {
	// connect opens the MCP session on its first call. Later calls wait for that same session.
	connect func() (*mcp.ClientSession, error)
	printed testnode.Output // printed collects mcp-remote's log, and the links that tool calls ask the user to open.

	tools        []string
	toolsCurrent atomic.Bool
	completed    sync.Map // completed is the set of the elicitation ids that the gateway has reported as complete.
}

func startMCPRemote(t *testing.T, gateway *node) *mcpRemote {
	t.Helper()
	r := &mcpRemote{}
	cmd := command(t.Context(), t, nodeModules(t, ".bin/mcp-remote"), gateway.url+"/mcp", "--auth-timeout", fmt.Sprint(deadline.Seconds()))
	cmd.Env = append(append(cmd.Env, gateway.trusting()...), "BROWSER=true")
	cmd.Stderr = &r.printed
	r.connect = sync.OnceValues(func() (*mcp.ClientSession, error) { return r.openSession(t.Context(), cmd) })
	go r.connect() // The session is opened in the background, because mcp-remote does not respond until the user has signed in.
	t.Cleanup(func() {
		if session, err := r.connect(); err == nil {
			_ = session.Close()
		}
		if t.Failed() {
			t.Logf("mcp-remote printed:\n%s", tail(r.printed.String(), 80))
		}
	})
	return r
}

func (r *mcpRemote) openSession(ctx context.Context, cmd *exec.Cmd) (*mcp.ClientSession, error) {
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	client := mcp.NewClient(&mcp.Implementation{Name: "sallyport-interop", Version: "1"}, &mcp.ClientOptions{
		Capabilities:           &mcp.ClientCapabilities{Elicitation: &mcp.ElicitationCapabilities{URL: &mcp.URLElicitationCapabilities{}}},
		ToolListChangedHandler: func(context.Context, *mcp.ToolListChangedRequest) { r.toolsCurrent.Store(false) },
		ElicitationCompleteHandler: func(_ context.Context, n *mcp.ElicitationCompleteNotificationRequest) {
			r.completed.Store(n.Params.ElicitationID, true)
		},
	})
	return client.Connect(ctx, &mcp.CommandTransport{Command: cmd}, &mcp.ClientSessionOptions{ProtocolVersion: string(legacy)})
}

func (r *mcpRemote) listTools(ctx context.Context) ([]string, error) {
	session, err := r.connect()
	if err != nil {
		return nil, err
	}
	if r.toolsCurrent.Swap(true) {
		return r.tools, nil
	}
	list, err := session.ListTools(ctx, nil)
	if err != nil {
		r.toolsCurrent.Store(false)
		return nil, err
	}
	r.tools = nil
	for _, tool := range list.Tools {
		r.tools = append(r.tools, tool.Name)
	}
	return r.tools, nil
}

func (r *mcpRemote) callTool(ctx context.Context, tool, arguments string) (string, error) {
	session, err := r.connect()
	if err != nil {
		return "", err
	}
	call := &mcp.CallToolParams{Name: tool, Arguments: json.RawMessage(arguments)}
	result, err := session.CallTool(ctx, call)
	if refusal, ok := errors.AsType[*jsonrpc.Error](err); ok && refusal.Code == mcp.CodeURLElicitationRequired {
		if err := r.awaitElicitation(ctx, refusal); err != nil {
			return "", err
		}
		result, err = session.CallTool(ctx, call)
	}
	if err != nil {
		return "", err
	}
	return textOf(result), nil
}

// awaitElicitation handles the MCP error -32042, which asks the user to open a URL. It records the URL for the test to open, and waits for
// the notification that the user has finished.
func (r *mcpRemote) awaitElicitation(ctx context.Context, refusal *jsonrpc.Error) error {
	var data struct{ Elicitations []mcp.ElicitParams }
	if err := json.Unmarshal(refusal.Data, &data); err != nil || len(data.Elicitations) != 1 {
		return fmt.Errorf("the error has the data %s, want one elicitation", refusal.Data)
	}
	elicitation := data.Elicitations[0]
	fmt.Fprintf(&r.printed, "\n%s\n", elicitation.URL)
	return testnode.Await(ctx, func(context.Context) error {
		if _, ok := r.completed.LoadAndDelete(elicitation.ElicitationID); !ok {
			return errors.New("notifications/elicitation/complete has not arrived")
		}
		return nil
	})
}

var linkOnOwnLine = regexp.MustCompile(`(?m)^https://\S+$`)

func (r *mcpRemote) openedLinks() []string {
	return linkOnOwnLine.FindAllString(r.printed.String(), -1)
}

func (r *mcpRemote) finishSignIn(ctx context.Context, redirect *url.URL) error {
	// The request is retried, because mcp-remote may print its sign-in link before it listens for the OAuth redirect.
	return testnode.Await(ctx, func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, redirect.String(), nil)
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		return resp.Body.Close()
	})
}
