package transport

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
)

// acmeProtocol is the only protocol that an ACME server offers when it validates a name (RFC 8737).
const acmeProtocol = "acme-tls/1"

// challengeConfig returns the configuration that serves ACME's TLS-ALPN-01 challenge with the certificate from answer, or nil for any
// other client. net/http closes such a connection after the handshake.
func challengeConfig(hello *tls.ClientHelloInfo, answer func(*tls.ClientHelloInfo) (*tls.Certificate, error)) *tls.Config {
	if answer == nil || !slices.Equal(hello.SupportedProtos, []string{acmeProtocol}) {
		return nil
	}
	return &tls.Config{GetCertificate: answer, NextProtos: []string{acmeProtocol}, MinVersion: tls.VersionTLS12, SessionTicketsDisabled: true}
}

// authorityHint returns the ALPN entry by which a Client tells a node that it trusts the cluster CA with this subject. A node may have two
// certificates for one name, from a public CA and from the cluster CA, and the Client may trust only the second. TLS has the
// certificate_authorities extension for this, but crypto/tls cannot send it in a ClientHello. No server ever selects the entry as a
// protocol.
func authorityHint(subject []byte) string {
	sum := sha256.Sum256(subject)
	return fmt.Sprintf("sallyport-ca/%x", sum[:8])
}

// authorityHints returns an ALPN hint for each cluster CA in roots.
func authorityHints(roots *x509.CertPool) (hints []string) {
	if roots == nil {
		return nil
	}
	//lint:ignore SA1019 it may omit the system's roots, which are of no interest here
	for _, subject := range roots.Subjects() {
		if bytes.Contains(subject, []byte("Sallyport")) {
			hints = append(hints, authorityHint(subject))
		}
	}
	return hints
}

// TrustsIssuer reports whether a ClientHello comes from a Client that trusts leaf's cluster CA, and requests one of leaf's names.
func TrustsIssuer(hello *tls.ClientHelloInfo, leaf *x509.Certificate) bool {
	return slices.Contains(hello.SupportedProtos, authorityHint(leaf.RawIssuer)) && leaf.VerifyHostname(hello.ServerName) == nil
}
