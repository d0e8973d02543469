package bridge

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestRelayAddsMCPHeadersToStatelessRequests(t *testing.T) {
	cases := map[string]struct {
		method, params string
		want           map[string]string
	}{
		"list":         {"tools/list", ``, nil},
		"call":         {"tools/call", `,"name":"add","arguments":{}`, map[string]string{"Mcp-Name": "add"}},
		"prompt":       {"prompts/get", `,"name":"grüße"`, map[string]string{"Mcp-Name": "=?base64?Z3LDvMOfZQ==?="}},
		"resource":     {"resources/read", `,"uri":"file:///a b"`, map[string]string{"Mcp-Name": "file:///a b"}},
		"padded":       {"resources/read", `,"uri":" x"`, map[string]string{"Mcp-Name": "=?base64?IHg=?="}},
		"sentinel":     {"prompts/get", `,"name":"=?base64?literal?="`, map[string]string{"Mcp-Name": "=?base64?PT9iYXNlNjQ/bGl0ZXJhbD89?="}},
		"newline":      {"prompts/get", `,"name":"line1\nline2"`, map[string]string{"Mcp-Name": "=?base64?bGluZTEKbGluZTI=?="}},
		"task":         {"tasks/get", `,"taskId":"t1"`, map[string]string{"Mcp-Name": "t1"}},
		"other method": {"completion/complete", `,"name":"x","uri":"y"`, nil},
		"other case":   {"prompts/get", `,"NAME":"x"`, nil},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			node := startScriptedNode(t, func(w http.ResponseWriter, r *http.Request, m message) {
				want := map[string]string{"Mcp-Protocol-Version": "2026-07-28", "Mcp-Method": c.method}
				maps.Copy(want, c.want)
				if got := mcpHeaders(r.Header); !maps.Equal(got, want) {
					t.Errorf("headers = %q, want %q", got, want)
				}
				answerJSON(w, http.StatusOK, result(m, `{}`))
			})
			client := connect(t, node.URL)
			client.send(modern("1", c.method, c.params))
			client.expect(`{"jsonrpc":"2.0","id":1,"result":{}}`)
			client.end()
		})
	}
}

func mcpHeaders(header http.Header) map[string]string {
	got := map[string]string{}
	for name, values := range header {
		if strings.HasPrefix(name, "Mcp-") {
			got[name] = strings.Join(values, "|")
		}
	}
	return got
}

const annotated = `{"name":"run","inputSchema":{"type":"object","properties":{
	"region":{"type":"string","x-mcp-header":"Region"},
	"limit":{"type":"integer","x-mcp-header":"Limit"},
	"dry":{"type":["boolean","null"],"x-mcp-header":"Dry-Run"},
	"where":{"type":"object","properties":{"city":{"type":"string","x-mcp-header":"City"}}},
	"query":{"type":"string"}}}}`

func TestToolArgumentsAreMirroredInHeaders(t *testing.T) {
	cases := map[string]struct {
		arguments string
		want      map[string]string
	}{
		"all": {
			`{"region":"us-west1","limit":42,"dry":true,"where":{"city":"Köln"},"query":"x"}`,
			map[string]string{"Region": "us-west1", "Limit": "42", "Dry-Run": "true", "City": "=?base64?S8O2bG4=?="},
		},
		"none":      {`{"query":"x"}`, nil},
		"no object": {`[1]`, nil},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			node := startScriptedNode(t, func(w http.ResponseWriter, r *http.Request, m message) {
				if m.Method == "tools/list" {
					answerJSON(w, http.StatusOK, result(m, `{"tools":[`+annotated+`]}`))
					return
				}
				want := map[string]string{"Mcp-Protocol-Version": "2026-07-28", "Mcp-Method": "tools/call", "Mcp-Name": "run"}
				for name, value := range c.want {
					want["Mcp-Param-"+name] = value
				}
				if got := mcpHeaders(r.Header); !maps.Equal(got, want) {
					t.Errorf("headers = %q, want %q", got, want)
				}
				answerJSON(w, http.StatusOK, result(m, `{}`))
			})
			client := connect(t, node.URL)
			client.send(modern("1", "tools/list", ""))
			client.next()
			client.send(modern("2", "tools/call", `,"name":"run","arguments":`+c.arguments))
			client.expect(`{"jsonrpc":"2.0","id":2,"result":{}}`)
			client.end()
		})
	}
}

func TestRelayOmitsToolsWithInvalidHeaderAnnotationsFromToolLists(t *testing.T) {
	properties := func(p string) string { return `{"type":"object","properties":{"a":` + p + `}}` }
	cases := map[string]struct {
		schema string
		valid  bool
	}{
		"none":      {`{"type":"object"}`, true},
		"no schema": {`null`, true},
		"string":    {properties(`{"type":"string","x-mcp-header":"A"}`), true},
		"number":    {properties(`{"type":"number","x-mcp-header":"A"}`), false},
		"deep":      {strings.Repeat(`{"items":`, 100) + properties(`{"x-mcp-header":"A"}`) + strings.Repeat("}", 100), false},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			tool := `{"name":"t", "inputSchema":` + c.schema + `}`
			const before, first, last = `{"ttlMs":5, "tools" : [`, `{"name":"a", "big":9007199254740993}`, `{"vendor":1.0,"name":"z"}`
			node := startScriptedNode(t, func(w http.ResponseWriter, _ *http.Request, m message) {
				answerJSON(w, http.StatusOK, result(m, before+first+`,`+tool+`,`+last+`] }`))
			})
			client := connect(t, node.URL)
			client.send(modern("1", "tools/list", ""))
			want := `{"ttlMs":5,"tools":[` + first + `,` + last + `]}`
			if c.valid {
				want = before + first + `,` + tool + `,` + last + `] }`
			}
			client.expect(`{"jsonrpc":"2.0","id":1,"result":` + want + `}`)
			client.end()
			if logs := client.logs.String(); strings.Contains(logs, "left out") == c.valid {
				t.Errorf("want \"left out\" on stderr only for an invalid tool: %s", logs)
			}
		})
	}
}

func TestRelayFindsAToolsHeadersOnALatePage(t *testing.T) {
	node := startScriptedNode(t, func(w http.ResponseWriter, r *http.Request, m message) {
		switch {
		case m.Method == "tools/list" && len(m.Cursor) < 120:
			answerJSON(w, http.StatusOK, result(m, `{"tools":[],"nextCursor":"c`+m.Cursor+`"}`))
		case m.Method == "tools/list":
			answerJSON(w, http.StatusOK, result(m, `{"tools":[`+annotated+`]}`))
		case r.Header.Get("Mcp-Param-Region") == "":
			answerJSON(w, http.StatusBadRequest, string(mcp.ErrorBody(m.ID, mcp.CodeHeaderMismatch, "a header is missing", nil)))
		default:
			answerJSON(w, http.StatusOK, result(m, `{}`))
		}
	})
	client := connect(t, node.URL)
	client.send(modern("1", "tools/call", `,"name":"run","arguments":{"region":"eu"}`))
	client.expect(`{"jsonrpc":"2.0","id":1,"result":{}}`)
	client.end()
}

// A tool's schema says which arguments must be copied into Mcp-Param headers. This client calls a tool without listing first, so the relay
// must fetch the schema after the node reports a missing header.
func TestRelayFetchesToolSchemasAndRetriesAfterAMissingParamHeaderError(t *testing.T) {
	seen := newJournal()
	node := startScriptedNode(t, func(w http.ResponseWriter, r *http.Request, m message) {
		seen.add("%s %s", m.Method, r.Header.Get("Mcp-Param-Region"))
		switch {
		case m.Method == "tools/list" && m.Cursor == "":
			if m.Meta.ProgressToken != nil || m.Meta.ProtocolVersion != "2026-07-28" {
				t.Errorf("_meta = %s, want the protocol version and no progress token", m.Meta.Raw)
			}
			answerJSON(w, http.StatusOK, result(m, `{"tools":[{"name":"other"}],"nextCursor":"2"}`))
		case m.Method == "tools/list":
			answerJSON(w, http.StatusOK, result(m, `{"tools":[`+annotated+`]}`))
		case r.Header.Get("Mcp-Param-Region") == "":
			answerJSON(
				w, http.StatusBadRequest,
				fmt.Sprintf(`{"jsonrpc":"2.0","id":%s,"error":{"code":-32020,"message":"Mcp-Param-Region is missing"}}`, m.ID),
			)
		default:
			answerJSON(w, http.StatusOK, result(m, `{}`))
		}
	})
	client := connect(t, node.URL)
	client.send(modern("1", "tools/call", `,"name":"run","arguments":{"region":"eu"}`))
	client.expect(`{"jsonrpc":"2.0","id":1,"result":{}}`)
	// The tool "unknown" is not in the list, so the relay learns no header for it, and passes the node's error on without a retry.
	client.send(modern("2", "tools/call", `,"name":"unknown"`))
	client.expect(`{"jsonrpc":"2.0","id":2,"error":{"code":-32020,"message":"Mcp-Param-Region is missing"}}`)
	client.end()
	want := []string{
		"tools/call ", "tools/list ", "tools/list ", "tools/call eu",
		"tools/call ", "tools/list ", "tools/list ",
	}
	if got := seen.all(); !slices.Equal(got, want) {
		t.Errorf("the node saw %q, want %q", got, want)
	}
}

func TestCancellingAStatelessRequestClosesItsHTTPStream(t *testing.T) {
	seen := newJournal()
	node := startScriptedNode(t, func(w http.ResponseWriter, r *http.Request, m message) {
		seen.add("begin %s", m.Method)
		if m.Method == "ping" {
			answerJSON(w, http.StatusOK, result(m, `{}`))
			return
		}
		answerStream(w, "data: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/x\"}\n\n")
		<-r.Context().Done()
		seen.add("end %s", m.Method)
	})
	for name, method := range map[string]string{"call": "tools/call", "subscription": "subscriptions/listen"} {
		t.Run(name, func(t *testing.T) {
			client := connect(t, node.URL)
			client.send(modern(`"a"`, method, ""))
			client.expect(`{"jsonrpc":"2.0","method":"notifications/x"}`)
			client.send(`{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":"\u0061"}}`)
			seen.waitFor(t, "end "+method)
			// After the cancellation, the client must be able to reuse the request id "a".
			client.send(modern(`"a"`, "ping", ""))
			client.expect(`{"jsonrpc":"2.0","id":"a","result":{}}`)
			client.send(`{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":"b"}}`)
			client.end()
			if slices.Contains(seen.all(), "begin notifications/cancelled") {
				t.Error("notifications/cancelled was sent, which modern HTTP does not have")
			}
		})
	}
}

func TestSubscriptionIsClosedWhenStdinCloses(t *testing.T) {
	ended := make(chan struct{})
	node := startScriptedNode(t, func(w http.ResponseWriter, r *http.Request, _ message) {
		answerStream(w, "data: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/subscriptions/acknowledged\"}\n\n")
		<-r.Context().Done()
		close(ended)
	})
	client := connect(t, node.URL)
	client.send(modern("1", "subscriptions/listen", ""))
	client.next()
	client.end()
	<-ended
}

func TestOneRelayServesBothSessionBasedAndStatelessRequests(t *testing.T) {
	node := legacyNode(t, func(w http.ResponseWriter, r *http.Request, m message) {
		switch {
		case m.Method == "server/discover":
			answerJSON(w, http.StatusBadRequest, `{"jsonrpc":"2.0","id":null,"error":{"code":-32022,"message":"no"}}`)
		case m.Kind == mcp.Request:
			session, _ := json.Marshal(r.Header.Get("Mcp-Session-Id"))
			answerJSON(w, http.StatusOK, result(m, string(session)))
		default:
			w.WriteHeader(http.StatusMethodNotAllowed)
		}
	})
	client := connect(t, node.URL)
	client.send(modern("0", "server/discover", ""))
	client.expectFailure("0", -32022, "no")
	client.initialize()
	client.send(`{"jsonrpc":"2.0","id":1,"method":"ping"}`)
	client.expect(`{"jsonrpc":"2.0","id":1,"result":"session-1"}`)
	client.send(modern("2", "tools/list", ""))
	client.expect(`{"jsonrpc":"2.0","id":2,"result":""}`)
	client.end()
}
