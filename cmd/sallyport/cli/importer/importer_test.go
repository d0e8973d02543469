package importer

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// want is the expected result of importing a sample client configuration.
type want struct {
	// upstreams describes each imported upstream in the form "NAME URL HEADER=VALUE".
	upstreams []string
	skipped   []string
	// problems lists the expected problems, each in the form "SERVER: part of the message".
	problems []string
	missing  []string
}

func environ(values map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		value, ok := values[name]
		return value, ok
	}
}

func TestSampleConfigurationsAreImported(t *testing.T) {
	cases := map[string]struct {
		file, path string
		options    Options
		want       want
	}{
		"Claude Desktop": {
			file: "claude_desktop_config.json", path: "/home/ada/.config/Claude/claude_desktop_config.json",
			want: want{
				upstreams: []string{
					"accounting-eu https://accounting.example/mcp Authorization=Bearer canary-accounting",
					"crm https://crm.example/mcp X-Api-Key=canary-crm",
				},
				skipped:  []string{"filesystem: a program", "postgres: a program", "gateway: already goes through Sallyport"},
				problems: []string{"old: HTTP+SSE transport of 2024", "intranet: http://intranet.example:8080 is plain http"},
			},
		},
		"Claude Code": {
			file: "dot.claude.json", path: `C:\Users\ada\.claude.json`,
			options: Options{Env: environ(map[string]string{"GITHUB_TOKEN": "canary-github"})},
			want: want{
				upstreams: []string{
					"sentry https://mcp.sentry.example/mcp",
					"github https://api.github.example/mcp/ Authorization=Bearer canary-github",
				},
				problems: []string{"asana: HTTP+SSE", "search (project /home/ada/blog): ${SEARCH_BASE}"},
			},
		},
		"Claude Code without environment": {
			file: "dot.claude.json", path: "/home/ada/.claude.json",
			want: want{
				upstreams: []string{
					"sentry https://mcp.sentry.example/mcp",
					"github https://api.github.example/mcp/",
					"gh https://api.github.example/mcp/ Authorization=Bearer canary-default",
				},
				problems: []string{
					"asana: HTTP+SSE", "github (project /home/ada/shop): the header Authorization refers to ${GITHUB_TOKEN}",
					"search (project /home/ada/blog): ${SEARCH_BASE}",
				},
			},
		},
		"VS Code": {
			file: "vscode.mcp.json", path: ".vscode/mcp.json",
			want: want{
				upstreams: []string{
					"github https://api.githubcopilot.example/mcp/ plain X-Mcp-Toolsets=repos,issues",
					"docs https://docs.example/mcp",
					"local http://127.0.0.1:3845/mcp",
				},
				skipped:  []string{"perplexity: a program"},
				problems: []string{"GitHub: the header Authorization refers to ${input:github-token}", "legacy: HTTP+SSE"},
				missing:  []string{"github-token: GitHub token // classic"},
			},
		},
		"VS Code with answers": {
			file: "vscode.mcp.json", path: ".vscode/mcp.json",
			options: Options{Input: func(id string) (crypto.Secret, bool) { return crypto.SecretString("canary-" + id), true }},
			want: want{
				upstreams: []string{
					"github https://api.githubcopilot.example/mcp/ Authorization=Bearer canary-github-token plain X-Mcp-Toolsets=repos,issues",
					"docs https://docs.example/mcp",
					"local http://127.0.0.1:3845/mcp",
				},
				skipped:  []string{"perplexity: a program"},
				problems: []string{"legacy: HTTP+SSE"},
			},
		},
		"Cursor": {
			file: "cursor.json", path: "/home/ada/.cursor/mcp.json",
			options: Options{Env: environ(map[string]string{"VAULT_KEY": "canary-vault"})},
			want: want{
				upstreams: []string{
					"linear https://mcp.linear.example/mcp",
					"mcp-1password https://vault.example/mcp?tenant=7 X-Api-Key=canary-vault",
					"figma http://localhost:3845/sse",
				},
				skipped:  []string{"windows: a program"},
				problems: []string{"broken: user or password", "empty: neither", "odd: not a JSON object"},
			},
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			content, err := os.ReadFile(filepath.Join("testdata", c.file))
			if err != nil {
				t.Fatal(err)
			}
			result, err := Parse(content, c.path, c.options)
			if err != nil {
				t.Fatal(err)
			}
			checkResult(t, result, c.want)
		})
	}
}

func checkResult(t *testing.T, result Result, want want) {
	t.Helper()
	var upstreams []string
	for _, u := range result.Upstreams {
		line := u.Name + " " + u.URL
		if u.OAuth {
			line += strings.TrimRight(" OAuth "+strings.Join(u.Scopes, " "), " ")
		}
		for _, header := range slices.Sorted(maps.Keys(u.Headers)) {
			line += " " + header + "=" + u.Headers[header].ExposeString()
		}
		for _, header := range slices.Sorted(maps.Keys(u.PlainHeaders)) {
			line += " plain " + header + "=" + u.PlainHeaders[header]
		}
		upstreams = append(upstreams, line)
	}
	if !slices.Equal(upstreams, want.upstreams) {
		t.Errorf("upstreams:\n%s\nwant:\n%s", strings.Join(upstreams, "\n"), strings.Join(want.upstreams, "\n"))
	}
	var skipped, problems, missing []string
	for _, s := range result.Skipped {
		skipped = append(skipped, s.Server+": "+s.Reason)
	}
	for _, p := range result.Problems {
		problems = append(problems, p.Server+": "+p.Message)
	}
	for _, m := range result.Missing {
		missing = append(missing, m.ID+": "+m.Description)
	}
	checkLines(t, "skipped", skipped, want.skipped)
	checkLines(t, "problems", problems, want.problems)
	checkLines(t, "missing", missing, want.missing)
	checkNoSecret(t, result)
}

// checkLines compares got with want line by line. A line of want has the form "SERVER: TEXT", and matches a line about that
// server which contains the text.
func checkLines(t *testing.T, what string, got, want []string) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%s:\n%s\nwant:\n%s", what, strings.Join(got, "\n"), strings.Join(want, "\n"))
		return
	}
	for i := range got {
		server, part, _ := strings.Cut(want[i], ": ")
		if !strings.HasPrefix(got[i], server+": ") || !strings.Contains(got[i], part) {
			t.Errorf("%s: %q, want %q", what, got[i], want[i])
		}
	}
}

// checkNoSecret fails the test if printing the import's result reveals a secret. The secrets in the sample files contain the word "canary".
func checkNoSecret(t *testing.T, result Result) {
	t.Helper()
	replacement, err := result.Replacement("https://node.example:8443/")
	if err != nil {
		t.Fatal(err)
	}
	if all := fmt.Sprintf("%+v\n%#v\n%s", result, result, replacement); strings.Contains(all, "canary") {
		t.Errorf("the output leaks a secret:\n%s", all)
	}
}

func TestImportWarnsAboutServersThatMayNotWork(t *testing.T) {
	cases := map[string]struct{ server, note string }{
		"loopback":     {`{"url": "http://[::1]:80/mcp"}`, "on this machine"},
		"old address":  {`{"url": "https://a.example/v1/sse"}`, "ends in /sse"},
		"off":          {`{"url": "https://a.example/mcp", "disabled": true}`, "disabled in the client"},
		"OAuth client": {`{"url": "https://a.example/mcp", "auth": {"CLIENT_ID": "x"}}`, "OAuth client of its own"},
		"mcp-remote OIDC": {
			`{"command": "mcp-remote", "args": ["https://a.example/mcp", "--static-oauth-client-info", "{}"]}`, "OAuth client of its own",
		},
		"odd header":    {`{"command": "mcp-remote", "args": ["https://a.example/mcp", "--header", "${AUTH}"]}`, "not written as NAME: VALUE"},
		"package named": {`{"command": "npx", "args": ["-p", "mcp-remote", "mcp-remote", "https://a.example/sse"]}`, "ends in /sse"},
		"hidden tools": {
			`{"command": "pnpm", "args": ["dlx", "mcp-remote", "--ignore-tool", "delete*", "https://a.example/mcp"]}`, "--ignore-tool",
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			result, err := Parse([]byte(`{"mcpServers": {"a": `+c.server+`}}`), "", Options{})
			if err != nil {
				t.Fatal(err)
			}
			if len(result.Upstreams) != 1 {
				t.Fatalf("result = %+v, want one upstream", result)
			}
			if notes := strings.Join(result.Upstreams[0].Notes, "\n"); !strings.Contains(notes, c.note) {
				t.Errorf("notes = %q, want one with %q", notes, c.note)
			}
		})
	}
}

// The gateway stores an API key that is part of a URL as a hidden credential, so the importer has no reason to warn about it.
func TestAPIKeyInAServerURLIsImportedWithoutAWarning(t *testing.T) {
	result, err := Parse([]byte(`{"mcpServers": {"a": {"url": "https://a.example/mcp?api_key=${KEY:-canary}"}}}`), "", Options{})
	if err != nil || len(result.Upstreams) != 1 {
		t.Fatalf("Parse = %+v, %v; want one upstream", result, err)
	}
	if u := result.Upstreams[0]; u.URL != "https://a.example/mcp?api_key=canary" || len(u.Notes) > 0 || u.HasVariableInAddress {
		t.Errorf("upstream = %+v, want its URL unchanged and no notes", u)
	}
}

func TestImportReportsInvalidOrUnsupportedServerEntries(t *testing.T) {
	cases := map[string]struct{ server, problem string }{
		"web socket":         {`{"type": "ws", "url": "wss://a.example"}`, `transport "ws"`},
		"no URL":             {`{"url": "a.example/mcp"}`, "not an http or https URL"},
		"URL is a list":      {`{"url": []}`, "the address is not a string"},
		"headers are a list": {`{"url": "https://a.example", "headers": []}`, "headers are not a JSON object"},
		"header name":        {`{"url": "https://a.example", "headers": {"X A": "1"}}`, "not the name of a header"},
		"header value":       {`{"url": "https://a.example", "headers": {"X-A": "a\nb"}}`, "not allowed in a header"},
		"unresolved default": {`{"url": "https://a.example/${WHERE:-}"}`, ""},
		"nothing after it":   {`{"command": "npx", "args": ["mcp-remote"]}`, "without an address"},
		"env inside args": {
			`{"command": "npx", "args": ["mcp-remote", "https://a.example", "--header", "A:${B}"], "env": {"B": "${input:c}"}}`,
			"refers to ${input:c}",
		},
		"null":                {`null`, "not a JSON object"},
		"mcp-remote not http": {`{"command": "npx", "args": ["mcp-remote", "ftp://a.example"]}`, "not an http or https URL"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			result, err := Parse([]byte(`{"mcpServers": {"a": `+c.server+`}}`), "", Options{})
			if err != nil {
				t.Fatal(err)
			}
			if c.problem == "" {
				if len(result.Problems) > 0 {
					t.Errorf("problems = %+v, want none", result.Problems)
				}
				return
			}
			if len(result.Problems) != 1 || !strings.Contains(result.Problems[0].Message, c.problem) {
				t.Errorf("problems = %+v, want %q", result.Problems, c.problem)
			}
		})
	}
}

func TestImportRefusesInvalidClientConfigFiles(t *testing.T) {
	cases := map[string]struct{ content, err string }{
		"empty":               {"", "unexpected end"},
		"not JSON":            {"{\n  \"mcpServers\": {,}\n}", "line 2"},
		"not an object":       {"[]", "not a JSON object"},
		"no servers":          {`{"theme": "dark"}`, "no MCP servers"},
		"servers are a list":  {`{"servers": [1]}`, "must be an object keyed by name"},
		"comment without end": {"{\n\n/* x", "line 3"},
		"stray slash":         {`{"a": /}`, "line 1"},
		"deep":                {strings.Repeat("[", 65), "nested"},
		"two texts":           {`{"mcpServers": {}} {}`, "after top-level value"},
		"large":               {strings.Repeat(" ", maxFile+1), "larger than"},
		"many":                {`{"mcpServers": {` + manyServers(maxServers+1) + `}}`, "more than 1000 servers"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			_, err := Parse([]byte(c.content), "", Options{})
			if err == nil || !strings.Contains(err.Error(), c.err) {
				t.Errorf("error = %v, want one with %q", err, c.err)
			}
		})
	}
}

func manyServers(n int) string {
	var all []string
	for i := range n {
		all = append(all, fmt.Sprintf(`"s%d": {"command": "x"}`, i))
	}
	return strings.Join(all, ",")
}

func TestImportGeneratesAnMCPClientConfigThatPointsAtTheGateway(t *testing.T) {
	cases := map[string]struct{ content, path, want string }{
		"mcpServers": {
			`{"mcpServers": {"B <1>": {"url": "https://b.example/mcp"}, "a": {"url": "https://a.example/mcp"}, "x": {"command": "y"}}}`, "", `{
  "mcpServers": {
    "sallyport": {
      "command": "sallyport",
      "args": [
        "connect",
        "https://127.0.0.1:8443/mcp"
      ]
    }
  }
}
`,
		},
		"VS Code settings": {
			`{"mcp": {"servers": {"a": {"type": "http", "url": "https://a.example/mcp"}}}}`, "settings.json", `{
  "mcp": {
    "servers": {
      "sallyport": {
        "type": "stdio",
        "command": "sallyport",
        "args": [
          "connect",
          "https://127.0.0.1:8443/mcp"
        ]
      }
    }
  }
}
`,
		},
		"projects": {
			`{"projects": {"/p": {"mcpServers": {"a": {"url": "https://a.example/mcp"}}}, "/q": {"mcpServers": {"b": {"url": ` +
				`"https://a.example/mcp"}}}}}`, ".claude.json", `{
  "projects": {
    "/p": {
      "mcpServers": {
        "sallyport": {
          "command": "sallyport",
          "args": [
            "connect",
            "https://127.0.0.1:8443/mcp"
          ]
        }
      }
    },
    "/q": {
      "mcpServers": {
        "sallyport": {
          "command": "sallyport",
          "args": [
            "connect",
            "https://127.0.0.1:8443/mcp"
          ]
        }
      }
    }
  }
}
`,
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			result, err := Parse([]byte(c.content), c.path, Options{})
			if err != nil {
				t.Fatal(err)
			}
			got, err := result.Replacement("https://127.0.0.1:8443")
			if err != nil {
				t.Fatal(err)
			}
			if got != c.want {
				t.Errorf("replacement:\n%s\nwant:\n%s", got, c.want)
			}
			again, err := Parse([]byte(got), c.path, Options{})
			if err != nil || len(again.Upstreams) != 0 || len(again.Skipped) == 0 {
				t.Errorf("the replacement is read as %+v, %v; want servers that go through Sallyport already", again, err)
			}
		})
	}
}

var validName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,30}$`)

func TestUniqueNameNormalizesNamesAndNumbersDuplicates(t *testing.T) {
	taken := map[string]bool{}
	for _, c := range []struct{ server, want string }{
		{"GitHub", "github"},
		{"github", "github-2"},
		{"git_hub", "git-hub"},
		{"  My  Server! ", "my-server"},
		{"1password", "mcp-1password"},
		{"会計", "mcp"},
		{"", "mcp-2"},
		{strings.Repeat("long-", 10), "long-long-long-long-long-long-l"},
		{strings.Repeat("long-", 10), "long-long-long-long-long-long-2"},
		{strings.Repeat("x", 40), strings.Repeat("x", 31)},
		{strings.Repeat("x", 40), strings.Repeat("x", 29) + "-2"},
	} {
		got := uniqueName(c.server, taken)
		if got != c.want || !validName.MatchString(got) {
			t.Errorf("uniqueName(%q) = %q, want %q", c.server, got, c.want)
		}
	}
}

func TestClientConfigFilesAreFoundInDefaultLocations(t *testing.T) {
	home, project := t.TempDir(), t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	t.Setenv("XDG_CONFIG_HOME", filepath.Join(home, ".config"))
	t.Setenv("AppData", filepath.Join(home, "AppData"))

	places, err := Places(project)
	if err != nil || len(places) != 0 {
		t.Fatalf("Places = %v, %v; want none", places, err)
	}
	if _, _, err := ReadFirst(places, Options{}); err == nil || !strings.Contains(err.Error(), "name the file") {
		t.Errorf("error = %v, want one that says what to do", err)
	}

	config, err := os.UserConfigDir()
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []struct{ path, content string }{
		{filepath.Join(project, ".vscode", "mcp.json"), `{"servers": {}}`},
		{filepath.Join(project, ".cursor", "mcp.json"), `{`},
		{filepath.Join(config, "Claude", "claude_desktop_config.json"), `{"mcpServers": {"a": {"url": "https://a.example"}}}`},
		{filepath.Join(home, ".cursor", "mcp.json"), `{"mcpServers": {"b": {"url": "https://b.example"}}}`},
	} {
		if err := os.MkdirAll(filepath.Dir(file.path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file.path, []byte(file.content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	places, err = Places(project)
	if err != nil || len(places) != 4 {
		t.Fatalf("Places = %v, %v; want four", places, err)
	}
	place, result, err := ReadFirst(places, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if filepath.Base(place) != "claude_desktop_config.json" || len(result.Upstreams) != 1 || result.Upstreams[0].Name != "a" {
		t.Errorf("used %+v with %+v, want the file of Claude Desktop", place, result.Upstreams)
	}
	if _, _, err := ReadFirst(places[:2], Options{}); err == nil || !strings.Contains(err.Error(), places[0]) ||
		!strings.Contains(err.Error(), places[1]) {
		t.Errorf("error = %v, want what is wrong with both files", err)
	}
}

func FuzzParse(f *testing.F) {
	files, err := filepath.Glob("testdata/*.json")
	if err != nil || len(files) == 0 {
		f.Fatalf("found no fixtures (err %v)", err)
	}
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(content, file)
	}
	f.Add([]byte("{//\n\"servers\":{\"a\":{\"url\":\"https://a\",},/**/},}"), "mcp.json")
	f.Add([]byte("[mcp_servers.a]\nurl = \"https://a.example\""), "config.toml")
	f.Add([]byte("mcpServers: [{name: a, url: 'https://a.example', apiKey: '${{ secrets.A }}'}]"), "config.yaml")
	f.Fuzz(func(t *testing.T, content []byte, path string) {
		result, err := Parse(content, path, Options{})
		if err != nil {
			return
		}
		names := map[string]bool{}
		for _, u := range result.Upstreams {
			if !validName.MatchString(u.Name) || names[u.Name] {
				t.Errorf("the upstream name %q is invalid or duplicated", u.Name)
			}
			names[u.Name] = true
			if _, err := checkAddress(u.URL); err != nil {
				t.Errorf("the imported URL %q is invalid: %v", u.URL, err)
			}
		}
		replacement, err := result.Replacement("https://127.0.0.1:8443")
		if err != nil || (result.syntax == jsonSyntax && !json.Valid([]byte(replacement))) {
			t.Errorf("replacement = %q (err %v), want valid text in the input's syntax", replacement, err)
		}
	})
}
