package importer

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/host"
)

func parseForHost(t *testing.T, entry string, edits ...func(*Options)) Result {
	t.Helper()
	env := func(name string) (string, bool) { return "canary-of-" + name, name != "UNSET" }
	options := Options{Env: env, Host: Host{URL: "https://host.example/", Isolation: true}}
	for _, edit := range edits {
		edit(&options)
	}
	result, err := Parse([]byte(`{"mcpServers": {"My Tool": `+entry+`}}`), "mcp.json", options)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func TestStdioEntryIsImportedAsAHostedServer(t *testing.T) {
	result := parseForHost(t, `{"command": "cmd", "args": ["/c", "npx", "-y", "tool"], "env": {
		"API_KEY": "${KEY}", "PIN_CODE_KEY": "1234", "DB": "a\nb", "PORT": "80", "FILE": "{home}/a.json",
		"NODE_OPTIONS": "--x", "GONE": "${UNSET}"}}`)
	if len(result.Upstreams) != 1 || len(result.Problems) != 1 {
		t.Fatalf("got %+v, want one upstream, and one problem for GONE", result)
	}
	u := result.Upstreams[0]
	want := &host.Server{
		Command: []string{"npx", "-y", "tool"},
		Env:     map[string]string{"PORT": "80", "FILE": "{home}/a.json", "NODE_OPTIONS": "--x"},
		Secrets: map[string]string{"API_KEY": "X-Env-Api-Key", "DB": "X-Env-Db", "PIN_CODE_KEY": "X-Env-Pin-Code-Key"},
	}
	if !reflect.DeepEqual(u.Program, want) || u.URL != "https://host.example/my-tool" {
		t.Errorf("got %+v at %s, want %+v at https://host.example/my-tool", u.Program, u.URL, want)
	}
	key, lines := u.Headers["X-Env-Api-Key"].ExposeString(), u.Headers["X-Env-Db"].ExposeString()
	if key != "canary-of-KEY" || lines != "=?base64?YQpi?=" {
		t.Errorf("got the secrets %q and %q, want the variable's value and two lines in Base64", key, lines)
	}
}

func TestImportKeepsSecretEnvironmentValuesOutOfTheHostConfig(t *testing.T) {
	result := parseForHost(t, `{"command": "uvx", "args": ["tool"], "env": {"LD_API_KEY": "canary",
		"UV_INDEX_URL": "https://me:canary@index.example", "npm_config_registry": "https://index.example/npm-remote"}}`)
	got := fmt.Sprint(result.Problems)
	if len(result.Upstreams) != 1 || !strings.Contains(got, "UV_INDEX_URL") || strings.Contains(got, "canary") {
		t.Fatalf("got %d upstreams and the problems %s, want one, and a report of UV_INDEX_URL without its value", len(result.Upstreams), got)
	}
	want := &host.Server{
		Command: []string{"uvx", "tool"}, Env: map[string]string{"npm_config_registry": "https://index.example/npm-remote"},
		Secrets: map[string]string{"LD_API_KEY": "X-Env-Ld-Api-Key"},
	}
	if got := result.Upstreams[0].Program; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestSecretsInArgumentsAreReportedWithoutTheirValue(t *testing.T) {
	// Each key lists a program's arguments, separated by "|". Its value says which argument must be reported as a secret, if any.
	for line, want := range map[string]string{
		"--api-key|canary": "argument 2 ",
		"-u|admin:canary":  "argument 2 ",
		"-p|S3canary!":     "argument 2 ",
		"-p|8080|-p|@scope/server@1.2|-p|/etc/hosts":                "",
		"--user=1000:1000|-u|https://x.example":                     "",
		"-y|--token=canary":                                         "argument 2 ",
		"run|-e|SLACK_TOKEN=canary":                                 "argument 3 ",
		"--env=API_KEY=canary":                                      "argument 1 ",
		"postgres://me:canary@db/app":                               "argument 1 ",
		"https://x.example/?api_key=canary":                         "argument 1 ",
		`--config|{"apiKey": "canary"}`:                             "argument 2 ",
		"-c|tool --password canary":                                 "argument 2 ",
		"ghp_canarycanarycanary":                                    "argument 1 ",
		"canary0123456789abcdef0123456789":                          "argument 1 ",
		"${GITHUB_TOKEN}|${DB}":                                     "argument 1 and 2 ",
		"run|-e|GITHUB_TOKEN|mcp/keycloak:1.2":                      "",
		"--max-tokens|100|--key-file|/etc/hosts":                    "",
		"--no-auth|--verbose|https://x.example":                     "",
		"-y|@auth0/auth0-mcp-server|run":                            "",
		"https://x.example/canary" + strings.Repeat("1a", 16):       "argument 1 ",
		"start|dbapi_canary7k2m9q4w1e8r5t3y6u0":                     "argument 2 ",
		"-t|canaryAbCd3fGh1jKlMn":                                   "argument 2 ",
		"/canary7k2m9q4w1e8r5t3y6u0+a=":                             "argument 1 ",
		"123e4567-e89b-12d3-a456-426614174000":                      "argument 1 ",
		`--config|"{\"apiKey\":\"canary\"}"`:                        "argument 2 ",
		"--config=%7B%22apiKey%22%3A%22canary%22%7D":                "argument 1 ",
		"--tenant-id|123e4567-e89b-12d3-a456-426614174000":          "",
		"git+https://x.example/a@" + strings.Repeat("1a", 20):       "",
		"@modelcontextprotocol/server-sequentialthinking@2026.8.31": "",
		"a@sha256:" + strings.Repeat("ab", 32):                      "",
	} {
		args, _ := json.Marshal(strings.Split(line, "|"))
		result := parseForHost(t, fmt.Sprintf(`{"command": "tool", "args": %s, "env": {"DB": "canary"}}`, args))
		got := fmt.Sprint(result.Problems)
		if (len(result.Upstreams) == 1) != (want == "") || !strings.Contains(got, want) || strings.Contains(got, "canary") {
			t.Errorf("%s: got %d upstreams and the problems %s, want a report of %q without its value", line, len(result.Upstreams), got, want)
		}
	}
}

func TestOnlyHarmlessVariablesAreImportedAsPlainSettings(t *testing.T) {
	for variable, want := range map[string]bool{
		"JIRA_URL=https://corp.atlassian.net":                  true,
		"GITLAB_API_URL=https://gitlab.example/api/v4":         true,
		"AWS_REGION=ap-southeast-2":                            true,
		"JIRA_USERNAME=ada@corp.example":                       true,
		"HOOK_URL=https://hooks.example/T01/B02/aB3dE6gH":      false,
		"API_URL=https://api.example/?k=abc":                   false,
		"API_URL=https://me:abc@api.example":                   false,
		"TOKEN_URL=https://api.example":                        false,
		"GITHUB_USER=ghp_abcdefghijklmnop":                     false,
		"PGDATABASE=orders_production":                         true,
		"POSTGRES_DB=orders":                                   true,
		"DATABASE_URL=postgres://db.corp:5432/orders":          true,
		"GITHUB_TOOLSETS=repos,issues":                         true,
		"USE_AUTH=true":                                        true,
		"MAX_TOKENS=4096":                                      true,
		"AZURE_TENANT_ID=123e4567-e89b-12d3-a456-426614174000": true,
		"WEBHOOK=https://x.example/abcdefgh":                   false,
		"DB_PW=123456":                                         false,
		"PIN=1234":                                             false,
		"PGPASSWORD=orders":                                    false,
		"DATABASE=postgres://me:abc@db/orders":                 false,
		"APP_NAME=x7k2m9q4w1e8r5t3":                            false,
		"SESSION_ID=abcdef":                                    false,
	} {
		if name, value, _ := strings.Cut(variable, "="); isSetting(name, value) != want {
			t.Errorf("isSetting(%s) = %t, want %t", variable, !want, want)
		}
	}
}
