package cli

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestBenchFallsBackToHTTP1UnlessAProtocolIsGiven(t *testing.T) {
	proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{}}`, mcp.ObjectOrEmpty(body).Get("id"))
	}))
	defer proxy.Close()
	roots := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SALLYPORT_CACERT", roots)
	t.Setenv("SALLYPORT_ADDR", proxy.URL)
	t.Setenv("SALLYPORT_TOKEN", "token")
	for flags, want := range map[string]string{"": "(modern, h1)", "--protocol h2": "no application protocol"} {
		var out strings.Builder
		run(t.Context(), Build{}, strings.Fields("bench u/t -n 1 -c 1 "+flags), strings.NewReader(""), &out, &out)
		if !strings.Contains(out.String(), want) {
			t.Errorf("with the flags %q, got %q, want %q in it", flags, &out, want)
		}
	}
}
