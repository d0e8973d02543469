package process

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// certificates simulates an operator's own CA. cert and key are the paths of the TLS certificate and key files that the node is given.
type certificates struct {
	t         testing.TB
	authority *crypto.Authority
	host      string
	cert, key string
}

func newCertificates(t testing.TB, host string) *certificates {
	t.Helper()
	authority, err := crypto.NewAuthority("operator", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	c := &certificates{t: t, authority: authority, host: host, cert: filepath.Join(dir, "cert.pem"), key: filepath.Join(dir, "key.pem")}
	c.issue()
	return c
}

// issue writes a new certificate and key to the node's TLS files, and returns the certificate's serial number.
func (c *certificates) issue() (serial string) {
	c.t.Helper()
	issued, err := c.authority.IssueServer([]string{c.host}, time.Now(), time.Hour)
	if err != nil {
		c.t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(issued.Certificate[0])
	if err != nil {
		c.t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(issued.PrivateKey)
	if err != nil {
		c.t.Fatal(err)
	}
	c.write(c.cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf.Raw}))
	c.write(c.key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	return leaf.SerialNumber.String()
}

func (c *certificates) write(path string, content []byte) {
	c.t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func (c *certificates) web() *http.Transport {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.authority.CertPEM())
	rt := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	c.t.Cleanup(rt.CloseIdleConnections)
	return rt
}

// serial requests /healthz and returns the serial number of the server's certificate.
func serial(t testing.TB, rt http.RoundTripper, url string) string {
	t.Helper()
	r, err := http.NewRequestWithContext(timeoutContext(t), http.MethodGet, url+"/healthz", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := rt.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("/healthz: status %d, %v, want 200", resp.StatusCode, err)
	}
	return resp.TLS.PeerCertificates[0].SerialNumber.String()
}

func TestSIGHUPSwapsTheCertificateAndKeepsConnections(t *testing.T) {
	t.Parallel()
	files := newCertificates(t, "127.0.0.1")
	n := newNode(t, "--tls-cert", files.cert, "--tls-key", files.key)
	n.start()
	old := files.web()
	before := serial(t, old, n.url)

	files.write(files.cert, []byte("not a certificate"))
	n.signal(syscall.SIGHUP)
	n.waitForStderr("the old one stays")
	if got := serial(t, files.web(), n.url); got != before {
		t.Error("an unreadable certificate replaced the working one")
	}

	after := files.issue()
	n.signal(syscall.SIGHUP)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for limit := timeoutContext(t); serial(t, files.web(), n.url) != after; {
		select {
		case <-tick.C:
		case <-limit.Done():
			t.Fatal("new connections still get the old certificate")
		}
	}
	if got := serial(t, old, n.url); got != before {
		t.Error("the existing connection did not survive the certificate swap")
	}
	n.stop()
}

func TestLocalCommandsTrustTheirNodesCertificateRegardlessOfItsHostName(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"gateway.example", "*.example"} {
		files := newCertificates(t, name)
		n := newNode(t, "--tls-cert", files.cert, "--tls-key", files.key)
		n.start()
		n.mustRun("node", "status")
		files.issue()
		n.signal(syscall.SIGHUP)
		n.mustRun("node", "status")

		stranger := newNode(t)
		stranger.start()
		if status, _, told := n.runCommand("node", "status", "--addr", stranger.url); status != 1 || !strings.Contains(told, "certificate") {
			t.Errorf("with another node at the address: exit status %d, want 1 and a certificate error: %s", status, told)
		}
	}
}

// get sends a GET request, and returns the response's status and body.
func get(t testing.TB, rt http.RoundTripper, url string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(timeoutContext(t), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	status, body, err := exchange(rt, r)
	if err != nil {
		t.Fatal(err)
	}
	return status, body
}

func TestAdminAPICanListenOnASeparateAddress(t *testing.T) {
	t.Parallel()
	n := newNode(t, "--admin-listen", "127.0.0.1:0")
	n.start()
	rt, admin := n.newTransport(), n.readFile("admin.addr")
	if admin == n.url {
		t.Fatalf("the admin API listens at the MCP address %s, want its own", admin)
	}
	if status, _ := get(t, rt, n.url+"/v1/status"); status != http.StatusNotFound {
		t.Errorf("admin API at the public address = %d, want 404", status)
	}
	for path, want := range map[string]int{"/mcp/u": http.StatusNotFound, "/v1/status": http.StatusUnauthorized} {
		if status, _ := get(t, rt, admin+path); status != want {
			t.Errorf("%s at the admin address is answered with %d, want %d", path, status, want)
		}
	}
	owner := client.New(admin, crypto.SecretString(n.readFile("admin.token")), rt)
	if _, err := owner.Put(timeoutContext(t), agent("A", "r"), client.PutOptions{}); err != nil {
		t.Error(err)
	}
	// Commands on the node's machine find the admin address through the data directory.
	p := launch(t, sallyport(t, "get", string(manifest.KindAgent), "--data-dir", n.dir))
	if status := p.waitForExit(); status != 0 || !strings.Contains(p.out.String(), "A") {
		t.Errorf("sallyport get: exit status %d, want 0 and agent A: %s%s", status, p.out, p.errOut)
	}
	n.stop()
}

func TestOpsAddressServesMetricsProfilesAndHealth(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.start()
	_, after, _ := strings.Cut(n.waitForStderr("metrics, profiles and health are served"), `"address":"`)
	ops, _, _ := strings.Cut(after, `"`)
	if host, _, err := net.SplitHostPort(ops); err != nil || host != "127.0.0.1" {
		t.Fatalf("the log gives the ops address as %q, want it on 127.0.0.1", ops)
	}
	plain := &http.Transport{}
	t.Cleanup(plain.CloseIdleConnections)
	status, body := get(t, plain, "http://"+ops+"/metrics")
	if status != http.StatusOK || !strings.Contains(body, "sallyport_raft_leader 1") || !strings.Contains(body, "sallyport_disk_low 0") {
		t.Errorf("GET /metrics = %d, want 200 with the leader and disk metrics: %s", status, body)
	}
	if status, _ := get(t, plain, "http://"+ops+"/debug/pprof/goroutine?debug=1"); status != http.StatusOK {
		t.Errorf("GET of a pprof profile = %d, want 200", status)
	}
	rt := n.newTransport()
	for path, want := range map[string]string{"/healthz": "ok", "/readyz": "ready"} {
		for place, from := range map[string]func() (int, string){
			"public": func() (int, string) { return get(t, rt, n.url+path) },
			"ops":    func() (int, string) { return get(t, plain, "http://"+ops+path) },
		} {
			if status, body := from(); status != http.StatusOK || strings.TrimSpace(body) != want {
				t.Errorf("GET %s at the %s address = %d %s, want 200 %s", path, place, status, body, want)
			}
		}
	}
	for _, path := range []string{"/metrics", "/debug/pprof/"} {
		if status, _ := get(t, rt, n.url+path); status != http.StatusNotFound {
			t.Errorf("GET %s at the public address = %d, want 404", path, status)
		}
	}
	n.stop()
}
