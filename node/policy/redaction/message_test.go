package redaction

import (
	"slices"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestResultsAreRedacted(t *testing.T) {
	const (
		customer = `{"content":[{"type":"text","text":"{\"customer\":{\"name\":\"Ada\",\"ssn\":\"123-45-6789\"}}"}],` +
			`"structuredContent":{"customer":{"name":"Ada","ssn":"123-45-6789"}}}`
		prose = `{"content":[{"type":"text","text":"Ada (123-45-6789) wrote."}],"structuredContent":{"ssn":"123-45-6789","text":"text"}}`
	)
	remove, refuse := raftfsm.RedactionRemove, raftfsm.RedactionRefuse
	for name, c := range map[string]struct {
		rules    []raftfsm.Redaction
		in, want string
	}{
		"field, also in the text": {
			[]raftfsm.Redaction{fields("$.customer.ssn")},
			customer,
			`{"content":[{"type":"text","text":"{\"customer\":{\"name\":\"Ada\",\"ssn\":\"[hidden]\"}}"}],` +
				`"structuredContent":{"customer":{"name":"Ada","ssn":"[hidden]"}}}`,
		},
		"field removed": {
			[]raftfsm.Redaction{withAction(remove, fields("$.customer.ssn"))},
			customer,
			`{"content":[{"type":"text","text":"{\"customer\":{\"name\":\"Ada\"}}"}],"structuredContent":{"customer":{"name":"Ada"}}}`,
		},
		"field refused": {
			[]raftfsm.Redaction{withAction(refuse, fields("$..ssn"))},
			customer,
			"withheld: the message has the field $..[\"ssn\"]",
		},
		"field that is not there": {[]raftfsm.Redaction{fields("$.customer.phone")}, customer, customer},
		"the harsher rule wins": {
			[]raftfsm.Redaction{withAction(remove, fields("$.ssn")), fields("$.ssn")},
			prose,
			`{"content":[{"type":"text","text":"Ada () wrote."}],"structuredContent":{"text":"text"}}`,
		},
		"value of a field in prose": {
			[]raftfsm.Redaction{fields("$.ssn")},
			prose,
			`{"content":[{"type":"text","text":"Ada ([hidden]) wrote."}],"structuredContent":{"ssn":"[hidden]","text":"text"}}`,
		},
		"value that is also a word of the protocol": {
			[]raftfsm.Redaction{fields("$.text")},
			prose,
			`{"content":[{"type":"text","text":"Ada (123-45-6789) wrote."}],"structuredContent":{"ssn":"123-45-6789","text":"[hidden]"}}`,
		},
		"short value in prose": {
			[]raftfsm.Redaction{fields("$.age")},
			`{"content":[{"type":"text","text":"5 of 15 are 5."}],"structuredContent":{"age":5,"count":5}}`,
			`{"content":[{"type":"text","text":"[hidden] of 15 are [hidden]."}],"structuredContent":{"age":"[hidden]","count":5}}`,
		},
		"field in the text alone, the same value wrapped": {
			[]raftfsm.Redaction{fields("$[*].id")},
			`{"content":[{"type":"text","text":"[{\"id\":77001}]"}],"structuredContent":{"result":[{"id":77001}]}}`,
			`{"content":[{"type":"text","text":"[{\"id\":\"[hidden]\"}]"}],"structuredContent":{"result":[{"id":"[hidden]"}]}}`,
		},
		"items removed": {
			[]raftfsm.Redaction{withAction(remove, fields("$.a[?@.x > 1]"))},
			`{"content":[],"structuredContent":{"a":[{"x":1},{"x":2},{"x":3}]}}`,
			`{"content":[],"structuredContent":{"a":[{"x":1}]}}`,
		},
		"text without fields": {
			[]raftfsm.Redaction{fields("$.ssn")},
			`{"content":[{"type":"text","text":"SSN 1"}]}`,
			"withheld: the message contains text that is not JSON, in which fields cannot be found",
		},
		"text that a class reads": {
			[]raftfsm.Redaction{class("email")},
			`{"content":[{"type":"text","text":"to ada@corp.example."}]}`,
			`{"content":[{"type":"text","text":"to [email]."}]}`,
		},
		"error of a tool": {
			[]raftfsm.Redaction{fields("$.ssn")},
			`{"content":[{"type":"text","text":"no SSN 1"}],"isError":true}`,
			`{"content":[{"type":"text","text":"the tool reported an error, whose text is withheld by redaction a"}],"isError":true}`,
		},
		"image": {
			[]raftfsm.Redaction{class("email")},
			`{"content":[{"type":"image","data":"aGk=","mimeType":"image/png"}]}`,
			"withheld: the message contains image data, which cannot be redacted",
		},
		"blob": {
			[]raftfsm.Redaction{class("email")},
			`{"contents":[{"uri":"a","blob":"aGk="}]}`,
			"withheld: the message contains binary data, which cannot be redacted",
		},
		"embedded blob": {
			[]raftfsm.Redaction{class("email")},
			`{"content":[{"type":"resource","resource":{"uri":"a","blob":"aGk="}}]}`,
			"withheld: the message contains binary data, which cannot be redacted",
		},
		"resource": {
			[]raftfsm.Redaction{fields("$.a")},
			`{"contents":[{"uri":"u","text":"{\"a\":1}"}]}`,
			`{"contents":[{"uri":"u","text":"{\"a\":\"[hidden]\"}"}]}`,
		},
		"resource in prose": {
			[]raftfsm.Redaction{fields("$.a")},
			`{"contents":[{"uri":"u","text":"a is 1"}]}`,
			"withheld: the message contains text that is not JSON, in which fields cannot be found",
		},
		"prompt": {
			[]raftfsm.Redaction{class("email")},
			`{"messages":[{"role":"user","content":{"type":"text","text":"a@b.example"}}]}`,
			`{"messages":[{"role":"user","content":{"type":"text","text":"[email]"}}]}`,
		},
		"question to a person": {
			[]raftfsm.Redaction{fields("$.a")},
			`{"resultType":"input_required","inputRequests":{"q":{"method":"elicitation/create","params":{"message":"a is 1"}}},"requestState":"a"}`,
			"withheld: the message is free text, in which fields cannot be found",
		},
		"state of the server": {
			[]raftfsm.Redaction{class("email")},
			`{"resultType":"input_required","inputRequests":{"q":{"params":{"message":"a@b.example"}}},"requestState":"a@b.example"}`,
			`{"resultType":"input_required","inputRequests":{"q":{"params":{"message":"[email]"}}},"requestState":"a@b.example"}`,
		},
		"names": {
			[]raftfsm.Redaction{class("email")},
			`{"content":[],"structuredContent":{"a@b.example":1,"c@b.example":2,"[email]":3}}`,
			`{"content":[],"structuredContent":{"[email] 2":1,"[email] 3":2,"[email]":3}}`,
		},
		"numbers": {
			[]raftfsm.Redaction{class("card")},
			`{"content":[],"structuredContent":{"a":4111111111111111,"b":4.111111111111111e15,"c":4111111111111112}}`,
			`{"content":[],"structuredContent":{"a":"[card]","b":"[card]","c":4111111111111112}}`,
		},
		"a member twice": {[]raftfsm.Redaction{fields("$.a")}, `{"structuredContent":{"a":1,"a":2}}`, "withheld: read JSON"},
		"pattern": {
			[]raftfsm.Redaction{{Patterns: []raftfsm.RedactionPattern{{Name: "employee", Expression: `E-[0-9]+`}}}},
			`{"content":[{"type":"text","text":"E-17, F-17"}]}`, `{"content":[{"type":"text","text":"[employee], F-17"}]}`,
		},
		"unknown class": {[]raftfsm.Redaction{class("smell")}, `{}`, "withheld: this version does not know the class smell"},
		"unknown action": {
			[]raftfsm.Redaction{withAction("burn", class("email"))}, `{}`, "withheld: this version does not know the action burn",
		},
		"unreadable field": {[]raftfsm.Redaction{fields("a")}, `{}`, "withheld: field a: the path is not JSONPath"},
		"as it was": {
			[]raftfsm.Redaction{fields("$.x"), class("email", "phone", "card", "iban", "national-id")},
			`{ "content" : [ ], "structuredContent":{"n":1.50,"\u0061":"\u0062"} }`,
			`{ "content" : [ ], "structuredContent":{"n":1.50,"\u0061":"\u0062"} }`,
		},
	} {
		got := textOf(newRules(t, c.rules...).Result(jsontext.Value(c.in)))
		if got != c.want && !(strings.HasPrefix(c.want, "withheld") && strings.HasPrefix(got, c.want)) {
			t.Errorf("%s:\n%s, want\n%s", name, got, c.want)
		}
	}
}

func TestLargeMessagesAreRedactedWithinLimits_Long(t *testing.T) {
	large := strings.Repeat("x ", maxCostlyBytes/2)
	emptyMatches := raftfsm.Redaction{Patterns: []raftfsm.RedactionPattern{{Name: "number", Expression: `\b[0-9]*\b`}}}
	for name, c := range map[string]struct {
		rule       raftfsm.Redaction
		text, want string
	}{
		"class":        {class("email"), large + "a@b.example", `x [email]"`},
		"field":        {fields("$.id"), large + "7700", `x [hidden]"`},
		"filter":       {fields("$[?@ == 1]"), large, "withheld: the message has more than 4194304 bytes"},
		"large field":  {fields("$.text"), large, "withheld: more than 4194304 bytes of the message"},
		"many matches": {class("email"), large + strings.Repeat("a@b.c ", maxCostlyBytes/matchOverhead), "withheld: more than 4194304 bytes"},
		"empty match":  {emptyMatches, large + "x 123456", "withheld: more than 4194304 bytes"},
		"too large":    {class("email"), strings.Repeat("x", MaxBytes), "withheld: the message has more than 16777216 bytes"},
	} {
		got := textOf(newRules(t, c.rule).Result(jsontext.Value(`{"structuredContent":{"id":7700,"text":"` + c.text + `"}}`)))
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: result = %.80s, want it to contain %s", name, got, c.want)
		}
	}
}

func TestFieldRedactionWithholdsAnErrorMessageEvenIfItIsNotAString(t *testing.T) {
	const want = `{"code":1,"message":"redaction a withholds the text of this error"}`
	for _, message := range []string{`{"ssn":"078-05-1120"}`, `["078-05-1120"]`, `78051120`, `null`} {
		if got := textOf(newRules(t, fields("$..ssn")).Failure(jsontext.Value(`{"code":1,"message":` + message + `}`))); got != want {
			t.Errorf("error with the message %s = %s, want %s", message, got, want)
		}
	}
}

func TestErrorResponsesAreRedacted(t *testing.T) {
	const in = `{"code":-32602,"message":"no a@b.example","data":{"ssn":"a@b.example"}}`
	for want, r := range map[string]raftfsm.Redaction{
		`{"code":-32602,"message":"no [email]","data":{"ssn":"[email]"}}`:                                           class("email"),
		`{"code":-32602,"message":"redaction a withholds the text of this error","data":"withheld by redaction a"}`: fields("$.ssn"),

		`withheld: the message contains email data`: withAction(raftfsm.RedactionRefuse, class("email")),
	} {
		if got := textOf(newRules(t, r).Failure(jsontext.Value(in))); got != want {
			t.Errorf("redacted error = %s, want %s", got, want)
		}
	}
}

func TestNotificationAndRequestParamsAreRedacted(t *testing.T) {
	const (
		progress = `{"progressToken":"a@b.example","message":"a@b.example"}`
		log      = `{"level":"info","data":{"x":"a@b.example"}}`
		question = `{"message":"a@b.example"}`
	)
	for _, c := range []struct {
		rule             raftfsm.Redaction
		method, in, want string
	}{
		{class("email"), "notifications/progress", progress, `{"progressToken":"a@b.example","message":"[email]"}`},
		{fields("$.a"), "notifications/progress", progress, `{"progressToken":"a@b.example","message":"withheld by redaction a"}`},
		{class("email"), "notifications/message", log, `{"level":"info","data":{"x":"[email]"}}`},
		{fields("$.a"), "notifications/message", log, ""},
		{class("email"), "elicitation/create", question, `{"message":"[email]"}`},
		{fields("$.a"), "elicitation/create", question, "withheld: the message is free text, in which fields cannot be found"},
		{class("email"), "notifications/resources/updated", `{"uri":"a@b.example"}`, `{"uri":"a@b.example"}`},
		{fields("$.a"), "ping", "", ""},
	} {
		if got := textOf(newRules(t, c.rule).Params(c.method, jsontext.Value(c.in))); got != c.want {
			t.Errorf("%s: %s, want %s", c.method, got, c.want)
		}
	}
}

func TestRedactedArgumentIsAlsoMaskedInOtherArguments(t *testing.T) {
	v, names, err := newRules(t, fields("$.note")).Arguments(jsontext.Value(`{"note":"secret","copy":"{\"note\":1}","to":"no secret"}`))
	if want := `{"note":"[hidden]","copy":"{\"note\":\"[hidden]\"}","to":"no [hidden]"}`; string(v) != want || err != nil ||
		!slices.Equal(names, []string{"a"}) {
		t.Errorf("redacted value = %s by the rules %v (err %v), want %s", v, names, err, want)
	}
}

func TestHashOfARedactedValueIsStableAndDependsOnTheKey(t *testing.T) {
	hashing := func(key string, r raftfsm.Redaction) *Rules {
		r.Action, r.HashKey = raftfsm.RedactionHash, []byte(key)
		return newRules(t, r)
	}
	const in = `{"content":[{"type":"text","text":"7700 is 7700, not 7701"}],"structuredContent":{"id":7700,"other":7701}}`
	one := textOf(hashing("k", fields("$.id")).Result(jsontext.Value(in)))
	parts := strings.Split(one, "[hidden ")
	if len(parts) != 4 || parts[1][:16] != parts[2][:16] || parts[2][:16] != parts[3][:16] || !strings.Contains(one, "not 7701") {
		t.Errorf("result = %s, want the same hash for each occurrence of the value", one)
	}
	if another := textOf(hashing("other", fields("$.id")).Result(jsontext.Value(in))); another == one {
		t.Error("the hash does not depend on the key")
	}
	if got := textOf(hashing("", fields("$.id")).Result(jsontext.Value(in))); !strings.Contains(got, `"id":"[hidden]"`) {
		t.Errorf("result without a hash key = %s, want [hidden]", got)
	}
	got := textOf(hashing("gone", fields("$.id")).Result(jsontext.Value(in)))
	if got != "withheld: this node cannot decrypt the redaction's hash key" {
		t.Errorf("result with an undecryptable hash key = %s, want it withheld", got)
	}
	if got := textOf(
		hashing("k", class("email")).Result(jsontext.Value(`{"content":[{"type":"text","text":"a@b.example"}]}`)),
	); !strings.Contains(got, `"text":"[email `) {
		t.Errorf("result for a detected email address = %s, want it hashed", got)
	}
}
