//go:build interop

package interop

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
)

// maxShimBody is the size in bytes of the largest request body that the tests' proxies accept.
const maxShimBody = 8 << 20

// shim starts a plain HTTP proxy that adds the gateway token to each request, and returns its URL. The conformance
// suite needs this proxy, because it can neither send a token nor trust a private CA. Host and Origin pass unchanged,
// because the suite checks that foreign values are refused.
func shim(t *testing.T, endpoint, token string, roots *x509.CertPool) string {
	t.Helper()
	target, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{
		TLSClientConfig:    &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13},
		ForceAttemptHTTP2:  true,
		DisableCompression: true,
	}
	proxy := &httputil.ReverseProxy{
		Transport:     transport,
		FlushInterval: -1,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = target.Scheme
			r.Out.URL.Host = target.Host
			r.Out.URL.Path = target.Path
			r.Out.Header.Set("Authorization", "Bearer "+token)
		},
	}
	t.Cleanup(transport.CloseIdleConnections)
	return serve(t, proxy.ServeHTTP) + target.Path
}

// serve starts an HTTP server that buffers each request's body before it calls the handler, and returns the server's URL.
func serve(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The body is buffered first. A ReverseProxy that is still reading it may truncate the response (golang/go#40747),
		// and does not notice a disconnect.
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxShimBody))
		if err != nil {
			http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		handler(w, r)
	}))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return server.URL
}

func TestConformanceProxyForwardsRequestsStreamsAndCancellation(t *testing.T) {
	t.Parallel()
	received := make(chan *http.Request, 1)
	cancelled := make(chan struct{})
	endpoint := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Errorf("read what the shim sent: %v", err)
		}
		received <- r
		w.Header().Set("Content-Type", "text/event-stream")
		w.Write(append([]byte("data: "), append(body, "\n\n"...)...))
		w.(http.Flusher).Flush()
		<-r.Context().Done()
		close(cancelled)
	}))
	endpoint.EnableHTTP2 = true
	endpoint.StartTLS()
	defer endpoint.Close()
	roots := x509.NewCertPool()
	roots.AddCert(endpoint.Certificate())

	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	req, err := http.NewRequestWithContext(
		ctx, http.MethodPost, shim(t, endpoint.URL+"/mcp/everything", "spt_x", roots), strings.NewReader("{}"),
	)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = "elsewhere.example"
	req.Header.Set("Origin", "http://elsewhere.example")
	req.Header.Set("Mcp-Method", "ping")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	got := <-received
	for name, values := range map[string][2]string{
		"protocol":      {got.Proto, "HTTP/2.0"},
		"path":          {got.URL.Path, "/mcp/everything"},
		"host":          {got.Host, "elsewhere.example"},
		"Origin":        {got.Header.Get("Origin"), "http://elsewhere.example"},
		"Mcp-Method":    {got.Header.Get("Mcp-Method"), "ping"},
		"Authorization": {got.Header.Get("Authorization"), "Bearer spt_x"},
	} {
		if values[0] != values[1] {
			t.Errorf("%s is %q, want %q", name, values[0], values[1])
		}
	}
	line, err := bufio.NewReader(resp.Body).ReadString('\n')
	if err != nil || line != "data: {}\n" {
		t.Fatalf("read %q, %v before the stream ended, want the event at once", line, err)
	}
	cancel()
	<-cancelled
}
