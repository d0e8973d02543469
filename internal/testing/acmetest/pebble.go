// Package acmetest runs Pebble, an ACME server, on loopback. It validates challenges for real, through a DNS server and a load balancer
// of its own.
package acmetest

import (
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"
)

// Prefixes of Pebble's paths.
const (
	NewAccount  = "/sign-me-up"
	NewOrder    = "/order-plz"
	Challenge   = "/chalZ/"
	Finalize    = "/finalize-order/"
	Certificate = "/certZ/"
)

// Server is a running Pebble. Its certificates last 90 days.
type Server struct {
	Directory string
	CAFile    string         // root of the directory's HTTPS certificate
	Roots     *x509.CertPool // roots of the certificates that Pebble issues
	DB        *db.MemoryStore

	mu         sync.Mutex // protects the following
	served     []string
	intercepts map[string]Interceptor
	routes     map[string]string
	resolved   string
}

// Interceptor handles a request instead of Pebble, and may forward it to Pebble.
type Interceptor func(w http.ResponseWriter, r *http.Request, pebble http.Handler)

// Start starts a server that is stopped when the test ends.
func Start(t *testing.T, requireBinding bool) *Server {
	t.Helper()
	// t.Setenv would rule out parallel tests, and all servers need the same values. Nonce rejection is off because tests count requests.
	for name, value := range map[string]string{"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "100"} {
		if err := os.Setenv(name, value); err != nil {
			t.Fatal(err)
		}
	}
	s := &Server{DB: db.NewMemoryStore(), Roots: x509.NewCertPool(), intercepts: map[string]Interceptor{}, routes: map[string]string{}}
	quiet, port := log.New(io.Discard, "", 0), s.balance(t)
	authority := ca.New(quiet, s.DB, "", "ecdsa", 0, 1, map[string]ca.Profile{"default": {ValidityPeriod: 90 * 24 * 60 * 60}})
	s.Roots.AddCert(authority.GetRootCert(0).Cert)
	validator := va.New(quiet, port, port, false, s.resolve(t), s.DB)
	front := wfe.New(quiet, s.DB, validator, authority, []string{"ca.test"}, false, requireBinding, 0, 0)
	web := httptest.NewUnstartedServer(s.observe(front.Handler()))
	web.Config.ErrorLog = quiet
	web.StartTLS()
	t.Cleanup(web.Close)
	s.Directory, s.CAFile = web.URL+wfe.DirectoryPath, filepath.Join(t.TempDir(), "pebble.pem")
	if err := os.WriteFile(s.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *Server) observe(pebble http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var intercept Interceptor
		s.mu.Lock()
		s.served = append(s.served, r.URL.Path)
		for prefix, f := range s.intercepts {
			if strings.HasPrefix(r.URL.Path, prefix) {
				intercept = f
				delete(s.intercepts, prefix)
			}
		}
		s.mu.Unlock()
		if intercept != nil {
			intercept(w, r, pebble)
			return
		}
		answer := httptest.NewRecorder()
		pebble.ServeHTTP(answer, r)
		// Pebble fails to replace a certificate whose serial number needs a leading zero in DER (1 in 256). The client retries: do not count it.
		if r.URL.Path == NewOrder && answer.Code == http.StatusInternalServerError {
			s.mu.Lock()
			s.served[slices.Index(s.served, NewOrder)] = ""
			s.mu.Unlock()
		}
		maps.Copy(w.Header(), answer.Header())
		w.WriteHeader(answer.Code)
		_, _ = answer.Body.WriteTo(w)
	}
}

// Once intercepts the next request whose path has the prefix.
func (s *Server) Once(prefix string, f Interceptor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.intercepts[prefix] = f
}

// Count returns the number of requests whose path had the prefix, excluding orders that failed because of a bug in Pebble.
func (s *Server) Count(prefix string) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, path := range s.served {
		if strings.HasPrefix(path, prefix) {
			n++
		}
	}
	return n
}
