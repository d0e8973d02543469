package process

import (
	"bufio"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// companyProxy is an HTTP proxy for servers whose host names only the proxy can resolve.
type companyProxy struct {
	*httptest.Server
	servers map[string]string // servers maps each HOST:PORT to the server's real address.

	mu    sync.Mutex // mu protects the fields below.
	asked []string
}

func newCompanyProxy(t *testing.T, servers map[string]string) *companyProxy {
	t.Helper()
	p := &companyProxy{servers: servers}
	p.Server = httptest.NewServer(p)
	t.Cleanup(p.Close)
	return p
}

func (p *companyProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	p.asked = append(p.asked, r.Method+" "+r.Host)
	p.mu.Unlock()
	server, err := net.Dial("tcp", p.servers[r.Host])
	if r.Method != http.MethodConnect || err != nil {
		http.Error(w, "no such server", http.StatusBadGateway)
		return
	}
	defer server.Close()
	client, buffered, err := w.(http.Hijacker).Hijack()
	if err != nil {
		return
	}
	defer client.Close()
	_, _ = io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, io.MultiReader(bufio.NewReader(buffered), client))
	}()
	_, _ = io.Copy(client, server)
}

func (p *companyProxy) wasAsked(request string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Contains(p.asked, request)
}

// Upstreams and authorization servers must be reachable on a network whose only way out is a proxy.
func TestOutboundRequestsUseTheConfiguredProxy(t *testing.T) {
	t.Parallel()
	mcp := newServer(t)
	crm := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer by-proxy" {
			r.Header.Set("X-Api-Key", upstreamSecret)
		}
		mcp.ServeHTTP(w, r)
	}))
	t.Cleanup(crm.Close)
	auth := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprint(w, `{"access_token":"by-proxy","token_type":"Bearer","expires_in":3600}`)
	}))
	t.Cleanup(auth.Close)
	proxy := newCompanyProxy(t, map[string]string{
		"crm.example.com:443": crm.Listener.Addr().String(), "auth.example.com:443": auth.Listener.Addr().String(),
	})

	n := newNode(t)
	start := sallyport(t, startArgs(n.dir)...)
	start.Env = slices.DeleteFunc(start.Env, func(v string) bool { return strings.Contains(strings.ToUpper(v), "_PROXY=") })
	start.Env = append(start.Env, "HTTPS_PROXY="+proxy.URL)
	n.process = launch(t, start)
	n.waitUntilServing()
	up := upstream("u", "https://crm.example.com/mcp")
	up.Spec.CACert = manifest.NewText(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: crm.Certificate().Raw})))
	up.Spec.Credential = manifest.CredentialSpec{
		Grant: "client_credentials", TokenURL: "https://auth.example.com/token", ClientID: "gateway",
		ClientSecret: manifest.NewSecret(crypto.SecretString("s")),
	}
	n.put(up)
	n.put(agent("A", "r"))
	n.put(permitAll("r"))
	asAgent := sallyport(t, "call", "u/echo", "--data-dir", n.dir)
	asAgent.Env = append(asAgent.Env, "SALLYPORT_TOKEN="+n.issueToken("A").Text)
	call := launch(t, asAgent)
	if status := call.waitForExit(); status != 0 || !strings.Contains(call.out.String(), "done") {
		t.Errorf("call: exit status %d, want 0 and \"done\": %s%s", status, call.out, call.errOut)
	}
	for _, server := range []string{"CONNECT crm.example.com:443", "CONNECT auth.example.com:443"} {
		if !proxy.wasAsked(server) {
			t.Errorf("the proxy received no request for %s", server)
		}
	}
	n.stop()
}
