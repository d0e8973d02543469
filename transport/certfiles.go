package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/pemfile"
)

// certCheckInterval is the minimum time between checks of the files for changes.
const certCheckInterval = time.Second

// CertFiles serves a certificate from two PEM files and reloads it when they change. The check happens during handshakes, so renewing a
// certificate needs neither a signal nor a file watcher.
type CertFiles struct {
	certPath, keyPath string
	logger            *slog.Logger
	now               func() time.Time

	current atomic.Pointer[tls.Certificate]

	mu      sync.Mutex // protects the following
	checked time.Time
	seen    certStamp // the files' metadata at the last attempt to load them, even if it failed
	err     error     // why that attempt failed
}

// certStamp holds the metadata of the certificate and key files, to detect when they change. It is zero if either is missing.
type certStamp struct{ cert, key fs.FileInfo }

// LoadCertFiles reads a certificate chain and its key from PEM files. Reloads are logged to logger, which may be nil.
func LoadCertFiles(certPath, keyPath string, logger *slog.Logger) (*CertFiles, error) {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	c := &CertFiles{certPath: certPath, keyPath: keyPath, logger: logger, now: time.Now}
	if err := c.Reload(); err != nil {
		return nil, err
	}
	return c, nil
}

// GetCertificate implements tls.Config.GetCertificate. It checks the files at most once a second.
func (c *CertFiles) GetCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	// One handshake does the check, and concurrent ones do not wait for it.
	if c.mu.TryLock() {
		defer c.mu.Unlock()
		c.reloadChanged()
	}
	return c.current.Load(), nil
}

// Reload reads the files immediately. If they are invalid, it returns an error and keeps the current certificate.
func (c *CertFiles) Reload() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = c.load(c.stamp())
	return c.err
}

// Err returns why the files cannot be used, so that an earlier certificate is still served. It is nil if they can.
func (c *CertFiles) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reloadChanged()
	return c.err
}

// reloadChanged reloads the files if they changed. The caller holds mu. An invalid pair is logged once and retried at the next change,
// because the certificate and the key are rarely replaced at the same instant.
func (c *CertFiles) reloadChanged() {
	now := c.now()
	if now.Sub(c.checked) < certCheckInterval {
		return
	}
	c.checked = now
	stamp := c.stamp()
	if stamp.same(c.seen) {
		return
	}
	c.err = c.load(stamp)
	if c.err != nil {
		c.logger.Warn("the TLS certificate changed but cannot be used; still serving the old one", "error", c.err)
		return
	}
	leaf := c.current.Load().Leaf
	c.logger.Info("TLS certificate reloaded", "file", c.certPath, "names", leaf.DNSNames, "until", leaf.NotAfter)
}

// load reads the files. The caller must hold mu. It must also get stamp before the call, so that a change during the read triggers another
// reload.
func (c *CertFiles) load(stamp certStamp) error {
	c.seen = stamp
	cert, err := c.read()
	if err != nil {
		return fmt.Errorf("load TLS certificate %s with key %s: %w", c.certPath, c.keyPath, err)
	}
	if c.now().After(cert.Leaf.NotAfter) {
		expired := fmt.Errorf("the TLS certificate %s expired on %s", c.certPath, cert.Leaf.NotAfter.Format(time.DateOnly))
		if c.current.Load() != nil {
			return expired
		}
		// Only warn, so that the node can still start.
		c.logger.Warn("clients will refuse this node until its TLS certificate is renewed", "error", expired)
	}
	c.current.Store(&cert)
	return nil
}

func (c *CertFiles) read() (tls.Certificate, error) {
	cert, err := os.ReadFile(c.certPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := os.ReadFile(c.keyPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	return pemfile.Pair(cert, key)
}

func (c *CertFiles) stamp() certStamp {
	cert, certErr := os.Stat(c.certPath)
	key, keyErr := os.Stat(c.keyPath)
	if errors.Join(certErr, keyErr) != nil {
		return certStamp{}
	}
	return certStamp{cert: cert, key: key}
}

func (s certStamp) same(other certStamp) bool {
	return sameFile(s.cert, other.cert) && sameFile(s.key, other.key)
}

func sameFile(a, b fs.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}
