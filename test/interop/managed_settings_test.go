//go:build interop && linux

package interop

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// usersServers is a user's own configuration, with two endpoints of the gateway, another URL and a stdio server.
const usersServers = `{"mcpServers": {
  "all": {"type": "http", "url": "%[1]s/mcp", "headers": {"Authorization": "Bearer %[2]s"}},
  "one": {"type": "http", "url": "%[1]s/mcp/everything", "headers": {"Authorization": "Bearer %[2]s"}},
  "direct": {"type": "http", "url": %[3]q},
  "local": {"type": "stdio", "command": "mcp-server-memory", "args": []}
}}`

// usersAllowlist is the user's own list. It has all of those servers, and must not extend the managed list.
const usersAllowlist = `{"allowedMcpServers": [{"serverUrl": "%s/*"}, {"serverUrl": %q}, {"serverCommand": ["mcp-server-memory"]}]}`

// managedClient is a client that reads managed settings from /etc.
type managedClient struct {
	folder, managed   string // These are the client's folder in /etc, and the settings to put there.
	servers, settings string // These are the user's files, relative to the home directory.
	// connect runs the client, and returns the names of the servers that it uses.
	connect func(*testing.T, laptop) []string
}

func TestGuideMakesTheGatewayTheOnlyServer(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("unshare", "--map-root-user", "--mount", "true").CombinedOutput(); err != nil {
		t.Skipf("this test needs user and mount namespaces: %v: %s", err, out)
	}
	direct := everythingServer(t, modern)
	gateway := startNode(t, direct)
	g := readGuide(t, "only-the-gateway.md")
	managed := g.blocks(t, "json", "https://gateway.example", gateway.url)
	if len(managed) != 2 {
		t.Fatalf("%s has %d JSON blocks, want one for each of two clients", g.Path, len(managed))
	}
	for name, client := range map[string]managedClient{
		"Claude Code": {"claude-code", managed[0], ".claude.json", ".claude/settings.json", connectClaudeCode},
		"Copilot CLI": {"github-copilot", managed[1], ".copilot/mcp-config.json", ".copilot/settings.json", connectCopilot},
	} {
		t.Run(name, func(t *testing.T) {
			if !strings.Contains(g.Prose, "`/etc/"+client.folder+"`") {
				t.Errorf("%s does not name /etc/%s", g.Path, client.folder)
			}
			l := laptop{home: t.TempDir(), etc: t.TempDir(), caFile: gateway.CAFile()}
			writeBelow(t, l.home, client.servers, fmt.Sprintf(usersServers, gateway.url, gateway.token, direct))
			writeBelow(t, l.home, client.settings, fmt.Sprintf(usersAllowlist, gateway.url, direct))
			if got, want := client.connect(t, l), []string{"all", "direct", "local", "one"}; !slices.Equal(got, want) {
				t.Fatalf("without managed settings, the client uses the servers %q, want %q", got, want)
			}
			writeBelow(t, l.etc, client.folder+"/managed-settings.json", client.managed)
			if got, want := client.connect(t, l), []string{"all", "one"}; !slices.Equal(got, want) {
				t.Errorf("with managed settings, the client uses the servers %q, want %q", got, want)
			}
		})
	}
}

// laptop holds the temporary directories that a client sees as its home and as /etc.
type laptop struct{ home, etc, caFile string }

// run runs a program in a mount namespace of its own, so that the machine's /etc stays unchanged.
func (l laptop) run(t *testing.T, env []string, program ...string) string {
	t.Helper()
	const script = `mount --bind "$0" /etc && cd && exec "$@"`
	env = slices.Concat(env, []string{"HOME=" + l.home, "NODE_EXTRA_CA_CERTS=" + l.caFile})
	printed, err := run(t, env, "unshare", append([]string{"--map-root-user", "--mount", "sh", "-c", script, l.etc}, program...)...)
	if err != nil {
		t.Fatalf("%s failed: %v\n%s", program[0], err, printed)
	}
	return printed
}

func connectClaudeCode(t *testing.T, l laptop) []string {
	claude := codingAgents["Claude Code"]
	return findNames(`(?m)^(\w+): .*Connected`, l.run(t, claude.env, nodeModules(t, claude.program), "mcp", "list"))
}

// connectCopilot sends a prompt to a stub model, which needs no GitHub account, and reads the servers from the names of the offered tools.
func connectCopilot(t *testing.T, l laptop) []string {
	requests := &testnode.Output{}
	model := serve(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(requests, r.Body) // The body is already in memory.
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, completion, "1", `{"role": "assistant", "content": "Hello"}`, "stop")
	})
	env := []string{"COPILOT_OFFLINE=true", "COPILOT_AUTO_UPDATE=false", "COPILOT_PROVIDER_BASE_URL=" + model, "COPILOT_MODEL=stub"}
	l.run(t, env, nodeModules(t, "@github/copilot-linux-x64/copilot"), "--prompt", "Hello", "--stream", "off")
	return findNames(`"name":"(\w+)-\w*(?:`+simpleTool+`|read_graph)"`, requests.String())
}

// findNames returns the distinct matches of a pattern's group, sorted.
func findNames(pattern, text string) []string {
	names := map[string]bool{}
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		names[match[1]] = true
	}
	return slices.Sorted(maps.Keys(names))
}

func writeBelow(t *testing.T, dir, name, content string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
		t.Fatal(err)
	}
}
