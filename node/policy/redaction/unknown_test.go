package redaction

import (
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestJSONFieldsThatMCPDoesNotDefineAreRedacted(t *testing.T) {
	for _, c := range []struct{ method, format string }{
		{"", `{"content":[],"extra":%s}`},
		{"", `{"content":[{"type":"resource_link","_meta":%s}]}`},
		{"", `{"content":[{"type":%s}]}`},
		{"", `{"isError":%s}`},
		{"", `{"resultType":%s}`},
		{"", `{"nextCursor":%s}`},
		{"", `{"task":{"taskId":"7","extra":[%s]}}`},
		{"", `[%s]`},
		{"notifications/progress", `{"progressToken":1,"progress":%s}`},
		{"notifications/message", `{"level":"info","logger":%s}`},
		{"notifications/tools/list_changed", `{"_meta":{"extra":%s}}`},
		{"notifications/custom", `{"extra":%s}`},
		{"sampling/createMessage", `{"metadata":%s}`},
		{"error", `{"code":1,"stack":%s}`},
		{"error", `{"code":%s}`},
	} {
		for value, rule := range map[string]raftfsm.Redaction{
			`"ada@corp.example"`: class("email"), `{"ada@corp.example":1}`: class("email"), `{"type":"ada@corp.example"}`: class("email"),
			`{"salary":"ada"}`: fields("$..salary"), `{"staff":[{"pay":"ada","vip":true}]}`: fields("$..staff[?@.vip].pay"),
		} {
			rules, in := newRules(t, rule), jsontext.Value(strings.Replace(c.format, "%s", value, 1))
			got := textOf(rules.Params(c.method, in))
			switch c.method {
			case "":
				got = textOf(rules.Result(in))
			case "error":
				got = textOf(rules.Failure(in))
			}
			if strings.Contains(got, "ada\"") || strings.Contains(got, "ada@") || !jsontext.Value(got).IsValid() {
				t.Errorf("%s %s became %s, want the value hidden", c.method, in, got)
			}
		}
	}
}

func TestMCPProtocolFieldsSurviveARedactionThatMatchesEverything(t *testing.T) {
	rules := newRules(t, raftfsm.Redaction{Patterns: []raftfsm.RedactionPattern{{Name: "x", Expression: `[a-z0-9]+`}}})
	const result = `{"content":[{"type":"text","mimeType":"text/html;profile=mcp-app"}],"resultType":"complete","ttlMs":5}`
	if got := textOf(rules.Result(jsontext.Value(result))); got != result {
		t.Errorf("result = %s, want it unchanged", got)
	}
	const params = `{"progressToken":"a","progress":1,"total":2,"_meta":{"` + mcp.MetaSubscription + `":"s1"}}`
	if got := textOf(rules.Params("notifications/progress", jsontext.Value(params))); got != params {
		t.Errorf("params = %s, want them unchanged", got)
	}
}

func TestValueRedactedInOneJSONDocumentIsAlsoMaskedInAccompanyingDocuments(t *testing.T) {
	in := []jsontext.Value{jsontext.Value(`{"note":"secret"}`), jsontext.Value(`{"copy":"no secret","note":1234}`)}
	got, _, err := newRules(t, fields("$.note")).Documents(in)
	if want := `[{"note":"[hidden]"},{"copy":"no [hidden]","note":"[hidden]"}]`; string(mcp.Array(got)) != want || err != nil {
		t.Errorf("documents = %s (err %v), want %s", mcp.Array(got), err, want)
	}
}
