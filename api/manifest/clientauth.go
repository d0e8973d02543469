package manifest

import "github.com/sallyport-gateway/sallyport/raftfsm"

// clientFields are the fields with which the gateway authenticates as an OAuth client, in an Upstream or an IdentityProvider.
type clientFields struct {
	method                     raftfsm.ClientAuth
	secret, key                Secret
	certificate                Text
	keyID, algorithm, audience string
}

func (c *CredentialSpec) clientFields() clientFields {
	return clientFields{c.clientAuth(), c.ClientSecret, c.PrivateKey, c.Certificate, c.KeyID, c.Algorithm, c.AssertionAudience}
}

// validate checks that the fields fit the method. The caller reports a missing client secret, because the remedy depends on the grant.
func (c clientFields) validate(at string, p *Problems) {
	if c.secret.Given() && (c.method == raftfsm.ClientAuthNone || c.method == raftfsm.PrivateKeyJWT) {
		p.add(at+"/clientSecret", "has no effect with clientAuth: %s", c.method)
	}
	if len(c.secret.Value().Expose()) > maxValueBytes {
		p.add(at+"/clientSecret", "is larger than 64 KiB")
	}
	if c.method != raftfsm.PrivateKeyJWT {
		if c.key.Given() {
			p.add(at+"/privateKey", "has no effect with clientAuth: %s", c.method)
		}
		if c.audience != "" {
			p.add(at+"/assertionAudience", "belongs to clientAuth: private_key_jwt")
		}
		if c.keyID != "" || c.algorithm != "" || !c.certificate.IsZero() {
			p.add(at, "keyID, algorithm and certificate belong to clientAuth: private_key_jwt")
		}
		return
	}
	if !c.key.Given() {
		p.add(at+"/privateKey", "is missing: give the key in PEM, or {set: true} to keep the stored one")
	}
	if key := c.key.Value(); !key.Empty() {
		if err := checkPrivateKey(key, c.algorithm); err != nil {
			p.add(at+"/privateKey", "%s", err)
		}
	}
	if text := c.certificate.String(); text != "" {
		if err := checkCertificateOf("privateKey", c.key.Value(), text); err != nil {
			p.add(at+"/certificate", "%s", err)
		}
	}
	checkPrintable(at+"/keyID", c.keyID, p)
}
