package server

import (
	"compress/gzip"
	"io"
	"net/http"
	"strings"
	"testing"
)

// The test is not parallel, because its large messages would keep the voters of other tests from sending heartbeats.
func TestSecretMaskingAndSizeLimitsApplyToCompressedUpstreamResponses(t *testing.T) {
	f := launch(t)
	const key, isJSON, isEvents = "key0f9a8b7c6d5e4", "application/json", "text/event-stream"
	result := func(text string) string {
		return `{"jsonrpc":"2.0","id":ID,"result":{"resultType":"complete","content":[{"type":"text","text":"` + text + `"}]}}`
	}
	tests := map[string]struct{ mediaType, body, want string }{
		"json":          {isJSON, result("got " + key), "got ****************"},
		"events":        {isEvents, "data: " + result("got "+key) + "\n\n", "got ****************"},
		"json-bomb":     {isJSON, result(strings.Repeat("x", 16<<20)), "more than 16 MiB after decompression"},
		"events-bomb":   {isEvents, "data: " + result(strings.Repeat("x", 16<<20)) + "\n\n", "more than 16 MiB after decompression"},
		"comments-bomb": {isEvents, "id: 1\ndata:\n\n" + strings.Repeat(":"+strings.Repeat("x", 1<<20)+"\n", 17), "more than 16 MiB after"},
	}
	handler := func(w http.ResponseWriter, s *upstreamRequest) {
		for tool, test := range tests {
			if s.Method == "tools/call" && strings.Contains(s.Body, `"name":"`+tool+`"`) {
				w.Header().Set("Content-Encoding", "gzip")
				z, _ := gzip.NewWriterLevel(w, gzip.BestSpeed)
				defer z.Close()
				w.Header().Set("Content-Type", test.mediaType)
				_, _ = io.WriteString(z, strings.ReplaceAll(test.body, "ID", string(s.ID)))
				return
			}
		}
		serveSuccess(w, s)
	}
	f.putStaticUpstream("new", newScriptedUpstream(t, onlyModernEra, handler).URL, "X-Api-Key", key)
	f.putStaticUpstream("old", newScriptedUpstream(t, onlyLegacyEra, handler).URL, "X-Api-Key", key)
	rt := f.protocols()["HTTP/2.0"]
	session, bridged := f.openSession(rt, "old"), f.openSession(rt, "new")
	for tool, test := range tests {
		params := `{"name":"` + tool + `","arguments":{}}`
		for way, r := range map[string]*http.Request{
			"modern to modern": f.modern("new", "1", tool, "{}"),
			"modern to legacy": f.modern("old", "1", tool, "{}"),
			"legacy to legacy": f.legacy("old", session, "1", "tools/call", params),
			"legacy to modern": f.legacy("new", bridged, "1", "tools/call", params),
			"at /mcp":          toAggregateEndpoint(f.modern("", "1", "new__"+tool, "{}")),
		} {
			if _, got := f.do(rt, r); !strings.Contains(got, test.want) {
				t.Errorf("%s, %s: got %.300q, want %q", tool, way, got, test.want)
			}
		}
	}
}
