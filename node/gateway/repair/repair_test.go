package repair

import (
	"cmp"
	"strconv"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func tool(members string) string {
	return `{"name":"t","inputSchema":{"type":"object"}` + members + `}`
}

func withInput(keywords string) string {
	return `{"name":"t","inputSchema":{"type":"object"` + keywords + `}}`
}

func withOutput(keywords string) string {
	return tool(`,"outputSchema":{"type":"object"` + keywords + `}`)
}

// entries are the test cases for repairing list entries. The field modern is the expected result for clients of MCP 2026-07-28, and
// defaults to the input. The field legacy is the result for older clients, and defaults to modern.
var entries = []struct{ list, entry, modern, legacy, reason string }{
	{list: "tools", entry: tool(` , "title" : "\u00e9<", "x": null, "icons": [ {"src": "a", "sizes": [ "any" ]} ]`)},
	{list: "tools", entry: tool(`,"title":7,"_meta":[],"outputSchema":true`), modern: tool("")},
	{list: "tools", entry: tool(`,"title":"a\ud83d"`), modern: tool(",\"title\":\"a\ufffd\"")},
	{list: "tools", entry: tool(`,"annotations":{"title":null,"readOnlyHint":"true"}`), modern: tool(`,"annotations":{}`)},
	{list: "tools", entry: tool(`,"icons":[{},{"src":"a","sizes":"any"}]`), modern: tool(`,"icons":[{"src":"a"}]`)},
	{list: "tools", entry: tool(`,"outputSchema":{"type":"array"}`), legacy: tool("")},
	{list: "tools", entry: withOutput(`,"$ref":"#/none"`), legacy: tool("")},
	{list: "tools", entry: withOutput(`,"properties":[],"required":null`), legacy: withOutput(`,"properties":{}`)},
	{list: "tools", entry: withInput(`,"properties":{"a":true,"b":false}`), legacy: withInput(`,"properties":{"a":{},"b":{"not":{}}}`)},
	{list: "tools", entry: withInput(`,"properties":{"a":["string"]}`), modern: withInput(`,"properties":{"a":{}}`)},
	{list: "tools", entry: withInput(`,"properties":["a"]`), reason: "its inputSchema has properties that"},
	{list: "tools", entry: withInput(`,"maximum":1e999`), reason: "too large"},
	{list: "tools", entry: tool(`,"x":` + strings.Repeat("[", maxDepth) + strings.Repeat("]", maxDepth)), reason: "too deeply"},
	{list: "tools", entry: `{"name":"t"}`, reason: "its inputSchema is missing"},
	{list: "tools", entry: `{"name":"t","inputSchema":{}}`, reason: `not of the type "object"`},
	{list: "prompts", entry: `null`, reason: "not a valid JSON object"},
	{list: "prompts", entry: `{"name":1}`, reason: "its name is not a string"},
	{list: "prompts", entry: `{"name":"p","arguments":[{"name":"a","required":1}]}`, modern: `{"name":"p","arguments":[{"name":"a"}]}`},
	{list: "resources", entry: `{"uri":"x:","name":"r","size":1,"annotations":{"priority":1.0,"lastModified":"2025-01-12T15:00:58Z"}}`},
	{list: "resources", entry: `{"uri":"x:","mimeType":null,"size":1.5}`, modern: `{"uri":"x:","name":"x:"}`},
	{
		list: "resourceTemplates", entry: `{"uriTemplate":"x:","annotations":{"priority":2,"lastModified":"2025-01-12T15:00:58"}}`,
		modern: `{"uriTemplate":"x:","annotations":{},"name":"x:"}`,
	},
	{list: "skills", entry: `{"title":null}`},
}

func TestMalformedListEntriesAreRepairedOrRejected(t *testing.T) {
	for _, c := range entries {
		got := Entry(c.list, jsontext.Value(c.entry))
		modern := cmp.Or(c.modern, c.entry)
		legacy := cmp.Or(c.legacy, modern)
		switch isWellFormed := c.modern+c.legacy+c.reason == ""; {
		case isWellFormed != (got == nil):
			t.Errorf("%s is unchanged: %t, want %t", c.entry, got == nil, isWellFormed)
		case isWellFormed:
		case c.reason != "":
			if got.Err == nil || !strings.Contains(got.Err.Error(), c.reason) {
				t.Errorf("%s has the error %v, want %q", c.entry, got.Err, c.reason)
			}
		case string(got.Modern) != modern || string(got.Legacy) != legacy:
			t.Errorf("%s becomes %s and %s (err %v), want %s and %s", c.entry, got.Modern, got.Legacy, got.Err, modern, legacy)
		}
	}
}

var schemas = map[string]bool{
	`"properties":{"id":{"$ref":"#/$defs/a~1%20"}},"$defs":{"a/ ":{"items":{"$ref":"#"}},"unused":{"type":"int"}}`: true,
	`"$id":"https://a.example/s","not":{"$ref":"https://a.example/s#a"},"$defs":{"a":{"$anchor":"a"}}`:             true,

	`"anyOf":[{"type":["string","null"]},{"$ref":"#/anyOf/0"}]`: true,
	`"default":{"$ref":"#/none","$id":"x"},"nullable":true`:     true,
	`"$ref":"#/$defs/a","$defs":{"a":{"$ref":"#/$defs/a"}}`:     false,
	`"$ref":"#/$defs/a","$defs":{"a":{"type":"int"}}`:           false,
	`"$ref":"https://a.example/s"`:                              false,
	`"x":{"$id":"https://a.example/s"}`:                         false,
	`"allOf":[{"$anchor":"a"},{"$anchor":"a"}]`:                 false,
	`"not":{"nullable":true}`:                                   false,
	`"not":{"required":true}`:                                   false,
	`"patternProperties":{"(":{}}`:                              false,
	`"exclusiveMinimum":true`:                                   false,
	`"$id":"Tree","not":{"$ref":"Tree"}`:                        true,
	`"$id":"./a.json","not":{"$ref":"#"}`:                       true,
	`"$id":"./a.json","not":{"$ref":"./a.json"}`:                false,
	`"$id":"a/b.json","not":{"$ref":"a/b.json"}`:                false,
	`"enum":[]`: false,
	`"id":"a"`:  false,
}

func TestSchemaCheckAcceptsOnlySchemasThatTheAjvValidatorCanCompile(t *testing.T) {
	for keywords, want := range schemas {
		if got := compiles(jsontext.Value(`{"type":"object",` + keywords + `}`)); got != want {
			t.Errorf("compiles(%s) = %t, want %t", keywords, got, want)
		}
	}
}

func TestJSONSchemaWithTooManyDependenciesIsRejected(t *testing.T) {
	for width, want := range map[int]bool{maxSchemaWidth: true, maxSchemaWidth + 1: false} {
		names := make([]string, width)
		for i := range names {
			names[i] = strconv.Quote(strconv.Itoa(i))
		}
		for _, members := range []string{strings.Join(names, `:["a"],`) + `:["a"]`, `"a":[` + strings.Join(names, ",") + `]`} {
			if got := compiles(jsontext.Value(`{"dependencies":{` + members + `}}`)); got != want {
				t.Errorf("%d dependencies (%.20s...) compile: %t, want %t", width, members, got, want)
			}
		}
	}
}

func TestIDKeywordIsRemovedFromOutputSchemasInTheMergedToolList(t *testing.T) {
	for _, c := range []struct{ entry, want string }{
		{withInput(`,"$id":"A"`), withInput(`,"$id":"A"`)},
		{withOutput(`,"properties":{"$id":{}}`), withOutput(`,"properties":{"$id":{}}`)},
		{withOutput(`,"$id":""`), withOutput("")},
		{withOutput(`,"$id":"A","not":{"$ref":"#"}`), withOutput(`,"not":{"$ref":"#"}`)},
		{withOutput(`,"$id":"A","prefixItems":[{"$ref":"A"}]`), tool("")},
	} {
		if got := MergedTool(mcp.ObjectOrEmpty(jsontext.Value(c.entry))).JSON(); string(got) != c.want {
			t.Errorf("%s becomes %s, want %s", c.entry, got, c.want)
		}
	}
}

const (
	validPatterns   = `^(?!\.)[\w.+\-]+@a$ (?<y>\d{4})-\k<y>\1 [^] [\w-] a{2,}? \p{L}\P{sc=Greek} [\u{1F600}-\uD83D\uDE4F] \/\0\cA`
	invalidPatterns = `\_ \- a\z (?i)a (?P<a>b) [\w-.] [z-a] a{,2} a{2,1} a++ { ] ( ) [ \ \1 \k<a> (?=a)* \p{Greek} [[:alpha:]] \01`
)

func TestSchemaPatternsUseJavaScriptRegexpSyntax(t *testing.T) {
	for patterns, want := range map[string]bool{validPatterns: true, invalidPatterns: false} {
		for pattern := range strings.FieldsSeq(patterns) {
			if got := isPattern(pattern); got != want {
				t.Errorf("isPattern(%s) = %t, want %t", pattern, got, want)
			}
		}
	}
}

func FuzzPattern(f *testing.F) {
	for pattern := range strings.FieldsSeq(validPatterns + " " + invalidPatterns) {
		f.Add(pattern)
	}
	f.Fuzz(func(t *testing.T, pattern string) {
		if isPattern(pattern) && isPattern(pattern+")") {
			t.Errorf("%q is valid with and without a further parenthesis", pattern)
		}
	})
}

// FuzzEntry checks that a repaired list entry needs no second repair. A list that passes through two nodes is repaired by each.
func FuzzEntry(f *testing.F) {
	for _, c := range entries {
		f.Add(c.list, c.entry)
	}
	for keywords := range schemas {
		f.Add("tools", withOutput(","+keywords))
	}
	f.Fuzz(func(t *testing.T, list, entry string) {
		text := jsontext.Value(entry)
		got := Entry(list, text)
		if string(text) != entry {
			t.Fatalf("the upstream's own text %s was changed to %s", entry, text)
		}
		if got != nil && got.Err == nil && Entry(list, got.Legacy) != nil {
			t.Errorf("%s becomes %s, which needs another repair", entry, got.Legacy)
		}
	})
}
