//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/idp"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

func startHost(t *testing.T, n *node, file string, env ...string) *process {
	t.Helper()
	p := background(t, env, n.program, "host", file)
	if _, err := p.AwaitLine(p.printed, "serving at"); err != nil {
		t.Fatal(err)
	}
	return p
}

const stdioClientConfig = `{"mcpServers": {
  "files": {"command": "mcp-server-filesystem", "args": [%q]},
  "memory": {"command": "mcp-server-memory", "env": {"MEMORY_FILE_PATH": %q}},
  "everything": {"command": "mcp-server-everything", "env": {"GREETING": "from-env"}}
}}`

func TestHostCommandRunsImportedStdioServers(t *testing.T) {
	t.Parallel()
	n := launchNode(t, "start", "--bootstrap")
	dir := t.TempDir()
	address := "http://" + testnode.FreeAddr()
	n.readAdmin(t)
	config := writeTemp(t, "mcp.json", fmt.Sprintf(stdioClientConfig, dir, filepath.Join(dir, "memory.jsonl")))
	hostFile := filepath.Join(t.TempDir(), "host.yaml")
	n.sallyport(t, "import", config, "--host", address, "--host-file", hostFile)
	startHost(t, n, hostFile, "STATE_DIRECTORY="+t.TempDir())
	n.apply(t, `{apiVersion: sallyport/v1, kind: Agent, metadata: {name: Desk}}
---
{apiVersion: sallyport/v1, kind: Policy, metadata: {name: desk}, spec: {cedar: 'permit (principal == Agent::"Desk", action, resource);'}}`)
	token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "Desk"))
	for _, e := range []era{modern, legacy} {
		for _, call := range [][3]string{
			{"files", "list_allowed_directories", filepath.Base(dir)}, {"memory", "read_graph", "entities"}, {"everything", "get-env", "from-env"},
		} {
			if got, err := n.ask(t.Context(), e, call[0], token, call[1]); err != nil || !strings.Contains(got, call[2]) {
				t.Errorf("%s/%s in %s returned %q (err %v), want %q", call[0], call[1], e, got, err, call[2])
			}
		}
	}
	direct, err := http.NewRequestWithContext(t.Context(), http.MethodPost, address+"/memory", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := bearing{http.DefaultTransport, token}.RoundTrip(direct)
	if err != nil {
		t.Fatal(err)
	}
	if resp.Body.Close(); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("a call with a gateway token that bypasses the gateway got status %d, want 401", resp.StatusCode)
	}
}

const brokenHost = `
url: %s
gateway: %s
gatewayCA: %s
metricsListen: %s
servers:
  memory: {command: %s}
`

func TestBrokenStdioServerIsReportedUntilItsConfigIsFixed(t *testing.T) {
	t.Parallel()
	n := launchNode(t, "start", "--bootstrap")
	address := "http://" + testnode.FreeAddr()
	metrics := testnode.FreeAddr()
	n.readAdmin(t)
	file := filepath.Join(t.TempDir(), "host.yaml")
	config := writeTemp(t, "mcp.json", `{"mcpServers": {"memory": {"command": "false"}}}`)
	n.sallyport(t, "import", config, "--host", address, "--host-file", file)
	write := func(command string) {
		if err := os.WriteFile(file, fmt.Appendf(nil, brokenHost, address, n.url, n.CAFile(), metrics, command), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("[sh, -c, exit 1]")
	host := startHost(t, n, file)
	n.apply(t, `{apiVersion: sallyport/v1, kind: Agent, metadata: {name: Desk}}
---
{apiVersion: sallyport/v1, kind: Policy, metadata: {name: desk}, spec: {cedar: 'permit (principal, action, resource);'}}`)
	token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "Desk"))
	doctor := func() string {
		env := []string{"SALLYPORT_ADDR=" + n.url, "SALLYPORT_TOKEN=" + n.admin, "SALLYPORT_CACERT=" + n.CAFile()}
		// The error is ignored, because `sallyport doctor` exits with 3 when it finds a problem, as this test expects it to.
		printed, _ := run(t, env, n.program, "doctor")
		return printed
	}

	if _, err := n.ask(t.Context(), modern, "memory", token, "read_graph"); err == nil {
		t.Fatal("a call of the broken server succeeded")
	}
	if got := doctor(); !strings.Contains(got, "FAILING  upstream/memory") || !strings.Contains(got, "every start") {
		t.Errorf("doctor printed:\n%s\nwant upstream/memory to be failing", got)
	}
	resp, err := http.Get("http://" + metrics + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got, err := io.ReadAll(resp.Body); !strings.Contains(string(got), `sallyport_host_server_failing{server="memory"} 1`) {
		t.Errorf("got the metrics %s (err %v), want memory to be failing", got, err)
	}

	write("mcp-server-memory")
	if err := host.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	if _, err := host.AwaitLine(host.printed, "file was reloaded"); err != nil {
		t.Fatal(err)
	}
	if _, err := n.ask(t.Context(), modern, "memory", token, "read_graph"); err != nil {
		t.Fatal(err)
	}
	if got := doctor(); strings.Contains(got, "FAILING  upstream/memory") {
		t.Errorf("doctor printed:\n%s\nwant the condition to have cleared", got)
	}
}

// perUserHost is a configuration template for `sallyport host`, with one server process for each user. Each process writes its PID to a
// file named after the user's API key. The short lease spares the test a five-minute wait for a revoked user's process to stop.
const perUserHost = `
url: %s
gateway: %s
gatewayCA: %s
lease: 20s
servers:
  memory:
    command: [sh, -c, 'echo $$ > "$USER_KEY"; exec mcp-server-memory']
    dir: %[4]s
    env: {MEMORY_FILE_PATH: "%[4]s/{caller}.jsonl"}
    secrets: {USER_KEY: X-Api-Key}
`

const perUserResources = `
{apiVersion: sallyport/v1, kind: Cluster, metadata: {name: default}, spec: {publicURL: %q}}
---
{apiVersion: sallyport/v1, kind: IdentityProvider, metadata: {name: corp}, spec: {issuer: %q, clientID: sallyport, clientSecret: %q}}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: memory}
spec: {url: "%s/memory", credential: {grant: static, eachUser: true, header: {name: X-Api-Key}, assertion: {}}}
---
{apiVersion: sallyport/v1, kind: Agent, metadata: {name: Desk}}
---
{apiVersion: sallyport/v1, kind: Policy, metadata: {name: all}, spec: {cedar: 'permit (principal, action, resource);'}}
`

func TestRevokingAUserStopsOnlyTheirStdioServer(t *testing.T) {
	t.Parallel()
	n := launchNode(t, "start", "--bootstrap")
	dir := t.TempDir()
	address := "http://" + testnode.FreeAddr()
	n.readAdmin(t)
	corp, err := idp.Start(context.WithoutCancel(t.Context()), idp.Config{
		Clients: []idp.Client{{ID: "sallyport"}}, People: []idp.Person{{Subject: "ada"}, {Subject: "bob"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(corp.Close)
	corp.AllowRedirect("sallyport", n.url+"/callback")
	n.apply(t, fmt.Sprintf(perUserResources, n.url, corp.Issuer(), corp.ClientSecret("sallyport").ExposeString(), address))
	host := startHost(t, n, writeTemp(t, "host.yaml", fmt.Sprintf(perUserHost, address, n.url, n.CAFile(), dir)))

	pids := map[string]int{}
	// Revoking Ada must later stop only her process. Bob's is started first, so that a bug that expires both would stop his first.
	for _, name := range []string{"bob", "ada"} {
		user := newPerson(t, n, "corp", name)
		if err := user.enter(t.Context(), n.url+"/connect/memory", "key-of-"+name); err != nil {
			t.Fatal(err)
		}
		token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "Desk", "--user", user.user()))
		if _, err := n.ask(t.Context(), modern, "memory", token, "read_graph"); err != nil {
			t.Fatal(err)
		}
		var pid int
		text, err := os.ReadFile(filepath.Join(dir, "key-of-"+name))
		if _, scanErr := fmt.Sscan(string(text), &pid); scanErr != nil {
			t.Fatalf("no process got the key of %s: %v", name, errors.Join(err, scanErr))
		}
		pids[name] = pid
	}
	isRunning := func(name string) bool { return syscall.Kill(pids[name], 0) == nil }
	if pids["ada"] == pids["bob"] || !isRunning("ada") {
		t.Fatalf("got the processes %v, want a running one for each user", pids)
	}
	n.sallyport(t, "revoke", "user", "corp#ada")
	host.await(t, "the end of Ada's process", func() error {
		if isRunning("ada") {
			return errors.New("the process is still running")
		}
		return nil
	})
	if !isRunning("bob") {
		t.Error("Bob's process ended too, want it kept by the gateway's fresh assertions")
	}
	if host.end(t, syscall.SIGTERM); isRunning("bob") {
		t.Error("Bob's process outlived the host")
	}
}
