package mcp

import (
	"errors"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
)

func object(t *testing.T, text string) Object {
	t.Helper()
	o, err := ParseObject(jsontext.Value(text))
	if err != nil {
		t.Fatalf("parse %s: %v", text, err)
	}
	return o
}

func TestRequestsTranslatedToAnOlderMCPRevisionDropTheNewerMetaFields(t *testing.T) {
	const envelope = `"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{},` +
		`"io.modelcontextprotocol/clientInfo":{},"io.modelcontextprotocol/logLevel":"info"`
	for _, c := range []struct{ method, params, want string }{
		{"tools/call", `{"name":"t","arguments":{"a":1},"_meta":{` + envelope + `}}`, `{"name":"t","arguments":{"a":1}}`},
		{"tools/call", `{"name":"t","_meta":{` + envelope + `,"progressToken":"p","x":1}}`, `{"name":"t","_meta":{"progressToken":7,"x":1}}`},
		{"tools/call", `{"name":"t","inputResponses":{},"requestState":"s","task":{},"_meta":{` + envelope + `}}`, `{"name":"t"}`},
		{"tools/list", `{"_meta":{` + envelope + `}}`, ``},
		{"prompts/get", `{"name":"p","arguments":{"a":"b"},"_meta":{` + envelope + `}}`, `{"name":"p","arguments":{"a":"b"}}`},
		{"resources/read", `{"uri":"a:b","_meta":{` + envelope + `}}`, `{"uri":"a:b"}`},
		{
			"completion/complete", `{"ref":{"type":"ref/prompt","name":"p"},"_meta":{` + envelope + `}}`, `{"ref":{"type":"ref/prompt","name":"p"}}`,
		},
	} {
		m, err := Parse([]byte(`{"jsonrpc":"2.0","id":1,"method":"` + c.method + `","params":` + c.params + `}`))
		if err != nil {
			t.Fatal(err)
		}
		var got jsontext.Value
		params, err := LegacyParams(m, jsontext.Value("7"))
		if params != nil {
			got = params.JSON()
		}
		if err != nil || string(got) != c.want {
			t.Errorf("%s %s: %s, %v; want %s", c.method, c.params, got, err, c.want)
		}
	}
}

func TestRequestsBuiltForMCP2026HaveTheRequiredHeadersAndClientMetadata(t *testing.T) {
	e := Envelope{Client: jsontext.Value(`{"name":"c"}`), Capabilities: jsontext.Value("{}"), LogLevel: "info"}
	for _, c := range []struct{ method, params, name string }{
		{"tools/call", `{"name":"ä","_meta":{"progressToken":1}}`, "=?base64?w6Q=?="},
		{"resources/read", `{"uri":"a:b"}`, "a:b"},
		{"tasks/get", `{"taskId":"t"}`, "t"},
		{"tools/list", `{}`, ""},
	} {
		h, spliced := e.Request(jsontext.Value("1"), c.method, object(t, c.params))
		body := spliced.Bytes()
		m, err := Parse(body)
		if err != nil {
			t.Fatalf("parse %s: %v", body, err)
		}
		if err := CheckHeaders(h, m); err != nil || h.Get(HeaderName) != c.name || m.Meta.LogLevel != "info" || m.Meta.ClientCapabilities == nil {
			t.Errorf("%s: got headers %v, body %s, error %v; want name %q, a log level and capabilities", c.method, h, body, err, c.name)
		}
		if strings.Contains(c.params, "progressToken") != (m.Meta.ProgressToken != nil) {
			t.Errorf("%s: the progress token in _meta was not preserved: %s", c.method, body)
		}
	}
}

func TestResultsAreTranslatedBetweenMCPVersions(t *testing.T) {
	for _, c := range []struct{ method, legacy, modern string }{
		{"tools/call", `{"content":[]}`, `{"content":[],"resultType":"complete"}`},
		{"prompts/get", `{"messages":[]}`, `{"messages":[],"resultType":"complete"}`},
		{"completion/complete", `{"completion":{}}`, `{"completion":{},"resultType":"complete"}`},
		{"tools/list", `{"tools":[]}`, `{"tools":[],"ttlMs":0,"cacheScope":"private","resultType":"complete"}`},
		{"resources/read", `{"contents":[]}`, `{"contents":[],"ttlMs":0,"cacheScope":"private","resultType":"complete"}`},
	} {
		if got := string(ModernResult(c.method, object(t, c.legacy)).JSON()); got != c.modern {
			t.Errorf("%s to the modern era: %s, want %s", c.method, got, c.modern)
		}
		if got, err := LegacyResult(object(t, c.modern)); err != nil || string(got.JSON()) != c.legacy {
			t.Errorf("%s to the legacy era: %s, %v; want %s", c.method, got.JSON(), err, c.legacy)
		}
	}
	if _, err := LegacyResult(object(t, `{"resultType":"task"}`)); !errors.Is(err, ErrReply) {
		t.Errorf("LegacyResult of a task = %v, want ErrReply", err)
	}
}

func TestErrorsAreTranslatedBetweenMCPVersions(t *testing.T) {
	for legacy, want := range map[int][2]int{
		CodeLegacyNotFound: {200, CodeInvalidParams}, CodeMethodNotFound: {404, CodeMethodNotFound},
		CodeUnsupportedVersion: {400, CodeUnsupportedVersion}, 17: {200, 17},
	} {
		if status, code := ModernError(legacy); status != want[0] || code != want[1] {
			t.Errorf("%d: status %d, code %d, want %v", legacy, status, code, want)
		}
	}
}

func TestInitializeAndDiscoverResultsAreTranslatedBetweenMCPVersions(t *testing.T) {
	init := object(t, `{"protocolVersion":"2025-06-18","capabilities":{"tools":{},"tasks":{},`+
		`"extensions":{"io.modelcontextprotocol/ui":{},"io.modelcontextprotocol/tasks":{},"io.modelcontextprotocol/skills":{},"x/y":{}}},`+
		`"serverInfo":{"name":"s","version":"1"},"instructions":"use it"}`)
	found := DiscoverResult(init)
	const capabilities = `{"tools":{},"extensions":{"io.modelcontextprotocol/ui":{},"x/y":{}}}`
	if string(found.Get("capabilities")) != capabilities || !strings.Contains(string(found.Get("supportedVersions")), Version20260728) {
		t.Errorf("server/discover result = %s, want the capabilities and version 2026-07-28", found.JSON())
	}
	again := string(InitializeResult("2025-06-18", "other", found).JSON())
	if want := `{"protocolVersion":"2025-06-18","capabilities":` + capabilities +
		`,"serverInfo":{"name":"s","version":"1"},"instructions":"use it"}`; again != want {
		t.Errorf("initialize: %s, want %s", again, want)
	}
	if nameless := string(InitializeResult("2025-06-18", "u", Object{}).JSON()); !strings.Contains(nameless, `{"name":"u","version":""}`) {
		t.Errorf("initialize result without serverInfo = %s, want the upstream's name", nameless)
	}
}

func TestNotificationsAreTranslatedBetweenMCPVersions(t *testing.T) {
	for _, c := range []struct {
		method, params string
		asked          Meta
		modern, legacy string
	}{
		{
			"notifications/progress", `{"progressToken":7,"progress":1}`,
			Meta{ProgressToken: jsontext.Value(`"p"`)},
			`{"progressToken":"p","progress":1}`, `{"progressToken":7,"progress":1}`,
		},
		{"notifications/progress", `{"progressToken":7,"progress":1}`, Meta{}, ``, `{"progressToken":7,"progress":1}`},
		{"notifications/message", `{"level":"error"}`, Meta{LogLevel: "warning"}, `{"level":"error"}`, `{"level":"error"}`},
		{"notifications/message", `{"level":"info"}`, Meta{LogLevel: "warning"}, ``, `{"level":"info"}`},
		{"notifications/message", `{"level":"info"}`, Meta{}, ``, `{"level":"info"}`},
		{"notifications/tools/list_changed", `{"_meta":{"io.modelcontextprotocol/subscriptionId":1}}`, Meta{}, ``, `{}`},
		{
			"notifications/resources/updated", `{"uri":"a:b","_meta":{"io.modelcontextprotocol/subscriptionId":1,"x":2}}`,
			Meta{},
			``,
			`{"uri":"a:b","_meta":{"x":2}}`,
		},
	} {
		m, err := ParseLenient(RequestBody(nil, c.method, jsontext.Value(c.params)))
		if err != nil {
			t.Fatal(err)
		}
		want := ""
		if c.modern != "" {
			want = string(RequestBody(nil, c.method, jsontext.Value(c.modern)))
		}
		if got := string(ModernNotification(m, c.asked)); got != want {
			t.Errorf("%s %s to a modern client that asked for %+v: %s, want %s", c.method, c.params, c.asked, got, want)
		}
		if got := string(LegacyNotification(m)); got != string(RequestBody(nil, c.method, jsontext.Value(c.legacy))) {
			t.Errorf("%s %s to a legacy client: %s, want %s", c.method, c.params, got, c.legacy)
		}
	}
}

func TestClientCapabilitiesAreFilteredAndNormalized(t *testing.T) {
	for in, want := range map[string]string{
		``: `{}`, `{"roots":{"listChanged":true},"elicitation":{"url":{},"form":{}}}`: `{"elicitation":{"form":{},"url":{}},"roots":{}}`,
		`{"extensions":{"io.modelcontextprotocol/ui":{"mimeTypes":["text/html"]},"a/b":{}}}`: `{"extensions":` +
			`{"io.modelcontextprotocol/ui":{"mimeTypes":["text/html"]}}}`,
	} {
		got := ClientCapabilities(jsontext.Value(in))
		if string(got) != want {
			t.Errorf("%s: %s, want %s", in, got, want)
		}
		if AcceptsAnyRequest(got) != strings.Contains(want, "roots") {
			t.Errorf("AcceptsAnyRequest(%s) = %v, want the opposite", got, AcceptsAnyRequest(got))
		}
	}
}
