package load

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestLegacyClientKeepsASessionFromInitializeToDelete(t *testing.T) {
	received := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		received <- fmt.Sprintf("%s %s %s %s", r.Method, r.Header.Get(mcp.HeaderSession), r.Header.Get(mcp.HeaderVersion), body)
		request := mcp.ObjectOrEmpty(body)
		switch method, _ := request.Text("method"); method {
		case "initialize":
			w.Header().Set(mcp.HeaderSession, "s")
			_, _ = w.Write(mcp.ResultBody(request.Get("id"), []byte(`{"protocolVersion":"2025-06-18"}`)))
		case "tools/call":
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprintf(w, "data: %s\n\n", mcp.RequestBody(request.Get("id"), "roots/list", nil))
			fmt.Fprintf(w, "data: %s\n\n", mcp.ResultBody(request.Get("id"), []byte("{}")))
		default:
			w.WriteHeader(http.StatusAccepted)
		}
	}))
	defer server.Close()
	request := Request{Method: "tools/call", Tool: "t", Arguments: "{}", Legacy: true, Capabilities: EditorCapabilities}
	c, err := Open(t.Context(), Target{URL: server.URL, Protocol: "h1"}, request)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Do(t.Context()); err != nil {
		t.Error(err)
	}
	c.Close()
	close(received)
	for _, want := range []struct{ head, part string }{
		{"POST  2025-11-25", EditorCapabilities},
		{"POST s 2025-06-18", "notifications/initialized"},
		{"POST s 2025-06-18", "tools/call"},
		{"POST s 2025-06-18", `"roots":[]`},
		{"DELETE s 2025-06-18", ""},
	} {
		if got := <-received; !strings.HasPrefix(got, want.head) || !strings.Contains(got, want.part) {
			t.Errorf("the server received %q, want %q", got, want)
		}
	}
}
