//go:build interop

package interop

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// era is a generation of MCP, legacy (with sessions) or modern (stateless). Its value is a protocol revision.
type era string

const (
	modern era = "2026-07-28"
	legacy era = "2025-11-25"
)

// upstreams has a function to start each kind of test server: "legacy" supports MCP 2025-11-25, "modern" 2026-07-28, and "dual" both.
var upstreams = map[string]func(*testing.T) string{
	"legacy": func(t *testing.T) string { return everythingServer(t, legacy) },
	"modern": func(t *testing.T) string { return modernOnly(t, everythingServer(t, modern)) },
	"dual":   func(t *testing.T) string { return everythingServer(t, modern) },
}

// everythingServer starts the Go SDK's conformance server, and returns its URL. For MCP 2025-11-25 (legacy), the server uses sessions. For
// 2026-07-28 (modern), it is stateless, and accepts requests of the older revision too.
func everythingServer(t *testing.T, e era) string {
	t.Helper()
	program := everythingProgram(t, "everything-server")
	addr := testnode.FreeAddr()
	stateless := "-stateless=false"
	if e == modern {
		stateless = "-stateless=true"
	}
	server := background(t, nil, program, "-http", addr, stateless)
	server.await(t, "the process's port to open", func() error {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err
	})
	return "http://" + addr + "/mcp"
}

// everythingProgram builds the Go SDK's conformance server or client ("everything-server" or "everything-client"), and returns its path.
func everythingProgram(t *testing.T, name string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), name)
	build := exec.CommandContext(t.Context(), "go", "build", "-o", program, "github.com/modelcontextprotocol/go-sdk/conformance/"+name)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build go-sdk's %s: %v\n%s", name, err, out)
	}
	return program
}

var supportedVersions = regexp.MustCompile(`"supportedVersions":\[[^\]]*\]`)

// modernOnly returns the URL of a proxy that makes a server support only MCP 2026-07-28, by refusing requests of older revisions.
func modernOnly(t *testing.T, endpoint string) string {
	t.Helper()
	target, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	proxy := &httputil.ReverseProxy{
		FlushInterval: -1,
		Rewrite:       func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = target.Scheme, target.Host },
		ModifyResponse: func(resp *http.Response) error {
			if resp.Request.Header.Get("Mcp-Method") != "server/discover" {
				return nil
			}
			body, err := io.ReadAll(resp.Body)
			if err != nil {
				return err
			}
			body = supportedVersions.ReplaceAll(body, []byte(`"supportedVersions":["`+string(modern)+`"]`))
			resp.Body = io.NopCloser(bytes.NewReader(body))
			resp.Header.Del("Content-Length")
			return nil
		},
	}
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		version := r.Header.Get("Mcp-Protocol-Version")
		switch {
		case r.Method != http.MethodPost:
			w.WriteHeader(http.StatusMethodNotAllowed)
		case version != string(modern):
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(
				w,
				`{"jsonrpc":"2.0","id":null,"error":{"code":-32022,"message":"unsupported protocol version","data":{"supported":[%q],"requested":%q}}}`,
				modern, version,
			)
		default:
			proxy.ServeHTTP(w, r)
		}
	}) + target.Path
}

// legacyOnly returns the URL of a proxy that refuses server/discover, so that clients fall back to an MCP revision before 2026-07-28.
func legacyOnly(t *testing.T, endpoint string) string {
	t.Helper()
	target, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: target.Scheme, Host: target.Host})
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Mcp-Method") == "server/discover" {
			http.Error(w, "there is no session", http.StatusBadRequest)
			return
		}
		proxy.ServeHTTP(w, r)
	}) + target.Path
}
