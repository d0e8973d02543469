package raftfsm

// HasOriginSecrets reports whether requests to the upstream's origin need fixed headers or a client certificate, besides the credential
// from its grant.
func (u *Upstream) HasOriginSecrets() bool { return len(u.FixedHeaders) > 0 || len(u.ClientCert) > 0 }

// ConfiguredServer returns the issuer that credentials record for the upstream's configured authorization server, or "". If the endpoints
// are configured by hand, no metadata proves which issuer they belong to. The token endpoint is then used as the issuer, because it is
// what receives the secrets.
func (u *Upstream) ConfiguredServer() string {
	if u.AuthorizeURL != "" {
		return u.TokenURL
	}
	return u.Issuer
}

// HasClient reports whether a client at an issuer is the one that the upstream configures. A previous issuer must never get its secret.
func (u *Upstream) HasClient(issuer, clientID string) bool {
	own := u.ConfiguredServer()
	return clientID == u.ClientID && (own == "" || issuer == own)
}

func (u *Upstream) secretBinding() Binding { return Binding{"upstream", u.Name, u.SecretGeneration} }

// UserHeaders returns the names of the headers for which each user enters a value.
func (u *Upstream) UserHeaders() []string {
	switch {
	case !u.EachUser:
		return nil
	case u.Header == "":
		return u.Headers
	}
	return append([]string{u.Header}, u.Headers...)
}

// AccessTokenHeader returns the header that carries access tokens, and the scheme that precedes them, which may be empty.
func (u *Upstream) AccessTokenHeader() (name, scheme string) {
	if u.TokenHeader == "" {
		return "Authorization", "Bearer"
	}
	return u.TokenHeader, u.TokenScheme
}

// putOriginCredential stores, keeps or clears the SubjectHeaders or SubjectTLS credential.
func (c *PutUpstream) putOriginCredential(tx *txn, subject string, next *Credential, needed bool) error {
	if (needed && next == nil) || c.keepsRevoked(tx, subject) {
		return nil
	}
	return replaceShared(tx, &c.Upstream, subject, next, c.Time)
}
