//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// vscodeSettings is VS Code's settings.json. It turns http.systemCertificates off, because VS Code otherwise ignores
// the test's CA in NODE_EXTRA_CA_CERTS.
const vscodeSettings = `{
  "http.systemCertificates": false,
  "extensions.autoCheckUpdates": false,
  "extensions.autoUpdate": false,
  "telemetry.telemetryLevel": "off",
  "workbench.enableExperiments": false,
  "workbench.startupEditor": "none",
  "workbench.secondarySideBar.defaultVisibility": "hidden"
}`

// vscodeToolPrefix is the prefix that VS Code adds to the names of the gateway's tools.
const vscodeToolPrefix = "mcp_sallyport_"

// vscode is a running code-server, the build of VS Code for browsers. Its window is a page in Chromium, but its MCP connections come from
// a Node.js process, as on the desktop. The scripts in the folder "vscode" simulate the user and the model.
type vscode struct {
	window     *process
	newTabs    io.Writer // Each URL that is written to newTabs, one per line, is opened in a new browser tab.
	toolCaller string    // toolCaller is the URL of the test's VS Code extension, which lists and calls tools on request.
}

// startVSCode starts VS Code with a project whose only MCP server is the gateway, and tells VS Code to connect to that server.
func startVSCode(t *testing.T, gateway *node) *vscode {
	t.Helper()
	chromium := findChromium(t)
	v := &vscode{toolCaller: "http://" + testnode.FreeAddr()}
	workbench := startCodeServer(t, gateway, v.toolCaller)
	input, newTabs, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()
	t.Cleanup(func() { newTabs.Close() })
	v.newTabs = newTabs
	v.window = typed(t, input, []string{"CHROMIUM=" + chromium, "WORKBENCH=" + workbench}, "node", "vscode/window.mjs")
	v.window.await(t, "the extension", func() error {
		_, err := v.listTools(t.Context())
		return err
	})
	return v
}

// startCodeServer starts code-server (VS Code for browsers), and returns the URL that opens the test's project in it.
func startCodeServer(t *testing.T, gateway *node, toolCaller string) string {
	t.Helper()
	nodejs := condaProgram(t, "code-server", "node")
	dir := t.TempDir()
	for name, content := range map[string]string{
		"data/User/settings.json":    vscodeSettings,
		"data/Machine/settings.json": vscodeSettings,
		"project/.vscode/mcp.json":   fmt.Sprintf(`{"servers": {"sallyport": {"type": "http", "url": %q}}}`, gateway.url+"/mcp"),
	} {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.CopyFS(dir+"/extensions/tool-caller", os.DirFS("vscode/extension")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			showVSCodeLogs(t, dir+"/data/logs")
		}
	})
	env := append(gateway.trusting(), "TOOL_CALLER_URL="+toolCaller, "XDG_DATA_HOME="+dir, "EXTENSIONS_GALLERY={}",
		"VSCODE_PROXY_URI=") // An empty VSCODE_PROXY_URI stops code-server from rewriting loopback links to go through its own proxy.
	address := testnode.FreeAddr()
	// The test starts code-server with Node.js directly. The wrapper script bin/code-server would not pass signals on, and could pick the
	// wrong version of Node.js.
	server := background(t, append(env, startRefusingProxy(t)...), nodejs, filepath.Join(nodejs, "../../share/code-server"),
		"--bind-addr", address, "--auth", "none", "--user-data-dir", dir+"/data", "--extensions-dir", dir+"/extensions",
		"--builtin-extensions-dir", t.TempDir(), "--disable-telemetry", "--disable-update-check", "--disable-workspace-trust", "--disable-proxy")
	server.awaitListener(t, address)
	return "http://" + address + "/?folder=" + url.QueryEscape(dir+"/project")
}

// startRefusingProxy keeps a program off the internet. It starts an HTTP proxy that refuses everything, and returns the environment
// variables that send all requests there, except those for loopback.
func startRefusingProxy(t *testing.T) []string {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Logf("refused a request for %s", r.Host)
		http.Error(w, "tests use only loopback", http.StatusForbidden)
	}))
	t.Cleanup(proxy.Close)
	return []string{
		"HTTP_PROXY=" + proxy.URL, "HTTPS_PROXY=" + proxy.URL, "NO_PROXY=127.0.0.1",
		"http_proxy=" + proxy.URL, "https_proxy=" + proxy.URL, "no_proxy=127.0.0.1",
	}
}

// showVSCodeLogs shows the logs of the extension host, which include VS Code's reasons for refreshing or dropping a token.
func showVSCodeLogs(t *testing.T, dir string) {
	files, _ := filepath.Glob(dir + "/*/exthost*/*.log")
	for _, file := range files {
		if log, err := os.ReadFile(file); err == nil {
			t.Logf("VS Code's %s:\n%s", filepath.Base(file), tail(string(log), 30))
		}
	}
}

func (v *vscode) askExtension(ctx context.Context, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, v.toolCaller+path, nil)
	if err != nil {
		return "", err
	}
	// The connection is not kept alive, because Node.js may close an idle connection just as the next request reuses it.
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("VS Code reports %q", body)
	}
	return string(body), err
}

func (v *vscode) listTools(ctx context.Context) ([]string, error) {
	names, err := v.askExtension(ctx, "/tools")
	return strings.Fields(strings.ReplaceAll(names, vscodeToolPrefix, "")), err
}

func (v *vscode) callTool(ctx context.Context, tool, arguments string) (string, error) {
	return v.askExtension(ctx, "/call?"+url.Values{"tool": {vscodeToolPrefix + tool}, "arguments": {arguments}}.Encode())
}

var openedLink = regexp.MustCompile(`(?m)^opened (.*)\n`)

func (v *vscode) openedLinks() (links []string) {
	for _, match := range openedLink.FindAllStringSubmatch(v.window.printed.String(), -1) {
		links = append(links, match[1])
	}
	return links
}

// finishSignIn simulates https://vscode.dev/redirect, VS Code's OAuth redirect URI. That page forwards the authorization code to the
// callback URL that VS Code put into the parameter "state".
func (v *vscode) finishSignIn(_ context.Context, redirect *url.URL) error {
	query := redirect.Query()
	// The state holds VS Code's callback URL, whose = and & are escaped twice, so it is unescaped a second time.
	callback, err := url.PathUnescape(query.Get("state"))
	if err != nil {
		return err
	}
	// The parameter "iss" goes before "code", because VS Code overlooks the authorization code if that is the first appended parameter.
	_, err = fmt.Fprintf(v.newTabs, "%s&iss=%s&code=%s\n", callback, url.QueryEscape(query.Get("iss")), url.QueryEscape(query.Get("code")))
	return err
}
