package config

// ShowsClusterCA reports whether clients see a certificate from the cluster's own CA. A proxy that reports addresses in a header has
// terminated TLS, with a certificate of its own.
func (n Node) ShowsClusterCA() bool {
	return n.TLSCert == "" && n.ACME.Email == "" && (n.TrustedProxies == "" || n.ProxyProtocol)
}
