//go:build interop

package interop

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// settings returns the output of `sallyport connect --print`, which is the configuration for the named MCP client.
func (n *node) settings(t *testing.T, client string, flags ...string) string {
	t.Helper()
	args := append(append([]string{"connect", "--print", client}, flags...), n.endpoint())
	printed, err := run(t, []string{"SALLYPORT_CACERT=" + n.CAFile()}, n.program, args...)
	if err != nil {
		t.Fatal(err)
	}
	return printed
}

// cursorServer returns the stdio server command from the configuration that sallyport prints for the editor Cursor.
func (n *node) cursorServer(ctx context.Context, t *testing.T) *exec.Cmd {
	t.Helper()
	var file struct {
		McpServers map[string]struct {
			Command string
			Args    []string
			Env     map[string]string
		}
	}
	if err := json.Unmarshal([]byte(n.settings(t, "cursor")), &file); err != nil {
		t.Fatal(err)
	}
	server := file.McpServers["everything"]
	cmd := command(ctx, t, server.Command, server.Args...)
	for name, value := range server.Env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	return cmd
}

func TestMCPClientsWorkWithTheConfigurationThatSallyportPrints(t *testing.T) {
	gateway := startNode(t, everythingServer(t, modern))
	t.Setenv("SALLYPORT_TOKEN", gateway.token)
	for name, agent := range codingAgents {
		t.Run(name, func(t *testing.T) {
			installed := agent.install(t, gateway)
			if _, err := run(t, installed.env, "sh", "-c", installed.printed); err != nil {
				t.Fatal(err)
			}
			installed.finds(t)
		})
	}
	t.Run("Cursor", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), deadline)
		defer cancel()
		useStdio(ctx, t, gateway.cursorServer(ctx, t))
	})
	t.Run("TypeScript", func(t *testing.T) { gateway.runProgram(t, "ts", "client.mjs", "node") })
	t.Run("Go", func(t *testing.T) { gateway.runProgram(t, "go", "client.go", "go", "run") })
	t.Run("Python", func(t *testing.T) {
		if out, err := exec.CommandContext(t.Context(), "python3", "-c", "from mcp import Client").CombinedOutput(); err != nil {
			t.Skipf("python3 lacks version 2 of the package mcp: %v\n%s", err, tail(string(out), 1))
		}
		gateway.runProgram(t, "python", "client.py", "python3")
	})
}

// runProgram runs the example program that sallyport prints for an SDK.
func (n *node) runProgram(t *testing.T, client, file string, start ...string) {
	t.Helper()
	dir := t.TempDir()
	program := filepath.Join(dir, file)
	if err := os.WriteFile(program, []byte(n.settings(t, client)), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(nodeModules(t, ""), filepath.Join(dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	start = append(start, program, simpleTool)
	out, err := exec.CommandContext(t.Context(), start[0], start[1:]...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), simpleText) {
		t.Errorf("the program failed or did not print the tool's result: %v\n%s", err, out)
	}
}
