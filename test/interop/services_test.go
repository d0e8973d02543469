//go:build interop

package interop

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/manual"
)

// startService starts a program of the Debian packages in bin/_services, and waits until it accepts connections at address.
func startService(t *testing.T, program, address string, args ...string) *process {
	t.Helper()
	path, env := debianProgram(t, program)
	p := background(t, env, path, args...)
	p.awaitListener(t, address)
	return p
}

// debianProgram returns the path of a program in bin/_services and the environment that it needs, or skips the test.
func debianProgram(t *testing.T, program string) (path string, env []string) {
	t.Helper()
	root, err := filepath.Abs("../../bin/_services")
	path = filepath.Join(root, "usr/sbin", program)
	if _, missing := os.Stat(path); err != nil || missing != nil {
		t.Skip(program + " is not in bin/_services: make test-interop downloads it on Debian and Ubuntu")
	}
	libraries, _ := filepath.Glob(root + "/usr/lib/*-linux-*")
	modules, _ := filepath.Glob(root + "/usr/lib/*/rsyslog")
	more, _ := filepath.Glob(root + "/lib/*-linux-*")
	return path, []string{
		"LD_LIBRARY_PATH=" + strings.Join(append(append(libraries, more...), root+"/usr/lib"), ":"), "RSYSLOG_MODDIR=" + modules[0] + "/",
	}
}

// condaProgram returns the path of a program that make has installed from conda-forge, or skips the test.
func condaProgram(t *testing.T, environment, program string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("../../bin", "_"+environment, "bin", program))
	if _, missing := os.Stat(path); err != nil || missing != nil {
		t.Skipf("%s is not in bin/_%s: make test-interop installs it with micromamba", program, environment)
	}
	return path
}

// printedConfiguration returns the manual's first code block with the given language tag, such as "nginx". oldNew lists pairs of strings
// to replace in the block, as for strings.NewReplacer.
func printedConfiguration(t *testing.T, language string, oldNew ...string) string {
	t.Helper()
	pages, err := manual.Read(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range pages {
		for _, block := range page.Blocks {
			if block.Language != language {
				continue
			}
			for i := 0; i < len(oldNew); i += 2 {
				// Every string to replace must still be in the manual's example. Otherwise the test would run with the example's own address or file.
				if !strings.Contains(block.Code, oldNew[i]) {
					t.Fatalf("%s no longer contains %q", block.At, oldNew[i])
				}
			}
			return strings.NewReplacer(oldNew...).Replace(block.Code)
		}
	}
	t.Fatalf("the manual has no %s block", language)
	return ""
}

func writeTemp(t *testing.T, name, content string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// certificate holds a test certificate and its private key, and the paths of their PEM files.
type certificate struct {
	*x509.Certificate
	key               *ecdsa.PrivateKey
	certFile, keyFile string
}

// newCertificate issues a certificate for a name and for 127.0.0.1. Without an issuer it creates a CA.
func newCertificate(t *testing.T, name string, issuer *certificate) *certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &certificate{key: key, Certificate: &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), BasicConstraintsValid: true, IsCA: issuer == nil,
	}}
	if issuer == nil {
		issuer = c
	}
	der, err := x509.CreateCertificate(rand.Reader, c.Certificate, issuer.Certificate, key.Public(), issuer.key)
	if err == nil {
		c.Certificate, err = x509.ParseCertificate(der)
	}
	if err != nil {
		t.Fatal(err)
	}
	private, _ := x509.MarshalPKCS8PrivateKey(key) // Marshalling a P-256 key cannot fail.
	c.certFile = writeTemp(t, "cert.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	c.keyFile = writeTemp(t, "key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
	return c
}

// awaitCondition waits until `sallyport node status` reports a health condition of the given kind and state, whose
// message or remedy contains the given text.
func (n *node) awaitCondition(t *testing.T, kind health.Kind, state health.State, text string) {
	t.Helper()
	n.await(t, fmt.Sprintf("a condition %s that is %s with %q", kind, state, text), func() error {
		var status struct{ Conditions []health.Condition }
		if err := json.Unmarshal([]byte(n.sallyport(t, "node", "status", "-o", "json")), &status); err != nil {
			t.Fatal(err)
		}
		for _, c := range status.Conditions {
			if c.Kind == kind && c.State == state && strings.Contains(c.Message+c.Remedy, text) {
				return nil
			}
		}
		return fmt.Errorf("the conditions are %+v", status.Conditions)
	})
}

// restart starts a stopped node again.
func (n *node) restart(t *testing.T, args ...string) {
	t.Helper()
	n.process = background(t, nil, n.program, n.Args("start", args...)...)
	if _, err := n.AwaitReady(t.Context(), n.Process); err != nil {
		t.Fatal(err)
	}
}
