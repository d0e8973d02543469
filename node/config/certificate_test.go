package config

import "testing"

func TestClientsSeeTheClusterCAOnlyIfNoOtherCertificateOrHTTPProxyIsConfigured(t *testing.T) {
	for name, c := range map[string]struct {
		node Node
		want bool
	}{
		"default":    {Node{}, true},
		"files":      {Node{TLSCert: "cert.pem"}, false},
		"ACME":       {Node{ACME: ACME{Email: "ops@corp.example"}}, false},
		"HTTP proxy": {Node{TrustedProxies: "10.0.0.0/8"}, false},
		"TCP proxy":  {Node{TrustedProxies: "10.0.0.0/8", ProxyProtocol: true}, true},
	} {
		if got := c.node.ShowsClusterCA(); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
