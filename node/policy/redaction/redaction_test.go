package redaction

import (
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOnlyApplicableRedactionRulesAreSelected(t *testing.T) {
	about := raftfsm.Redaction{
		Classes: []string{"email"}, Agents: []string{"Support"}, Groups: []string{"corp#guests"}, Upstreams: []string{"crm"},
		Tools: []string{"get"},
	}
	everybody := raftfsm.Redaction{Classes: []string{"email"}, Upstreams: []string{"crm"}}
	outward := everybody
	outward.Arguments = true
	for _, c := range []struct {
		name  string
		rule  raftfsm.Redaction
		q     Call
		holds bool
	}{
		{"agent", about, Call{Agent: "Support", Upstream: "crm", Tool: "get"}, true},
		{"other agent", about, Call{Agent: "Finance", Upstream: "crm", Tool: "get"}, false},
		{"other upstream", about, Call{Agent: "Support", Upstream: "erp", Tool: "get"}, false},
		{"other tool", about, Call{Agent: "Support", Upstream: "crm", Tool: "put"}, false},
		{"no tool", about, Call{Agent: "Support", Upstream: "crm"}, false},
		{"any tool", about, Call{Agent: "Support", Upstream: "crm", AnyTool: true}, true},
		{
			"group", about,
			Call{Agent: "Finance", User: "corp#ann", Facts: person.Facts{Groups: []string{"corp#guests"}}, Upstream: "crm", Tool: "get"},
			true,
		},
		{
			"group of another provider", about,
			Call{Agent: "Finance", User: "other#ann", Facts: person.Facts{Groups: []string{"other#guests"}}, Upstream: "crm", Tool: "get"},
			false,
		},
		{
			"groups that nobody knows", about,
			Call{Agent: "Finance", User: "corp#ann", Facts: person.Facts{GroupsUnknown: "expired"}, Upstream: "crm", Tool: "get"},
			true,
		},
		{
			"unknown groups of another provider", about,
			Call{Agent: "Finance", User: "other#ann", Facts: person.Facts{GroupsUnknown: "expired"}, Upstream: "crm", Tool: "get"},
			false,
		},
		{"everybody", everybody, Call{Agent: "X", Upstream: "crm"}, true},
		{"arguments", everybody, Call{Agent: "X", Upstream: "crm", Arguments: true}, false},
		{"arguments by their own rule", outward, Call{Agent: "X", Upstream: "crm", Arguments: true}, true},
	} {
		c.rule.Name = "r"
		if got := New(newStore(t, c.rule), nil).For(c.q); (got != nil) != c.holds {
			t.Errorf("%s: holds %v, want %v", c.name, got != nil, c.holds)
		}
	}
}

func TestRulesTakeEffectAtOnce(t *testing.T) {
	s := newStore(t)
	e, q := New(s, nil), Call{Agent: "A"}
	if e.For(q) != nil {
		t.Fatal("a redaction applies in an empty state")
	}
	s.put(raftfsm.Redaction{Name: "r", Classes: []string{"email"}})
	if e.For(q) == nil {
		t.Fatal("a new redaction does not apply to the next call")
	}
	s.apply(&raftfsm.DeleteRedaction{Name: "r"})
	if e.For(q) != nil {
		t.Fatal("a deleted redaction still applies")
	}
}

func TestInvalidFieldsAndPatternsAreRefused(t *testing.T) {
	for text, says := range map[string]string{
		"$.a.b": "", "$..ssn": "", "$['a','b']": "", "$.a[?@.b == 'c'].d": "",
		"a.b": "not JSONPath", "$": "whole document", "$..a..b..c": "more than 2 times", "$.a[": "not JSONPath",
		"$." + strings.Repeat("a", maxPathBytes): "more than 512 bytes",
	} {
		if err := CheckField(text); (err == nil) != (says == "") || (err != nil && !strings.Contains(err.Error(), says)) {
			t.Errorf("field %.20s: %v, want %q", text, err, says)
		}
	}
	for text, says := range map[string]string{
		`E-[0-9]+`: "", `[`: "not a regular expression", `a*`: "the empty string", `(?=a)`: "not a regular expression",
		strings.Repeat("a", maxPatternBytes+1): "more than 512 bytes",
	} {
		if err := CheckPattern(text); (err == nil) != (says == "") || (err != nil && !strings.Contains(err.Error(), says)) {
			t.Errorf("pattern %.20s: %v, want %q", text, err, says)
		}
	}
}

func TestSchemaIsRelaxedToAcceptRedactedResults(t *testing.T) {
	const in = `{"type":"object","required":["ssn"],"additionalProperties":false,"properties":{"ssn":{"type":"string",` +
		`"pattern":"^[0-9-]+$","description":"the number"},` +
		`"when":{"type":"string","format":"date"},"address":{"$ref":"#/$defs/a"},"list":{"type":"array","minItems":1,` +
		`"items":{"type":"integer"}}},` +
		`"$defs":{"a":{"type":"object","properties":{"ssn":{"type":"object"}}}},"oneOf":[{"required":["ssn"]}],"anyOf":[{"type":"object"},` +
		`{"type":"null"}]}`
	for want, r := range map[string]raftfsm.Redaction{
		`{"type":"object","properties":{"ssn":{"description":"the number"},"when":{},"address":{"$ref":"#/$defs/a"},"list":{"type":"array",` +
			`"items":{}}},` +
			`"$defs":{"a":{"type":"object","properties":{"ssn":{}}}},"anyOf":[{"type":"object"},{}]}`: fields("$..ssn"),
		"": fields("$.*"),
	} {
		if got := string(newRules(t, r).Schema(jsontext.Value(in))); got != want {
			t.Errorf("redacted schema = %s, want %s", got, want)
		}
	}
}
