package peer

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"runtime"
	"strings"
	"testing"
	"time"
)

type emptyResults struct{}

func (emptyResults) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, ContentLength: 2, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestReverseProxyReadsTheRequestAfterTheResponseHasBegun(t *testing.T) {
	echo := httptest.NewServer(fullDuplex(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		_, _ = io.Copy(w, r.Body)
	})))
	defer echo.Close()
	proxy := httptest.NewServer(fullDuplex(newReverseProxy(&url.URL{Scheme: "http", Host: echo.Listener.Addr().String()}, nil)))
	defer proxy.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	body, sender := io.Pipe()
	context.AfterFunc(ctx, func() { sender.CloseWithError(ctx.Err()) })
	resp, err := http.Post(proxy.URL, "text/plain", body)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	_, _ = io.WriteString(sender, "late")
	sender.Close()
	if got, err := io.ReadAll(resp.Body); string(got) != "late" || err != nil {
		t.Errorf("got the body %q and the error %v, want late", got, err)
	}
}

// The benchmarks compare the gateway with this plain reverse proxy. If the proxy wasted time on a new buffer for each response, the
// gateway would look better than it is.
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
