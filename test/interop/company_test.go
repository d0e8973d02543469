//go:build interop

package interop

import (
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// company simulates a corporate network, in which the identity provider can be reached only through an HTTP proxy.
type company struct {
	issuer   string
	addr     string // addr is the real listening address of the identity provider.
	provider *httptest.Server
	proxy    *url.URL
}

// startCompany starts a corporate HTTP proxy, and a TLS front end for the identity provider. Every program that the
// test starts from now on uses the proxy.
func startCompany(t *testing.T) *company {
	t.Helper()
	const name = "login.example.com"
	c := &company{issuer: "https://" + name, addr: testnode.FreeAddr()}
	c.provider = httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: c.addr})
		r.Out.Host = r.In.Host
		r.SetXForwarded()
	}})
	t.Cleanup(c.provider.Close)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		to := r.Host
		if to == name+":443" {
			to = c.provider.Listener.Addr().String()
		}
		if host, _, _ := net.SplitHostPort(to); r.Method != http.MethodConnect || host != "127.0.0.1" {
			http.Error(w, "this does not leave the company", http.StatusForbidden)
			return
		}
		client, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		// The error is ignored, because the function join notices a broken connection and closes it.
		_, _ = client.Write([]byte("HTTP/1.1 200 OK\r\n\r\n"))
		join(r.Context(), client, to)
	}))
	t.Cleanup(proxy.Close)
	var err error
	c.proxy, err = url.Parse(proxy.URL)
	if err != nil {
		t.Fatal(err)
	}
	roots := filepath.Join(t.TempDir(), "company.pem")
	if err := os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{
		Type: "CERTIFICATE", Bytes: c.provider.Certificate().Raw,
	}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HTTPS_PROXY", proxy.URL)
	t.Setenv("SSL_CERT_FILE", roots)
	return c
}

// employs starts the company's identity provider, with the gateway registered as a client. It returns a user whose browser reaches the
// provider through the company's proxy.
func (c *company) employs(t *testing.T, gateway *node, subject string) *person {
	t.Helper()
	startProvider(t, c.addr, nil, provided{Issuer: c.issuer, Clients: []map[string]any{gatewayClient(gateway.url)}})
	gateway.roots.AddCert(c.provider.Certificate())
	p := newPerson(t, gateway, "corp", subject)
	p.browser.http.Transport.(*http.Transport).Proxy = func(r *http.Request) (*url.URL, error) {
		if r.URL.Scheme+"://"+r.URL.Host == c.issuer {
			return c.proxy, nil
		}
		return nil, nil
	}
	return p
}
