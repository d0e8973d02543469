package discovery

import (
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync"
	"testing"
	"time"
)

var loopback = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}

// site is an HTTPS server on loopback that serves documents and records the requests.
type site struct {
	*httptest.Server
	client *Client

	mu        sync.Mutex // protects the fields below
	documents map[string]string
	asked     []string
	answer    http.HandlerFunc // if set, handles requests instead of serving the documents
}

func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{documents: map[string]string{}}
	s.Server = httptest.NewTLSServer(s)
	t.Cleanup(s.Close)
	s.client = New(Config{Allow: loopback, RootCAs: s.roots(), Timeout: time.Minute})
	return s
}

func (s *site) roots() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(s.Certificate())
	return pool
}

func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.asked = append(s.asked, r.URL.RequestURI())
	document, ok := s.documents[r.URL.RequestURI()]
	answer := s.answer
	s.mu.Unlock()
	switch {
	case answer != nil:
		answer(w, r)
	case ok:
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte(document))
	default:
		http.NotFound(w, r)
	}
}

func (s *site) put(path, document string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.documents[path] = document
}

// replace replaces all documents that the site serves.
func (s *site) replace(documents map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.documents = documents
}

func (s *site) answerBy(h http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answer = h
}

// requests returns the recorded requests and forgets them.
func (s *site) requests() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	asked := s.asked
	s.asked = nil
	return asked
}
