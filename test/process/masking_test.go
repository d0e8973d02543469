package process

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestImportCommandStoresNonSecretHeadersAsPlainSettingsOnlyForNewUpstreams(t *testing.T) {
	t.Parallel()
	s, n := newServer(t), newNode(t)
	n.start()
	run := func(content string, args ...string) (status int, errOut string) {
		file := filepath.Join(t.TempDir(), "input.json")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		status, _, errOut = n.runCommand(append(args, file)...)
		return status, errOut
	}
	config := func(name, tools string) string {
		return fmt.Sprintf(`{"mcpServers": {%q: {"url": "%s?project=a", "headers": {"X-Api-Key": %q, "X-MCP-Tools": %q}}}}`,
			name, s.URL, upstreamSecret, tools)
	}
	existing := fmt.Sprintf(`{"apiVersion": "sallyport/v1", "kind": "Upstream", "metadata": {"name": "old"}, "spec": {"url": "%s?project=a",
		"credential": {"grant": "static", "headers": [{"name": "X-Api-Key", "value": %q}, {"name": "X-Mcp-Tools", "value": "echo"}]}}}`,
		s.URL, upstreamSecret)
	for _, step := range []struct {
		content string
		args    []string
		fails   bool
		want    string
	}{
		{config("u", "echo"), []string{"import"}, false, "X-Mcp-Tools is a plain setting"},
		{config("u", "echo"), []string{"import"}, false, "upstream/u unchanged"},
		{config("u", "slow"), []string{"import"}, true, "different plainHeaders"},
		{existing, []string{"apply", "--strict", "-f"}, false, "not masked in responses: project"},
		{config("old", "echo"), []string{"import"}, false, "upstream/old unchanged"},
	} {
		if status, errOut := run(step.content, step.args...); (status != 0) != step.fails || !strings.Contains(errOut, step.want) {
			t.Errorf("%s: exit status %d, want failure: %v, and %q in:\n%s", step.args, status, step.fails, step.want, errOut)
		}
	}
	out := n.mustRun("get", "upstream", "u", "-o", "yaml")
	if !strings.Contains(out, "X-Mcp-Tools: echo") || strings.Contains(out, upstreamSecret) {
		t.Errorf("get must show the plain header and not the key:\n%s", out)
	}
}

func TestKeyInTheURLsPathIsSealedByImportAndCreate(t *testing.T) {
	t.Parallel()
	const key = "fc-0a1b2c3d4e5f60718293a4b5c6d7e8f9"
	vendor := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request struct{ ID json.RawMessage }
		if json.NewDecoder(r.Body).Decode(&request) != nil || r.URL.Path != "/"+key+"/mcp" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"complete","supportedVersions":["2026-07-28"],"capabilities":{},`+
			`"tools":[],"content":[{"type":"text","text":"served at %s"}]}}`, request.ID, r.URL.Path)
	}))
	t.Cleanup(vendor.Close)
	n := newNode(t)
	n.start()
	run := func(want string, args ...string) {
		t.Helper()
		if _, out, errOut := n.runCommand(args...); !strings.Contains(out+errOut, want) || strings.Contains(out+errOut, key) {
			t.Errorf("%s: want %q and not the key in:\n%s%s", args, want, out, errOut)
		}
	}
	save := func(content string) string {
		file := filepath.Join(t.TempDir(), "input")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	config := func(name, path string) string {
		return save(fmt.Sprintf(`{"mcpServers": {%q: {"url": "%s/%s/mcp"}}}`, name, vendor.URL, path))
	}
	run("looks like a key, so it is a secret", "import", config("u", key))
	run("upstream/u unchanged", "import", config("u", key))
	run("/{key}/mcp", "get", "upstream", "u", "-o", "yaml")
	n.put(agent("A", "r"))
	n.put(permitAll("r"))
	token := save(n.mustRun("token", "issue", "--agent", "A"))
	run("served at /***", "call", "u/echo", "--token-file", token)
	if log, err := os.ReadFile(filepath.Join(n.dir, "raft", "raft.db")); err != nil || bytes.Contains(log, []byte(key)) {
		t.Errorf("the Raft log has the key in clear (err %v)", err)
	}
	run("the value of a variable", "import", config("regional", "${WHERE:-eu}"))

	run("sealed in spec.credential.path", "create", "upstream", "typed", "url="+vendor.URL+"/"+key+"/mcp", "credential.grant=none")
	run("served at /***", "call", "typed/echo", "--token-file", token)
}
