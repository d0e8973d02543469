package mcpclient

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// endpointOf starts a fake MCP server and returns a client for it. The server validates each request, and then lets the function
// answer write the response.
func endpointOf(t *testing.T, answer func(w http.ResponseWriter, r *http.Request, m *mcp.Message)) Client {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		m, err := mcp.Parse(body)
		if err != nil {
			t.Errorf("cannot parse the request %s: %v", body, err)
			return
		}
		if err := mcp.CheckHeaders(r.Header, m); err != nil || r.Header.Get("Authorization") != "Bearer spt_x" {
			t.Errorf("request %s: header check = %v, Authorization = %q; want valid headers and the token", body, err, r.Header.Get("Authorization"))
		}
		answer(w, r, m)
	}))
	t.Cleanup(server.Close)
	return Client{Transport: server.Client().Transport, Endpoint: server.URL, Token: crypto.SecretString("spt_x"), Version: "test"}
}

func fixedAnswer(status int, contentType, body string) func(http.ResponseWriter, *http.Request, *mcp.Message) {
	return func(w http.ResponseWriter, _ *http.Request, _ *mcp.Message) {
		w.Header().Set("Content-Type", contentType)
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

func TestCallToolReturnsTheResultOrErrorFromEachKindOfResponse(t *testing.T) {
	for name, test := range map[string]struct {
		status            int
		contentType, body string
		want, wantErr     string
	}{
		"JSON": {200, "application/json", `{"jsonrpc":"2.0","id":1,"result":{"content":[]}}`, `{"content":[]}`, ""},
		"events": {
			200, "text/event-stream; charset=utf-8",
			"data: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/progress\"}\n\ndata: {\"jsonrpc\":\"2.0\",\"id\":1,\"result\":{\"a\":1}}\n\n",
			`{"a":1}`, "",
		},
		"denied": {
			200, "application/json", `{"jsonrpc":"2.0","id":1,"error":{"code":1001,"message":"denied","data":{"advice":"ask for it"}}}`, "",
			"denied; ask for it",
		},
		"error": {
			400, "application/json", `{"jsonrpc":"2.0","id":1,"error":{"code":-32602,"message":"bad params","data":[1]}}`, "", "bad params",
		},
		"problem":       {401, "application/problem+json", `{"detail":"this token is revoked"}`, "", "this token is revoked"},
		"a page":        {502, "text/html", `<html>`, "", "(502 Bad Gateway) is not from an MCP endpoint"},
		"empty stream":  {200, "text/event-stream", "", "", "the stream ended without a response"},
		"broken stream": {200, "text/event-stream", "data: x", "", "read the response"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := endpointOf(t, fixedAnswer(test.status, test.contentType, test.body)).CallTool(t.Context(), "tool", jsontext.Value("{}"))
			if test.wantErr == "" && (err != nil || string(got) != test.want) {
				t.Errorf("got %s, %v, want %s", got, err, test.want)
			}
			if test.wantErr != "" && (err == nil || !strings.Contains(err.Error(), test.wantErr)) {
				t.Errorf("got %s, %v, want an error with %q", got, err, test.wantErr)
			}
		})
	}
}

func TestCallToolWarnsOnceIfTheCallMayHaveRun(t *testing.T) {
	failure := func(message string) string {
		return string(mcp.ErrorBody(jsontext.Value("1"), mcp.CodeUpstream, message, jsontext.Value(`{"advice":"`+mcp.AdviceMayHaveRun+`"}`)))
	}
	const problem = "application/problem+json"
	for name, test := range map[string]struct {
		// answer writes the server's response. If it is nil, the client calls an address at which nothing listens.
		answer   func(http.ResponseWriter, *http.Request, *mcp.Message)
		warnings int
	}{
		"in message and advice": {fixedAnswer(200, "application/json", failure(mcp.WarnMayHaveRun("timeout"))), 1},
		"in the advice only":    {fixedAnswer(200, "application/json", failure("timeout")), 1},
		"in a problem":          {fixedAnswer(502, problem, `{"detail":"`+mcp.AdviceMayHaveRun+`"}`), 1},
		"broken connection":     {func(http.ResponseWriter, *http.Request, *mcp.Message) { panic(http.ErrAbortHandler) }, 1},
		"empty stream":          {fixedAnswer(200, "text/event-stream", ""), 1},
		"invalid response":      {fixedAnswer(200, "application/json", "{"), 1},
		"504 of a proxy":        {fixedAnswer(504, "text/html", ""), 1},
		"token refused":         {fixedAnswer(401, problem, `{"detail":"expired"}`), 0},
		"node overloaded":       {fixedAnswer(503, problem, `{"detail":"busy"}`), 0},
		"no connection":         {nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			caller := endpointOf(t, test.answer)
			if test.answer == nil {
				caller.Transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }}
			}
			_, err := caller.CallTool(t.Context(), "tool", jsontext.Value("{}"))
			if err == nil || strings.Count(err.Error(), mcp.MayHaveRun) != test.warnings {
				t.Errorf("got %v, want an error with %d warnings", err, test.warnings)
			}
		})
	}
}

// A TLS server rejects a plain HTTP request without reading all of it, so the client may see only a connection reset. The client's error
// must suggest https even then.
func TestPlainHTTPCallToATLSServerSuggestsHTTPS(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	m := Client{Transport: server.Client().Transport, Endpoint: strings.Replace(server.URL, "https", "http", 1), Version: "test"}
	if _, err := m.CallTool(t.Context(), "tool", jsontext.Value("{}")); err == nil || !strings.Contains(err.Error(), "with https") {
		t.Errorf("got %v, want the advice to use https", err)
	}
}

func TestCallToolCopiesArgumentsIntoTheHeadersThatTheToolRequires(t *testing.T) {
	const page1 = `{"tools":[{"name":"other","inputSchema":{}}],"nextCursor":"2"}`
	const page2 = `{"tools":[{"name":"tool","inputSchema":{"properties":{
		"region":{"type":"string","x-mcp-header":"Region"},"plain":{"type":"string"},"absent":{"type":"string","x-mcp-header":"Absent"},
		"deep":{"type":"object","properties":{"n":{"type":"integer","x-mcp-header":"Deep-N"}}}}}}]}`
	calls := 0
	caller := endpointOf(t, func(w http.ResponseWriter, r *http.Request, m *mcp.Message) {
		answer := func(body string) { fixedAnswer(200, "application/json", body)(w, r, m) }
		switch {
		case m.Method == "tools/list" && m.Cursor == "":
			answer(string(mcp.ResultBody(m.ID, jsontext.Value(page1))))
		case m.Method == "tools/list":
			answer(string(mcp.ResultBody(m.ID, jsontext.Value(page2))))
		case r.Header.Get("Mcp-Param-Region") == "":
			calls++
			fixedAnswer(400, "application/json", string(mcp.ErrorBody(m.ID, mcp.CodeHeaderMismatch, "Mcp-Param-Region is missing", nil)))(w, r, m)
		default:
			calls++
			headers, err := json.Marshal(map[string]string{
				"region": r.Header.Get("Mcp-Param-Region"), "n": r.Header.Get("Mcp-Param-Deep-N"), "absent": r.Header.Get("Mcp-Param-Absent"),
			})
			if err != nil {
				t.Error(err)
			}
			answer(string(mcp.ResultBody(m.ID, headers)))
		}
	})
	got, err := caller.CallTool(t.Context(), "tool", jsontext.Value(`{"region":"Zürich","plain":"x","deep":{"n":9007199254740993}}`))
	want := `{"absent":"","n":"9007199254740993","region":"` + mcp.EncodeHeaderValue("Zürich") + `"}`
	if err != nil || string(got) != want || calls != 2 {
		t.Errorf("after %d calls got %s, %v, want %s", calls, got, err, want)
	}
}

// The client must explain the invalid definition itself, because the server's error does not say why the call is refused.
func TestCallToolExplainsAnInvalidToolDefinition(t *testing.T) {
	caller := endpointOf(t, func(w http.ResponseWriter, r *http.Request, m *mcp.Message) {
		if m.Method == "tools/list" {
			const list = `{"tools":[{"name":"tool","inputSchema":{"properties":{"n":{"type":"number","x-mcp-header":"N"}}}}]}`
			fixedAnswer(200, "application/json", string(mcp.ResultBody(m.ID, jsontext.Value(list))))(w, r, m)
			return
		}
		fixedAnswer(400, "application/json", string(mcp.ErrorBody(m.ID, mcp.CodeHeaderMismatch, "Mcp-Param-N is missing", nil)))(w, r, m)
	})
	_, err := caller.CallTool(t.Context(), "tool", jsontext.Value(`{"n":1}`))
	if err == nil || !strings.Contains(err.Error(), "Mcp-Param-N is missing") ||
		!strings.Contains(err.Error(), "not a string, integer or boolean") {
		t.Errorf("got %v, want what is missing and why", err)
	}
}

func TestListToolsReadsALongListWholeAndFailsOnAnEndlessOne(t *testing.T) {
	for last, want := range map[int]error{150: nil, -1: mcp.ErrTooManyPages} {
		m := endpointOf(t, func(w http.ResponseWriter, _ *http.Request, m *mcp.Message) {
			page, next := len(m.Cursor)+1, m.Cursor+"c"
			if page == last {
				next = ""
			}
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, `{"jsonrpc":"2.0","id":1,"result":{"tools":[{"name":"t"}],"nextCursor":"`+next+`"}}`)
		})
		if tools, _, err := m.ListTools(t.Context()); !errors.Is(err, want) || (err == nil && len(tools) != last) {
			t.Errorf("ListTools of %d pages returned %d tools and %v, want all tools or the error %v", last, len(tools), err, want)
		}
	}
}

func TestListToolsFetchesEveryPageOfTheToolList(t *testing.T) {
	pages := map[string]string{
		"":    `{"tools":[{"name":"a","x":1}],"nextCursor":"two","_meta":{"sallyport/unavailable":{"crm":"no answer"}}}`,
		"two": `{"tools":[{"name":"b"}],"_meta":{"sallyport/outdated":{"wiki":"status 502"}}}`,
	}
	m := endpointOf(t, func(w http.ResponseWriter, _ *http.Request, m *mcp.Message) {
		page := ""
		if strings.Contains(string(m.Params()), `"cursor":"two"`) {
			page = "two"
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"jsonrpc":"2.0","id":1,"result":`+pages[page]+`}`)
	})
	tools, failures, err := m.ListTools(t.Context())
	if err != nil || len(tools) != 2 || string(tools[0]) != `{"name":"a","x":1}` {
		t.Errorf("ListTools = %s, %v, want both tools", tools, err)
	}
	if failures.Unavailable["crm"] != "no answer" || failures.Outdated["wiki"] != "status 502" {
		t.Errorf("the failures are %+v, want crm unavailable and wiki outdated", failures)
	}
}
