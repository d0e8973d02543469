package process

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestAuditTailShowsOldAndNewRecords_Long(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.start()
	n.put(agent("A"))
	tail := launch(t, sallyport(t, "audit", "tail", "--data-dir", n.dir, "-o", "json"))
	tail.waitForStdout(`"subject":"agent/A"`)
	n.put(agent("B"))
	tail.waitForStdout(`"subject":"agent/B"`)
	tail.signal(os.Interrupt)
	if status := tail.waitForExit(); status != 0 {
		t.Errorf("exit status %d, want 0: %s", status, tail.errOut)
	}
	n.stop()
}

func TestSIGHUPReloadsTheCertificate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	authority, err := crypto.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	issued, err := authority.IssueServer([]string{"127.0.0.1"}, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	certFile, keyFile := writeCertificate(t, dir, issued)
	n := newNode(t, "--tls-cert", certFile, "--tls-key", keyFile)
	n.start()
	if err := os.WriteFile(certFile, []byte("corrupt"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.signal(syscall.SIGHUP)
	n.waitForStderr("the old one stays")
	n.stop()
}

func TestCallsInFlightFinishWhenTheNodeStops(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan struct{}), make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var m struct {
			ID     json.RawMessage
			Method string
		}
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			t.Error(err)
		}
		w.Header().Set("Content-Type", "application/json")
		result := `{"resultType":"complete","supportedVersions":["2026-07-28"],"capabilities":{"tools":{}},"serverInfo":{"name":"slow",` +
			`"version":"1"}}`
		if m.Method == "tools/call" {
			close(arrived)
			<-release
			result = `{"resultType":"complete","content":[{"type":"text","text":"done"}]}`
		}
		_, _ = io.WriteString(w, `{"jsonrpc":"2.0","id":`+string(m.ID)+`,"result":`+result+`}`)
	}))
	defer slow.Close()
	n := newNode(t)
	n.start()
	n.put(upstream("slow", slow.URL))
	n.put(agent("A", "r"))
	n.put(permitAll("r"))
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(n.mustRun("token", "issue", "--agent", "A")), 0o600); err != nil {
		t.Fatal(err)
	}
	call := launch(t, sallyport(t, "call", "slow/tool", "--data-dir", n.dir, "--token-file", token))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	select {
	case <-arrived:
	case <-ctx.Done():
		t.Fatal("timed out waiting for the call to reach the upstream")
	}
	n.signal(syscall.SIGTERM)
	n.waitForStderr("letting the calls in flight finish")
	close(release)
	call.waitForStdout("done")
	if call.waitForExit() != 0 || n.waitForExit() != 0 {
		t.Errorf("the call or the node failed:\n%s%s", call.errOut, n.errOut)
	}
}

// writeCertificate writes a certificate and its key as PEM files.
func writeCertificate(t *testing.T, dir string, c *tls.Certificate) (certFile, keyFile string) {
	t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	var chain []byte
	for _, one := range c.Certificate {
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: one})...)
	}
	certFile, keyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	if err := os.WriteFile(certFile, chain, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return certFile, keyFile
}
