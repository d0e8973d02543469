package bridge

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func FuzzMessage(f *testing.F) {
	for _, seed := range []string{
		`{"jsonrpc":"2.0","id":9007199254740993,"method":"tools/call","params":{"name":"x",` +
			`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28"}}}`,
		"{\r\n\"jsonrpc\":\"2.0\",\n\"id\":null,\"error\":{\"code\":1,\"message\":\"\\n\"}}",
		`{"method":"a","id":1.5e3,"id":"b"}`, `[]`, `{"result":`, "\u2028{}",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := parseMessage(data)
		if err != nil {
			return
		}
		if bytes.ContainsAny(m.raw, "\r\n") || !json.Valid(m.raw) {
			t.Fatalf("the message %q is not a single line of JSON", m.raw)
		}
		var before, after bytes.Buffer
		if json.Compact(&before, data) != nil || json.Compact(&after, m.raw) != nil || before.String() != after.String() {
			t.Errorf("the message %q changed to %q", data, m.raw)
		}
		if m.Kind == mcp.Request && !json.Valid(newFailure(1, "x").response(m.ID)) {
			t.Errorf("an error response with the id %q is not valid JSON", m.ID)
		}
	})
}

func FuzzAnswer(f *testing.F) {
	for _, seed := range []string{
		"data: {\"jsonrpc\":\"2.0\",\"id\":1,\"result\":{}}\n\n",
		":x\r\n\r\nid: 1\nretry: 5\ndata:\n\nevent: message\ndata: {\"jsonrpc\":\"2.0\",\ndata: \"method\":\"a\"}\n\n",
		`{"jsonrpc":"2.0","id":1,"error":{"code":1,"message":"x"}}`, `{"title":"x","detail":"y"}`, "data: x",
	} {
		f.Add([]byte(seed), 200, "text/event-stream")
		f.Add([]byte(seed), 404, "application/problem+json")
		f.Add([]byte(seed), 200, "application/json; charset=utf-8")
	}
	f.Fuzz(func(t *testing.T, body []byte, status int, contentType string) {
		resp := &http.Response{
			StatusCode: status,
			Header:     http.Header{"Content-Type": {contentType}},
			Body:       io.NopCloser(bytes.NewReader(body)),
			Request:    &http.Request{URL: &url.URL{Scheme: "https", Host: "127.0.0.1"}},
		}
		var at cursor
		answered := false
		err := readResponse(resp, &at, func(m message) bool {
			if answered {
				t.Error("a message was delivered after the response")
			}
			if bytes.ContainsAny(m.raw, "\r\n") || !json.Valid(m.raw) {
				t.Errorf("the message %q is not a single line of JSON", m.raw)
			}
			answered = m.isResponseTo(jsontext.Value("1"))
			return answered
		})
		if answered != (err == nil) {
			t.Errorf("answered = %t with err = %v, want exactly one of them", answered, err)
		}
		if at.lastID != "" && !isValidHeaderValue(at.lastID) {
			t.Errorf("the event id %q is not a valid header value", at.lastID)
		}
		var f *failure
		if err != nil && !errors.Is(err, errNoResponse) && (!errors.As(err, &f) || !json.Valid(f.response(nil))) {
			t.Errorf("the error %v cannot be turned into a JSON-RPC response", err)
		}
	})
}

func FuzzTools(f *testing.F) {
	f.Add(
		[]byte(`{"jsonrpc":"2.0","id":1,"result":{"tools":[`+annotated+`,{"name":"bad","inputSchema":{"x-mcp-header":1}}]}}`),
		[]byte(`{"region":"a","limit":1e2}`),
	)
	f.Add([]byte(`{"result":{"tools":[]},"id":1,"result":{"tools":[{"inputSchema":{"x-mcp-header":1}}],"tools":[null]}}`), []byte(`[]`))
	f.Fuzz(func(t *testing.T, list, arguments []byte) {
		answer, err := parseMessage(list)
		if err != nil || answer.Result == nil {
			return
		}
		r := &relay{log: slog.New(slog.DiscardHandler), tools: newToolHeaders()}
		filtered := r.recordToolHeaders(answer)
		if !json.Valid(filtered.raw) || (len(answer.ID) > 0 && !bytes.Contains(filtered.raw, answer.ID)) {
			t.Errorf("filtering %q gave %q, want valid JSON with the same id", answer.raw, filtered.raw)
		}
		if again := r.recordToolHeaders(filtered); !bytes.Equal(again.raw, filtered.raw) {
			t.Errorf("%q became %q when filtered again", filtered.raw, again.raw)
		}
		if !json.Valid(arguments) {
			return
		}
		tools := mcp.ArrayOrEmpty(member(filtered.Result, "tools"))
		for _, tool := range tools {
			call := mcp.Message{Method: "tools/call", Name: stringValue(member(tool, "name")), Arguments: arguments}
			header := r.modernHeader(message{Message: call}, mcp.LatestModern)
			header.Del(mcp.HeaderName)
			for name, values := range header {
				if values[0] != "" && !isValidHeaderValue(values[0]) {
					t.Errorf("header %s has the invalid value %q", name, values)
				}
			}
		}
	})
}
