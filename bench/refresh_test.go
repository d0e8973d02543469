package main

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// The token refresh benchmark passes or fails according to the counters of its fake token endpoint, so those counters must be exact.
func TestFakeTokenEndpointCountsRefreshesReplaysAndRateLimitedRequests(t *testing.T) {
	e := newEndpoint(storm{lifetime: time.Minute, limit: 1 << 20})
	ask := func(token string) int {
		r := httptest.NewRequest(http.MethodPost, "/token", strings.NewReader(url.Values{"refresh_token": {token}}.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		w := httptest.NewRecorder()
		e.ServeHTTP(w, r)
		return w.Code
	}
	for _, token := range []string{"a", "b", "a"} {
		if status := ask(token); status != http.StatusOK {
			t.Errorf("status %d, want 200", status)
		}
	}
	e.limit = 0
	if status := ask("c"); status != http.StatusTooManyRequests {
		t.Errorf("status %d beyond the limit, want 429", status)
	}
	if got := e.seen; got.Requests != 4 || got.Renewed != 3 || got.Repeated != 1 || got.Limited != 1 || got.Busiest < 1 {
		t.Errorf("got %+v, want 4 requests: 3 renewed, 1 repeated and 1 limited", got)
	}
}

func TestFakeTokenEndpointPrintsItsAddressAndStatistics(t *testing.T) {
	in, end := io.Pipe()
	var out bytes.Buffer
	if err := end.Close(); err != nil {
		t.Fatal(err)
	}
	if err := runEndpoint(storm{lifetime: time.Minute, limit: 1}, in, &out); err != nil {
		t.Fatal(err)
	}
	var at endpointAddress
	var met endpointStats
	lines := json.NewDecoder(&out)
	if err := lines.Decode(&at); err != nil || !strings.HasPrefix(at.TokenURL, "https://127.0.0.1:") ||
		!bytes.Contains(at.CA, []byte("BEGIN CERTIFICATE")) {
		t.Errorf("first line: got %+v, %v; want the endpoint's URL and CA", at, err)
	}
	if err := lines.Decode(&met); err != nil || met.Requests != 0 {
		t.Errorf("last line: got %+v, %v; want statistics with no requests", met, err)
	}
}

func TestTokenRefreshBenchmarkParsesAndValidatesItsFlags(t *testing.T) {
	if s, err := parseStorm([]string{"-n", "2000", "-window", "10s"}); err != nil || s.credentials != 2000 || s.window != 10*time.Second ||
		s.loading != 20*time.Second {
		t.Errorf("parseStorm = %+v, %v, want 2000 credentials, a window of 10s and 20s of loading", s, err)
	}
	for _, args := range [][]string{{"-n", "0"}, {"-life", "1s"}, {"-window", "0s"}, {"-limit", "0"}, {"more"}} {
		if s, err := parseStorm(args); err == nil {
			t.Errorf("parseStorm(%v) = %+v, want an error", args, s)
		}
	}
	write := func(text string) string { return writeFile(t, text) }
	const server = "https://login.example/token"
	for says, args := range map[string][]string{
		"is not the URL":       {"-token-url", "login.example", "-refresh-tokens", write("a")},
		"needs -refresh-tok":   {"-token-url", server},
		"1 refresh tokens mo":  {"-token-url", server, "-refresh-tokens", write("a\nb\na\n")},
		"has no refresh":       {"-token-url", server, "-refresh-tokens", write("\n")},
		"read the refresh":     {"-token-url", server, "-refresh-tokens", "/nowhere"},
		"read the client's":    {"-token-url", server, "-refresh-tokens", write("a"), "-client-secret", "/nowhere"},
		"read the certificate": {"-token-url", server, "-refresh-tokens", write("a"), "-ca", "/nowhere"},
		"-token-url \"\"":      {"-refresh-tokens", write("a")},
	} {
		if s, err := parseStorm(args); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v: %+v, %v, want %q", args, s, err, says)
		}
	}
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// When the benchmark refreshes tokens at an external OAuth server, it must authenticate with the client id and secret that it was given.
func TestRefreshBenchmarkUsesTheGivenOAuthClientAtAnExternalServer_Long(t *testing.T) {
	issued := []string{"one", "two", "three"}
	var mu sync.Mutex
	presented := map[string]int{}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		id, secret, _ := r.BasicAuth()
		if id != "mine" || secret != "s3cret" || r.URL.Path != "/t" {
			t.Errorf("request to %s by client %q, want /t by \"mine\" with its secret", r.URL, id)
		}
		presented[r.PostFormValue("refresh_token")]++
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprintf(w, `{"access_token":"a","refresh_token":"next-%d","token_type":"Bearer","expires_in":3600}`, len(presented))
	}))
	defer server.Close()
	s, err := parseStorm([]string{
		"-token-url", server.URL + "/t", "-client-id", "mine", "-client-secret", writeFile(t, "s3cret\n"), "-refresh-tokens",
		writeFile(t, strings.Join(issued, "\n")),
		"-ca", writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))), "-life", "5m",
		"-window", "1s", "-loading", "5s",
	})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := benchStorm(t.Context(), s, &out); err != nil || !strings.Contains(out.String(), "3 of 3") ||
		strings.Contains(out.String(), "answered 429") {
		t.Errorf("benchStorm = %v, want 3 of 3 refreshed and no 429:\n%s", err, &out)
	}
	mu.Lock()
	defer mu.Unlock()
	for _, token := range issued {
		if presented[token] != 1 {
			t.Errorf("%q was presented %d times, want 1", token, presented[token])
		}
	}
}
