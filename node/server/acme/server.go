package acme

import (
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/transport"
)

const maxDocumentBytes = 1 << 20

// server is the connection to the ACME server. One goroutine at a time uses it.
type server struct {
	*acme.Client
	network *transport.UpstreamTransport
	eabKey  crypto.Secret
	// retryAfter is the wait that the last refusal asked for, which acme.Problem does not carry.
	retryAfter time.Duration
}

func newServer(settings config.ACME, version string) (*server, error) {
	var roots *x509.CertPool
	if settings.CACert != "" {
		text, err := textfile.ReadFile(settings.CACert, maxDocumentBytes)
		if err != nil {
			return nil, fmt.Errorf("read --acme-ca-cert: %w", err)
		}
		if roots = x509.NewCertPool(); !roots.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("--acme-ca-cert %s holds no certificate: give a PEM file with the ACME server's roots", settings.CACert)
		}
	}
	s := &server{network: transport.NewUpstreamTransport(transport.UpstreamLimits{RootCAs: roots})}
	s.Client = &acme.Client{
		Directory: settings.Directory, UserAgent: "sallyport/" + version, HTTPClient: &http.Client{Transport: s, Timeout: time.Minute},
	}
	if settings.EABKeyFile != "" {
		text, err := textfile.ReadFile(settings.EABKeyFile, maxDocumentBytes)
		if err != nil {
			return nil, fmt.Errorf("read --acme-eab-key-file: %w", err)
		}
		s.eabKey = crypto.SecretString(strings.TrimRight(strings.TrimSpace(string(text)), "="))
		if _, err := base64.RawURLEncoding.DecodeString(s.eabKey.ExposeString()); err != nil || s.eabKey.Empty() {
			return nil, fmt.Errorf("--acme-eab-key-file %s is not base64url: put only the HMAC key into it", settings.EABKeyFile)
		}
	}
	return s, nil
}

// RoundTrip implements http.RoundTripper.
func (s *server) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := s.network.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	resp.Body = http.MaxBytesReader(nil, resp.Body, maxDocumentBytes)
	if resp.StatusCode >= http.StatusBadRequest {
		if delay, ok := retry.After(resp.Header, time.Now()); ok {
			s.retryAfter = delay
		}
	}
	return resp, nil
}
