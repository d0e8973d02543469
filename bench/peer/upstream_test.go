package peer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestBenchmarkUpstreamUsesTheRequestedHTTPFraming(t *testing.T) {
	server := httptest.NewServer(new(upstream))
	defer server.Close()
	for _, c := range []struct {
		framing             Framing
		contentType, prefix string
		hasLength           bool
	}{
		{WithLength, "application/json", "", true},
		{InChunks, "application/json", "", false},
		{AsEvent, "text/event-stream", "event: message\ndata: ", false},
	} {
		for tool, size := range map[string]int{"echo": 400, "result": 200_000} {
			const call = `{"jsonrpc":"2.0","id":7,"method":"tools/call","params":{"name":%q,"arguments":{"bytes":%d,"framing":%q}}}`
			resp, err := server.Client().Post(server.URL, "application/json", strings.NewReader(fmt.Sprintf(call, tool, size, c.framing)))
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(resp.Body)
			if err := cmp.Or(err, resp.Body.Close()); err != nil || resp.StatusCode != http.StatusOK {
				t.Fatalf("%s, framing %q: status %d, error %v", tool, c.framing, resp.StatusCode, err)
			}
			if got := resp.Header.Get("Content-Type"); got != c.contentType || (resp.ContentLength >= 0) != c.hasLength {
				t.Errorf("%s: got %s with the length %d, want %+v", tool, got, resp.ContentLength, c)
			}
			if message, ok := bytes.CutPrefix(body, []byte(c.prefix)); !ok || !json.Valid(message) || len(message) < size {
				t.Errorf("%s, framing %q: got %d bytes, %.80q, want a message of at least %d", tool, c.framing, len(body), body, size)
			}
		}
	}
}

// If the server answered server/discover, a node would call it without a session, and the benchmark would measure the wrong era.
func TestLegacyUpstreamServesOnlySessions(t *testing.T) {
	var session string
	for _, step := range []struct {
		method string
		status int
	}{
		{"server/discover", http.StatusBadRequest},
		{"tools/call", http.StatusBadRequest},
		{"initialize", http.StatusOK},
		{"tools/call", http.StatusOK},
	} {
		r := httptest.NewRequest(http.MethodPost, "/mcp", strings.NewReader(`{"jsonrpc":"2.0","id":1,"method":"`+step.method+`"}`))
		r.Header.Set("Mcp-Session-Id", session)
		w := httptest.NewRecorder()
		new(legacyUpstream).ServeHTTP(w, r)
		if w.Code != step.status {
			t.Errorf("%s in the session %q: got status %d, want %d", step.method, session, w.Code, step.status)
		}
		session = w.Header().Get("Mcp-Session-Id")
	}
}
