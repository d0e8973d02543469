package process

import (
	"fmt"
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
