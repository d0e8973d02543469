package manifest

import (
	"fmt"
	"net/http"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (s *UpstreamSpec) validateClientCert(p *Problems) {
	switch key := s.ClientKey.Value(); {
	case s.ClientCert.IsZero() && !s.ClientKey.Given():
	case s.ClientCert.IsZero():
		p.add("/spec/clientCert", "is missing: give the certificate of clientKey in PEM")
	case !s.ClientKey.Given():
		p.add("/spec/clientKey", "is missing: give the key of clientCert in PEM, or {set: true} to keep the stored one")
	case strings.HasPrefix(strings.ToLower(s.URL), "http:"):
		p.add("/spec/clientCert", "has no effect with plain http: use https in url")
	default:
		if err := checkPrivateKey(key, ""); err != nil && !key.Empty() {
			p.add("/spec/clientKey", "%s", err)
		} else if err := checkCertificateOf("clientKey", key, s.ClientCert.String()); err != nil && s.ClientCert.String() != "" {
			p.add("/spec/clientCert", "%s", err)
		}
	}
}

// validateHeaders checks headers and tokenHeader, and that no two values compete for one header.
func (c *CredentialSpec) validateHeaders(p *Problems) {
	const at = "/spec/credential"
	token := "Authorization"
	if c.TokenHeader != (TokenHeader{}) {
		token = c.TokenHeader.Name
		checkHeaderName(at+"/tokenHeader/name", token, p)
	}
	if scheme := c.TokenHeader.Scheme; scheme != "" && !httpguts.ValidHeaderFieldName(scheme) { // both are HTTP tokens
		p.add(at+"/tokenHeader/scheme", "%q is not a single word, such as Bearer", scheme)
	}
	if c.Grant == "" || c.Grant == raftfsm.GrantNone {
		return // validateGrant reports the headers
	}
	seen := map[string]bool{http.CanonicalHeaderKey(c.Header.Name): true}
	for i, h := range c.Headers {
		at, name := fmt.Sprintf("%s/headers/%d", at, i), http.CanonicalHeaderKey(h.Name)
		h.validate(at, c.isEnteredByUser(h), p)
		if seen[name] && name != "" {
			p.add(at+"/name", "%s is listed twice", h.Name)
		} else if c.Grant != raftfsm.GrantStatic && strings.EqualFold(name, token) {
			p.add(at+"/name", "%s carries the grant's token: use another header, or move an OAuth token with tokenHeader", h.Name)
		}
		seen[name] = true
	}
}

func (c *CredentialSpec) isEnteredByUser(h StaticHeader) bool { return c.EachUser && !h.Value.Given() }

// headerNames splits the names in Headers into those that belong to the grant's own credential, and those that are sent beside it.
func (c *CredentialSpec) headerNames() (own, fixed []string) {
	for _, h := range c.Headers {
		if c.Source() == raftfsm.SourceSharedKey || c.isEnteredByUser(h) {
			own = append(own, h.Name)
		} else {
			fixed = append(fixed, h.Name)
		}
	}
	return own, fixed
}
