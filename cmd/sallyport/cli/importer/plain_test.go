package importer

import (
	"fmt"
	"testing"
)

func TestHeaderIsImportedAsPlainTextOnlyIfNeitherNameNorValueSuggestsASecret(t *testing.T) {
	env := func(string) (string, bool) { return "acme", true }
	for _, test := range []struct {
		name, value string
		isPlain     bool
	}{
		{"X-MCP-Tools", "get_me, get_file_contents,list_api_keys", true},
		{"X-MCP-Readonly", "true", true},
		{"X-Grafana-URL", "https://acme.grafana.net", true},
		{"Notion-Version", "2022-06-28", true},
		{"X-Tenant-Id", "${TENANT}", true},
		{"X-Tenant-Id", "${TENANT_SECRET}", false},
		{"X-Tenant-Id", "7Hq2mZ9xW4pL8vB3nR6t", false},
		{"X-Auth-Tenant", "acme", false},
		{"X-Project", "ghp_abcdefghijklmnop", false},
		{"X-Gate", "opensesame", false},
		{"X-Pin", "123456", false},
		{"X-Grafana-URL", "https://ada:word@acme.grafana.net", false},
		{"X-Webhook-URL", "https://hooks.example/qzkvbnwjxtrp", false},
	} {
		file := fmt.Sprintf(`{"mcpServers": {"a": {"url": "https://a.example", "headers": {%q: %q}}}}`, test.name, test.value)
		result, err := Parse([]byte(file), "", Options{Env: env})
		if err != nil || len(result.Upstreams) != 1 {
			t.Fatalf("Parse = %+v, %v; want one upstream", result, err)
		}
		if u := result.Upstreams[0]; len(u.PlainHeaders)+len(u.Headers) != 1 || (len(u.PlainHeaders) == 1) != test.isPlain {
			t.Errorf("%s: %s gives the plain headers %q, want it to be plain: %v", test.name, test.value, u.PlainHeaders, test.isPlain)
		}
	}
}

func TestImportOmitsHeadersThatTheGatewaySetsItself(t *testing.T) {
	for _, name := range []string{"Accept-Encoding", "accept", "Origin", "Content-Length", "Sec-Fetch-Mode", "MCP-Protocol-Version"} {
		file := fmt.Sprintf(`{"mcpServers": {"a": {"url": "https://a.example", "headers": {%q: "identity"}}}}`, name)
		result, err := Parse([]byte(file), "", Options{})
		if err != nil || len(result.Upstreams) != 1 || len(result.Upstreams[0].Headers)+len(result.Upstreams[0].PlainHeaders) > 0 {
			t.Errorf("with the header %s, Parse = %+v, %v; want one upstream without headers", name, result, err)
		}
	}
}
