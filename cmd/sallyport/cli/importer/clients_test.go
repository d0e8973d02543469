package importer

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// MCP clients differ in how their configuration files describe a server with an API key, a server with OAuth, and a local program.
func TestImportReadsTheConfigFormatOfEverySupportedClient(t *testing.T) {
	const (
		key   = "tickets https://tickets.example/mcp Authorization=Bearer canary"
		login = "calendar https://calendar.example/mcp OAuth"
	)
	local := []string{"files: a program"}
	for name, c := range map[string]struct {
		path, content string
		want          want
		// replacement is the expected client configuration after the import, which points at the gateway. Whitespace is left out.
		replacement string
	}{
		"Codex": {
			"/home/ada/.codex/config.toml", `
model = "gpt"
[mcp_servers.tickets]
url = "https://tickets.example/mcp"
bearer_token_env_var = "KEY"
enabled_tools = ["read"]
[mcp_servers.search]
url = "https://search.example/mcp"
http_headers = { "X-Region" = "eu" }
env_http_headers = { "X-Key" = "KEY" }
[mcp_servers.calendar]
url = "https://calendar.example/mcp"
scopes = ["events"]
[mcp_servers.files]
command = "npx"
args = ["files", "canary"]
`,
			want{upstreams: []string{login + " events", "search https://search.example/mcp X-Key=canary plain X-Region=eu", key}, skipped: local},
			`[mcp_servers.sallyport]command="sallyport"args=["connect","https://node.example/mcp"]`,
		},
		"Goose": {
			"config.yaml", `
extensions:
  developer: {type: builtin, name: developer, enabled: true}
  tickets:
    type: streamable_http
    uri: https://tickets.example/mcp
    headers: {Authorization: Bearer $KEY}
    env_keys: [KEY]
  files: {type: stdio, cmd: npx, args: [canary], envs: {}}
`,
			want{upstreams: []string{key}, skipped: []string{"developer: built into the client", local[0]}},
			`extensions:sallyport:name:sallyporttype:stdiocmd:sallyportargs:-connect-https://node.example/mcpenabled:true`,
		},
		"Continue": {
			"tools.yaml", `
name: Tools
mcpServers:
  - {name: Tickets, type: streamable-http, url: https://tickets.example/mcp, apiKey: "${{ secrets.KEY }}"}
  - name: search
    url: https://search.example/mcp
    requestOptions: {headers: {X-Org: 007}}
  - {name: files, command: npx, args: [canary]}
`,
			want{upstreams: []string{key, "search https://search.example/mcp plain X-Org=007"}, skipped: local},
			`mcpServers:-name:sallyportcommand:sallyportargs:-connect-https://node.example/mcp`,
		},
		"Gemini CLI": {
			".gemini/settings.json", `{"mcp": {"excluded": ["x"]}, "mcpServers": {
				"tickets": {"httpUrl": "https://tickets.example/mcp", "headers": {"Authorization": "Bearer $KEY"}},
				"calendar": {"httpUrl": "https://calendar.example/mcp",
					"oauth": {"enabled": true, "clientSecret": "canary", "scopes": ["a", "b"]}, "headers": {"X-P": "canary"}},
				"files": {"command": "python", "args": ["canary"], "env": {"A": "$KEY"}}}}`,
			want{upstreams: []string{key, login + " a b"}, skipped: local},
			`{"mcpServers":{"sallyport":{"command":"sallyport","args":["connect","https://node.example/mcp"]}}}`,
		},
		"Windsurf and Antigravity": {
			"mcp_config.json",
			`{"mcpServers": {"tickets": {"serverUrl": "https://tickets.example/mcp", "headers": {"Authorization": "Bearer ${file:~/key}"}}}}`,
			want{upstreams: []string{key}},
			"",
		},
		"Cline": {
			"cline_mcp_settings.json", `{"mcpServers": {
				"tickets": {"type": "streamableHttp", "url": "https://tickets.example/mcp", "headers": {"Authorization": "Bearer ${env:KEY}"},
					"autoApprove": ["x"]},
				"calendar": {"transport": {"type": "streamableHttp", "url": "https://calendar.example/mcp"},
					"oauthClient": {"clientId": "c", "clientSecret": "canary"}}}}`,
			want{upstreams: []string{key, login}},
			"",
		},
		"Copilot in JetBrains": {
			"mcp.json",
			`{"servers": {"tickets": {"url": "https://tickets.example/mcp", "requestInit": {"headers": {"Authorization": "Bearer canary"}}}}}`,
			want{upstreams: []string{key}},
			`{"servers":{"sallyport":{"type":"stdio","command":"sallyport","args":["connect","https://node.example/mcp"]}}}`,
		},
		"Copilot CLI, without a container": {
			".mcp.json",
			`{"tickets": {"type": "http", "url": "https://tickets.example/mcp", "headers": {"Authorization": "Bearer $KEY"}, "tools": ["*"]},
				"files": {"type": "local", "command": "npx canary"}}`,
			want{upstreams: []string{key}, skipped: local},
			`{"sallyport":{"command":"sallyport","args":["connect","https://node.example/mcp"]}}`,
		},
		"Zed": {
			"settings.json", `{"theme": "dark", "context_servers": {
				"tickets": {"url": "https://tickets.example/mcp", "headers": {"Authorization": "Bearer canary"}},
				"wiki": {"command": {"path": "npx", "args": ["-y", "mcp-remote", "https://wiki.example/mcp"], "env": {"A": "canary"}}},},}`,
			want{upstreams: []string{key, "wiki https://wiki.example/mcp"}},
			`{"context_servers":{"sallyport":{"command":"sallyport","args":["connect","https://node.example/mcp"]}}}`,
		},
		"opencode": {
			"opencode.jsonc", `{"mcp": { // servers
				"tickets": {"type": "remote", "url": "https://tickets.example/mcp", "oauth": false, "headers": {"Authorization": "Bearer {env:KEY}"}},
				"vault": {"type": "remote", "url": "https://vault.example/mcp", "headers": {"X-Key": "{file:~/key}"}},
				"calendar": {"type": "remote", "url": "https://calendar.example/mcp", "oauth": {"scope": "a b"}},
				"files": {"type": "local", "command": ["npx", "canary"], "enabled": false}}}`,
			want{upstreams: []string{key, "vault https://vault.example/mcp X-Key=canary", login + " a b"}, skipped: local},
			`{"mcp":{"sallyport":{"type":"local","command":["sallyport","connect","https://node.example/mcp"],"enabled":true}}}`,
		},
		"opencode 2": {
			"opencode.json",
			`{"mcp": {"timeout": 5, "servers": {"tickets": {"type": "remote", "url": "https://tickets.example/mcp", "headers": ` +
				`{"Authorization": "Bearer {env:KEY}"}}}}}`,
			want{upstreams: []string{key}},
			`{"mcp":{"servers":{"sallyport":{"type":"local","command":["sallyport","connect","https://node.example/mcp"],"enabled":true}}}}`,
		},
		"VS Code, one key": {
			"settings.json",
			`{"editor.tabSize": 2, "mcp.servers": {"tickets": {"type": "http", "url": "https://tickets.example/mcp", "headers": ` +
				`{"Authorization": "Bearer canary"}}}}`,
			want{upstreams: []string{key}},
			`{"mcp.servers":{"sallyport":{"type":"stdio","command":"sallyport","args":["connect","https://node.example/mcp"]}}}`,
		},
		"dev container": {
			"devcontainer.json",
			`{"customizations": {"vscode": {"extensions": ["a.b"], "mcp": {"servers": {"tickets": {"url": ` +
				`"https://tickets.example/mcp", "headers": {"Authorization": "Bearer canary"}}}}}}}`,
			want{upstreams: []string{key}},
			"",
		},
		"a line as the command": {
			".cursor/mcp.json", `{"mcpServers": {
				"tickets": {"command": "npx -y mcp-remote@latest \"https://tickets.example/mcp\" --header 'Authorization: Bearer canary'", "args": []},
				"calendar": {"command": "npx", "args": ["mcp-remote https://calendar.example/mcp --header Authorization:${AUTH}"],
					"env": {"AUTH": "Bearer ${KEY}"}},
				"gateway": {"command": "C:\\Program Files\\sallyport.exe", "args": ["connect", "https://gateway.example/mcp"]},
				"files": {"command": "npx -y files --key canary"}}}`,
			want{
				upstreams: []string{key, "calendar https://calendar.example/mcp Authorization=Bearer canary"},
				skipped:   []string{"gateway: already goes through Sallyport", local[0]},
			},
			"",
		},
		"nothing in one container": {
			"mcp.json",
			`{"servers": {}, "mcpServers": {"tickets": {"url": " https://tickets.example/mcp\u00a0", "headers": {"Authorization": ` +
				`"Bearer ${KEY:-}"}}}}`,
			want{upstreams: []string{key}},
			"",
		},
	} {
		t.Run(name, func(t *testing.T) {
			result, err := Parse([]byte(c.content), c.path, Options{Env: environ(
				map[string]string{"KEY": "canary"},
			), File: func(path string) ([]byte, error) {
				if path != "~/key" {
					return nil, errors.New("another file")
				}
				return []byte("canary\n"), nil
			}})
			if err != nil {
				t.Fatal(err)
			}
			checkResult(t, result, c.want)
			// The following clients each have their own configuration format, so the importer must name the client when it reports the format.
			own := []string{"Codex", "Goose", "Continue", "Zed", "opencode"}
			if client := strings.Fields(name)[0]; slices.Contains(own, client) && !strings.Contains(result.Form, client) {
				t.Errorf("the file was recognized as the format of %s, want %s", result.Form, client)
			}
			got, err := result.Replacement("https://node.example")
			if err != nil || (c.replacement != "" && strings.Join(strings.Fields(got), "") != c.replacement) {
				t.Errorf("replacement = %s (err %v), want %s", got, err, c.replacement)
			}
			again, err := Parse([]byte(got), c.path, Options{})
			if err != nil || len(again.Upstreams) != 0 || len(again.Skipped) == 0 ||
				!strings.Contains(again.Skipped[0].Reason, "already goes through Sallyport") {
				t.Errorf("importing the replacement = %+v, %v, want it skipped as already using Sallyport", again, err)
			}
		})
	}
}

// Clients write references to variables as $TOKEN, {env:TOKEN}, %TOKEN% and so on. The importer must not store such a reference as the
// secret, nor mistake a password that contains "$" for a reference.
func TestVariableReferencesAreRecognizedInEachClientsSyntax(t *testing.T) {
	for value, want := range map[string]string{
		"Bearer $TOKEN": "refers to ${TOKEN}", "{env:TOKEN}": "refers to ${env:TOKEN}", "%TOKEN%": "refers to ${TOKEN}",
		"k9$SECRET4711PART":    "refers to a variable ($NAME or %NAME%) within its text,",
		"${TOKEN:-}":           "refers to ${TOKEN}",
		"${{ secrets.TOKEN }}": "refers to ${TOKEN}", "pa$$word$1": "", "50%25%AB%CD": "", "{x}": "", "$ecret": "",
	} {
		result, err := Parse([]byte(`{"mcpServers": {"a": {"url": "https://a.example", "headers": {"X-Key": "`+value+`"}}}}`), "", Options{})
		switch {
		case err != nil:
			t.Fatal(err)
		case want == "" && (len(result.Problems) > 0 || result.Upstreams[0].Headers["X-Key"].ExposeString() != value),
			want != "" && (len(result.Upstreams) != 1 || len(result.Problems) != 1 || !strings.Contains(result.Problems[0].Message, want)):
			t.Errorf("%s: %+v; want %q", value, result, want)
		}
	}
}

func TestYAMLValuesAreImportedAsWritten(t *testing.T) {
	const file = "mcpServers:\n- uses: owner/block\n- {name: a, url: 'https://a.example', headers: {X-Version: 2.10}}\n"
	result, err := Parse([]byte(file), "config.yaml", Options{})
	if err != nil || len(result.Upstreams) != 1 || result.Upstreams[0].PlainHeaders["X-Version"] != "2.10" {
		t.Fatalf("Parse = %+v, %v; want one upstream with X-Version 2.10", result, err)
	}
	if named := fmt.Sprint(result.Problems, result.Skipped); !strings.Contains(named, "owner/block") {
		t.Errorf("the entry that cannot be read is not named: %s", named)
	}
}
