package redaction

import (
	"fmt"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// placements returns a tool result for each place in which a server may send the given JSON value.
func placements(value string) map[string]jsontext.Value {
	return map[string]jsontext.Value{
		"alone":                withText("", value),
		"beside its JSON copy": withText(value, value),
		"as a text item":       withText(value, ""),
		"in a code block":      withText("```json\n"+`{"result":`+string(mcp.Quote(value))+"}\n```", ""),
	}
}

func TestRedactedFieldDoesNotLeakFromTextWrappedInJSON(t *testing.T) {
	rules := newRules(t, fields("$..salary"))
	for _, text := range []string{"name: Ada\nsalary: 987654", "name,salary\nAda,987654", "| Name | Salary |\n|---|---|\n| Ada | 987654 |"} {
		lines := string(mcp.Texts(strings.Split(text, "\n")))
		for _, content := range []string{string(mcp.Quote(text)), lines, "[" + lines + "]"} {
			for _, wrapper := range []string{`{"result":%s}`, `{ "result" : [%s] }`, `[%s]`, `{"content":%s}`, `{"rows":1,"result":%s}`} {
				value := fmt.Sprintf(wrapper, content)
				results := placements(value)
				results["beside a summary"] = withText(`Found 1: {"name":"Ada"}`, value)
				for name, in := range results {
					if got := textOf(rules.Result(in)); !strings.HasPrefix(got, "withheld: ") {
						t.Errorf("%s %s: result = %s, want it withheld", value, name, got)
					}
				}
			}
		}
	}
}

func TestTextWrappedInJSONIsWithheldEvenIfItMentionsNoRedactedField(t *testing.T) {
	for _, value := range []string{`{"result":"Ada,987654"}`, `{"result":["Ada","987654"]}`, `["Ada,987654"]`} {
		for name, in := range placements(value) {
			if got := textOf(newRules(t, fields("$..salary")).Result(in)); !strings.Contains(got, notJSONReason) {
				t.Errorf("%s %s: result = %s, want it withheld", value, name, got)
			}
		}
	}
}

func TestOrdinaryJSONStringsAreNotWithheldAsFreeText(t *testing.T) {
	rules := newRules(t, fields("$..salary"))
	for _, value := range []string{
		`{"status":"ok"}`, `{"result":""}`, `{"result":[]}`, `{"result":"passed","id":7}`, `{"tags":["a","b"]}`, `[{"result":"passed"}]`,
		`{"id":7,"note":"salary review"}`, `{"result":{"note":"salary review"}}`, `{"result":"{\"name\":\"Ada\"}"}`,
	} {
		for name, in := range placements(value) {
			if got := textOf(rules.Result(in)); got != string(in) {
				t.Errorf("%s %s: result = %s, want it unchanged", value, name, got)
			}
		}
	}
	if got := textOf(newRules(t, fields("$.result")).Result(withText("", `{"result":"a: 1"}`))); !strings.Contains(got, `"[hidden]"`) {
		t.Errorf("result = %s, want the selected text hidden", got)
	}
	const arguments = `{"result":"salary: 5"}`
	if got := textOf(rules.Arguments(jsontext.Value(arguments))); got != arguments {
		t.Errorf("arguments = %s, want them unchanged", got)
	}
}
