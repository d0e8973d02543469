package peer

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"runtime"
	"strings"
	"testing"
)

type emptyResults struct{}

func (emptyResults) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, ContentLength: 2, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

// A baseline that allocates a buffer for each response would flatter every ratio.
func TestReverseProxyReusesItsBuffers(t *testing.T) {
	proxy := newReverseProxy(&url.URL{Scheme: "http", Host: "upstream.example"}, nil)
	proxy.Transport = emptyResults{}
	request := httptest.NewRequest(http.MethodPost, "/mcp", nil)
	const calls = 200
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range calls {
		w := httptest.NewRecorder()
		if proxy.ServeHTTP(w, request); w.Body.String() != "{}" {
			t.Fatalf("got the body %q, want {}", w.Body)
		}
	}
	runtime.ReadMemStats(&after)
	if each, buffer := (after.TotalAlloc-before.TotalAlloc)/calls, uint64(len(copyBuffer{})); each >= buffer {
		t.Errorf("a call allocates %d bytes, want less than a buffer of %d", each, buffer)
	}
}
