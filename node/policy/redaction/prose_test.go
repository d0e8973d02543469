package redaction

import (
	"fmt"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// withText returns an MCP tool result with one text item. If the parameter structured is not empty, it becomes the structuredContent, with
// each %s replaced by the quoted text.
func withText(text, structured string) jsontext.Value {
	quoted := string(mcp.Quote(text))
	if structured != "" {
		structured = `,"structuredContent":` + strings.ReplaceAll(structured, "%s", quoted)
	}
	return jsontext.Value(`{"content":[{"type":"text","text":` + quoted + `}]` + structured + `}`)
}

func TestFieldsAreRedactedInTextThatIsOnlyPartlyJSON(t *testing.T) {
	const wrapped, restated, notJSON, named = `{"result":%s}`, `{"name":"Ada","id":7}`, "text that is not JSON", "names the field"
	for name, c := range map[string]struct{ field, text, structured, want, withheld string }{
		"heading":      {"$..salary", `Found 1: {"name": "Ada", "salary": 987654}.`, wrapped, `Found 1: {"name":"Ada","salary":"[hidden]"}.`, ""},
		"lines":        {"$..salary", "{\"salary\": 1}\n{\"salary\": 2}", "", "{\"salary\":\"[hidden]\"}\n{\"salary\":\"[hidden]\"}", ""},
		"NaN":          {"$[*].salary", `[{"a": NaN, "b": -Infinity, "salary": 5}]`, "", `[{"a":NaN,"b":-Infinity,"salary":"[hidden]"}]`, ""},
		"half emoji":   {"$.salary", `{"a": "\ud83d", "salary": 5}`, wrapped, "{\"a\":\"\uFFFD\",\"salary\":\"[hidden]\"}", ""},
		"code block":   {"$.salary", "```json\n{\"salary\": 5}\n```", "", "```json\n{\"salary\":\"[hidden]\"}\n```", ""},
		"fragment":     {"$.staff.salary", `"staff": {"salary": 5}}`, wrapped, `"staff": {"salary":"[hidden]"}}`, ""},
		"value before": {"$.salary", `987654 it is: {"salary": 987654}`, wrapped, `[hidden] it is: {"salary":"[hidden]"}`, ""},
		"no field":     {"$.salary", `Found 1: {"name": "Ada"}`, wrapped, `Found 1: {"name": "Ada"}`, ""},
		"restated":     {"$.salary", "Ada is employee 7.", restated, "Ada is employee 7.", ""},
		"longer word":  {"$.id", "Ada is idle.", `{"name":"Ada","idle":true}`, "Ada is idle.", ""},

		"wrapped prose":          {"$.salary", "Ada earns 987654 [1].", wrapped, "", notJSON},
		"wrapped in a list":      {"$.salary", "Ada earns 987654.", `{"result":[{"type":"text","text":%s}]}`, "", notJSON},
		"empty structure":        {"$.salary", "Ada earns 987654.", `{}`, "", notJSON},
		"heading, no structure":  {"$.salary", `Ada earns 5: {"a": 1}`, "", "", notJSON},
		"truncated":              {"$..salary", `{"a": 1} {"salary": 987654, "b": "x`, wrapped, "", named},
		"repeated member":        {"$.salary", `{"a": 1} {"salary": 1, "salary": 2}`, wrapped, "", named},
		"table":                  {"$.salary", "| Name | Salary |\n| Ada | 987,654 |", restated, "", named},
		"name in another style":  {"$.dateOfBirth", "Date of birth: 1 May", restated, "", named},
		"name with escapes":      {"$.salary", `{"\u0073alary": 5`, restated, "", named},
		"name without any space": {"$.給与", "Adaの給与は5です", restated, "", named},
	} {
		got, want := textOf(newRules(t, fields(c.field)).Result(withText(c.text, c.structured))), string(withText(c.want, c.structured))
		if (c.withheld != "" && !strings.Contains(got, c.withheld)) || (c.withheld == "" && got != want) {
			t.Errorf("%s: result = %s, want %s or a refusal with %q", name, got, want, c.withheld)
		}
	}
}

// Servers often wrap structured content in an object such as {"result": ...}. A rule for the field $.pin must still find the
// field inside that wrapper.
func TestFieldsAreRedactedInsideWrapperObjectsOfStructuredContent(t *testing.T) {
	const filter = "$.cards[?@.own].pin"
	for _, c := range []struct{ field, structured, want string }{
		{"$.pin", `{"result":{"pin":123,"a":{"pin":4}}}`, `{"result":{"pin":"[hidden]","a":{"pin":4}}}`},
		{"$.pin", `{"result":[{"pin":123},5,[{"pin":4}]]}`, `{"result":[{"pin":"[hidden]"},5,[{"pin":4}]]}`},
		{"$[*].pin", `{"result":[{"pin":123}]}`, `{"result":[{"pin":"[hidden]"}]}`},
		{"$.result[0].pin", `{"result":[{"pin":123},{"pin":4}]}`, `{"result":[{"pin":"[hidden]"},{"pin":4}]}`},
		{filter, `{"result":[{"cards":[{"pin":1,"own":1},{"pin":4}]}]}`, `{"result":[{"cards":[{"pin":"[hidden]","own":1},{"pin":4}]}]}`},
		{"$..[?@.a].pin", `{"result":[{"b":{"a":1,"pin":2}}]}`, `{"result":[{"b":{"a":1,"pin":"[hidden]"}}]}`},
		{"$.pin", `{"result":{"pin":4},"pin":123}`, `{"result":{"pin":4},"pin":"[hidden]"}`},
	} {
		if got := textOf(newRules(t, fields(c.field)).Result(withText("", c.structured))); got != string(withText("", c.want)) {
			t.Errorf("with %s, the result is %s, want %s", c.field, got, c.want)
		}
	}
}

func TestFieldsAreRedactedInsideStringValues(t *testing.T) {
	for in, want := range map[string]string{
		`{"log":"saved {\"salary\": 5} today"}`:  `{"log":"saved {\"salary\":\"[hidden]\"} today"}`,
		`{"log":"{'salary': 5}","b":"kept"}`:     `{"log":"[hidden]","b":"kept"}`,
		`{"log":"[\"{\\\"salary\\\":5}\", ..."}`: `{"log":"[hidden]"}`,
		`{"log":"salary: to be discussed"}`:      `{"log":"salary: to be discussed"}`,
	} {
		if got := textOf(newRules(t, fields("$..salary")).Arguments(jsontext.Value(in))); got != want {
			t.Errorf("%s became %s, want %s", in, got, want)
		}
	}
}

func TestFieldRedactionWithholdsFreeTextInAFailedToolResult(t *testing.T) {
	const in = `{"content":[{"type":"text","text":"earns 987654"}],"structuredContent":{"result":"earns 987654"},"isError":true}`
	if got := textOf(newRules(t, fields("$.salary")).Result(jsontext.Value(in))); strings.Contains(got, "987654") {
		t.Errorf("result = %s, want it withheld", got)
	}
}

// A redacted field's value must not appear in the output, however the JSON around it is damaged.
func TestRedactedFieldNeverLeaksFromMalformedJSON(t *testing.T) {
	var all []*Rules
	for _, action := range Actions() {
		all = append(all, newRules(t, raftfsm.Redaction{Fields: []string{"$..salary"}, Action: action}))
	}
	noise := rapid.SliceOfN(rapid.SampledFrom([]string{
		"{", "}", "[", "]", ",", ":", `"`, `\`, " ", "\n", `"a":`, `{"a":`, "1", "NaN", `"\ud83d"`, "Found", `{"b":1}`, "```",
	}), 0, 6)
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(noise.Draw(t, "before"), "") + `{"salary": 987654` + rapid.SampledFrom([]string{"}", ",", " "}).Draw(t, "end") +
			strings.Join(noise.Draw(t, "after"), "")
		for range rapid.IntRange(0, maxNesting+1).Draw(t, "nesting") {
			text = fmt.Sprintf(rapid.SampledFrom([]string{`{"a":%s}`, `x {"a":%s}`, `[%s`}).Draw(t, "around"), string(mcp.Quote(text)))
		}
		in := withText(text, rapid.SampledFrom([]string{"", `{"result":%s}`, `{"a":1,"b":2}`, `{"a":1,"b":%s}`}).Draw(t, "structure"))
		out, _, err := rapid.SampledFrom(all).Draw(t, "rules").Result(in)
		if err == nil && (!out.IsValid() || strings.Contains(string(out), "987654")) {
			t.Fatalf("%s became %s", in, out)
		}
	})
}
