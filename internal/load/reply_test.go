package load

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
)

type acceptAll struct{}

func (acceptAll) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusAccepted, Body: http.NoBody}, nil
}

// judge returns the failure class of a response to the request with the id 1, or "" for a success.
func judge(contentType, body string) string {
	c := &Client{network: acceptAll{}}
	header := http.Header{"Content-Type": {contentType}}
	resp := &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(strings.NewReader(body))}
	if err := c.read(context.Background(), resp, c.newReply()); err != nil {
		return Classify(err)
	}
	return ""
}

func result(members string) string { return `{"jsonrpc":"2.0","id":1,"result":{` + members + `}}` }

func largeContent() string {
	return `"content":[{"type":"text","text":"` + strings.Repeat(`{\"id\":17,\"isError\":true,\"a\":\"b\"}`, 5000) + `"}]`
}

func TestOnlyASuccessfulResultCountsAsSuccess(t *testing.T) {
	const progress = `{"jsonrpc":"2.0","method":"notifications/progress","params":{"result":1}}`
	for _, test := range []struct{ name, message, want string }{
		{"a result", result(`"content":[],"isError":false`), ""},
		{"a large result", result(largeContent()), ""},
		{"data about errors", result(`"structuredContent":{"isError":true,"error":{},"sallyport/error":{"code":1}}`), ""},
		{"a failed result", result(`"isError" : true `), "the tool reports an error"},
		{"isError after 200 kB", result(largeContent() + `,"isError":true`), "the tool reports an error"},
		{"a refusal as a result", result(`"_meta":{"sallyport/error":{"code":1005}},"isError":true`), "a limit is reached (1005)"},
		{"a link without isError", result(`"_meta":{"sallyport/error":{"code":1004}}`), "the user must open a link (1004)"},
		{"a link as an error", `{"jsonrpc":"2.0","id":1,"error":{"code":-32042}}`, "the user must open a link (-32042)"},
		{"a question", result(`"resultType":"input_required"`), "the call asks for input"},
		{"an error about a result", `{"jsonrpc":"2.0","id":1,"error":{"code":7,"message":"result"}}`, "JSON-RPC error 7"},
		{"another request's result", `{"jsonrpc":"2.0","id":2,"result":{}}`, "no JSON-RPC response"},
		{"half a result", result(largeContent())[:100_000], "no JSON-RPC response"},
		{"a notification", progress, "no JSON-RPC response"},
		{"a page", "<html>", "no JSON-RPC response"},
		{"nothing", "", "no JSON-RPC response"},
	} {
		if got := judge("application/json", test.message); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
		if got := judge("text/event-stream", "id: 1\n\ndata: "+progress+"\n\ndata: "+test.message+"\n\n"); got != test.want {
			t.Errorf("%s in a stream: got %q, want %q", test.name, got, test.want)
		}
	}
}

func FuzzFailedResultNeverCountsAsSuccess(f *testing.F) {
	f.Add(`{"isError":false,"a":["\\\"}"]}`)
	f.Add(`{"jsonrpc":"2.0","id":1,"method":"elicitation/create"}`)
	f.Fuzz(func(t *testing.T, data string) {
		judge("text/event-stream", "data: "+data+"\n\n") // must not panic
		if jsontext.Value(data).IsValid() && judge("application/json", result(`"structuredContent":`+data+`,"isError":true`)) == "" {
			t.Errorf("a failed result with the content %s counts as a success", data)
		}
	})
}

// BenchmarkJudge200kB compares judging a result with validating it as JSON.
func BenchmarkJudge200kB(b *testing.B) {
	message := result(largeContent())
	event, value := "data: "+message+"\n\n", jsontext.Value(message)
	for name, step := range map[string]func(){
		"json":     func() { judge("application/json", message) },
		"event":    func() { judge("text/event-stream", event) },
		"validate": func() { value.IsValid() },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				step()
			}
		})
	}
}
