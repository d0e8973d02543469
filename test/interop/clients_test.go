//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// simpleTool is a tool of the Go SDK's conformance server, and simpleText is the text that it always returns.
const (
	simpleTool = "test_simple_text"
	simpleText = "This is a simple text response for testing."
)

// trusting returns the environment that makes a Node.js program trust the node's CA.
func (n *node) trusting() []string { return []string{"NODE_EXTRA_CA_CERTS=" + n.CAFile()} }

func TestInspectorWorksWithEveryClientAndServerProtocolVersion(t *testing.T) {
	for eras, upstream := range upstreams {
		n := startNode(t, upstream(t))
		for _, client := range []string{"legacy", "modern"} {
			t.Run(client+" inspector, "+eras+" server", func(t *testing.T) {
				inspect(t, n.trusting(), n.endpoint(), "--transport", "http", "--protocol-era", client, "--header", "Authorization: Bearer "+n.token)
			})
		}
	}
}

// The MCP Inspector starts `sallyport connect` as a stdio server, with no argument but the URL. The command must find
// the CA and the token that were saved earlier.
func TestMCPInspectorCallsToolsThroughTheConnectCommand(t *testing.T) {
	t.Parallel()
	for eras, upstream := range upstreams {
		t.Run(eras+" server", func(t *testing.T) {
			n := startNode(t, upstream(t))
			inspect(t, n.remembered(t), n.program, "connect", n.endpoint())
		})
	}
}

// remembered runs `sallyport connect --save` to store the node's CA and the agent's token in a temporary home directory. It returns the
// environment variables that select that directory. They also disable D-Bus, to protect the developer's real keyring.
func (n *node) remembered(t *testing.T) []string {
	t.Helper()
	home := t.TempDir()
	env := []string{
		"HOME=" + home, "XDG_CONFIG_HOME=" + filepath.Join(home, ".config"),
		"DBUS_SESSION_BUS_ADDRESS=unix:path=" + filepath.Join(home, "no-bus"),
	}
	first := append(env, "SALLYPORT_CACERT="+n.CAFile(), "SALLYPORT_TOKEN="+n.token)
	if _, err := run(t, first, n.program, "connect", "--save", n.endpoint()); err != nil {
		t.Fatalf("sallyport connect --save: %v", err)
	}
	return env
}

// inspect checks that the command line of the MCP Inspector can list and call tools at the target.
func inspect(t *testing.T, env []string, target ...string) {
	t.Helper()
	inspector := func(args ...string) []byte {
		args = append([]string{"--cli", "--format", "json", "--quiet"}, args...)
		printed, err := run(t, env, nodeModules(t, ".bin/mcp-inspector"), append(args, target...)...)
		if err != nil {
			t.Fatalf("the inspector failed: %v", err)
		}
		return []byte(printed)
	}
	var list struct {
		Result mcp.ListToolsResult `json:"result"`
	}
	if printed := inspector("--method", "tools/list"); json.Unmarshal(printed, &list) != nil || len(list.Result.Tools) < 10 {
		t.Errorf("tools/list printed %s, want at least 10 tools", printed)
	}
	var call struct {
		Result struct {
			Content []struct{ Text string }
		}
	}
	printed := inspector("--method", "tools/call", "--tool-name", simpleTool)
	if err := json.Unmarshal(printed, &call); err != nil || len(call.Result.Content) != 1 || call.Result.Content[0].Text != simpleText {
		t.Errorf("tools/call printed %s, want the simple text", printed)
	}
}

// mcp-remote connects clients that support only stdio to the node's HTTP endpoint.
func TestStdioClientCallsToolsThroughMCPRemote(t *testing.T) {
	t.Parallel()
	for eras, upstream := range upstreams {
		t.Run(eras+" server", func(t *testing.T) {
			n := startNode(t, upstream(t))
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()
			cmd := command(
				ctx, t, nodeModules(t, ".bin/mcp-remote"), n.endpoint(), "--transport", "http-only", "--header", "Authorization: Bearer "+n.token,
			)
			cmd.Env = append(cmd.Env, n.trusting()...)
			var printed testnode.Output
			cmd.Stderr = &printed
			useStdio(ctx, t, cmd)
			if t.Failed() {
				t.Logf("mcp-remote printed:\n%s", tail(printed.String(), 40))
			}
		})
	}
}

// useStdio lists and calls tools of a stdio server with the go-sdk client.
func useStdio(ctx context.Context, t *testing.T, server *exec.Cmd) {
	t.Helper()
	client := mcp.NewClient(&mcp.Implementation{Name: "sallyport-interop", Version: "1"}, nil)
	session, err := client.Connect(ctx, &mcp.CommandTransport{Command: server}, nil)
	if err != nil {
		t.Errorf("connect: %v", err)
		return
	}
	defer session.Close()
	tools, err := session.ListTools(ctx, nil)
	if err != nil || len(tools.Tools) < 10 {
		t.Errorf("tools/list = %+v, %v, want at least 10 tools", tools, err)
	}
	result, err := session.CallTool(ctx, &mcp.CallToolParams{Name: simpleTool})
	if err != nil || len(result.Content) != 1 {
		t.Errorf("tools/call = %+v, %v, want one content item", result, err)
		return
	}
	if text, ok := result.Content[0].(*mcp.TextContent); !ok || text.Text != simpleText {
		t.Errorf("tools/call answers %+v, want the simple text", result.Content[0])
	}
}
