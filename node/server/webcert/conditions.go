package webcert

import (
	"crypto/x509"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

// conditions describes the certificates that the node presents to clients and to other nodes.
func (s *Source) conditions() []health.Condition {
	var peerLeaf *x509.Certificate
	if chain := s.cluster.Identity().Chain(); len(chain) > 0 {
		peerLeaf, _ = x509.ParseCertificate(chain[0]) // the chain was parsed when it was installed
	}
	renewalRemedy := s.cluster.CertificateRemedy()
	name, remedy := "the certificate for clients", renewalRemedy
	if s.acme != nil {
		remedy = "See the condition acme for why the certificate has not been renewed."
	}
	if s.files != nil {
		name, remedy = "the certificate of --tls-cert", "Replace the files of --tls-cert and --tls-key, which the node reads again at once."
	}
	clients := expiry("clients", name, remedy, s.Leaf())
	if s.files != nil && clients.State == health.OK {
		if err := s.files.Err(); err != nil {
			clients.State = health.Warning
			clients.Message = "the node still serves its earlier certificate: " + err.Error()
			clients.Remedy = remedy
		}
	}
	return []health.Condition{clients, expiry("nodes", "the certificate for other nodes", renewalRemedy, peerLeaf)}
}

func expiry(subject, name, remedy string, leaf *x509.Certificate) health.Condition {
	c := health.Condition{Kind: health.Certificate, Subject: subject, State: health.Failing, Remedy: remedy}
	if leaf == nil {
		c.Message = name + " has not been issued yet"
		return c
	}
	const soon = 14 * 24 * time.Hour
	warnFrom := leaf.NotAfter.Add(-min(soon, leaf.NotAfter.Sub(leaf.NotBefore)/6)) // some certificates are valid for only a few days
	switch now, until := time.Now(), leaf.NotAfter.UTC().Format(time.RFC3339); {
	case !now.Before(leaf.NotAfter):
		c.Message, c.Since = name+" expired at "+until, leaf.NotAfter.UTC()
	case now.After(warnFrom):
		c.State = health.Warning
		c.Message = name + " expires at " + until
		c.Since = warnFrom.UTC()
	default:
		c.State, c.Remedy = health.OK, ""
	}
	return c
}
