package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestClientHelloIdentifiesTheClusterCAThatTheClientTrusts(t *testing.T) {
	authority := func(cluster string) *x509.Certificate {
		ca, err := crypto.NewAuthority(cluster, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		cert, err := x509.ParseCertificate(ca.CertDER())
		if err != nil {
			t.Fatal(err)
		}
		return cert
	}
	leaf := &x509.Certificate{RawIssuer: authority("ours").RawSubject, DNSNames: []string{"a.test"}}
	var asked atomic.Bool
	server, err := Listen(ServerConfig{Addr: "127.0.0.1:0", GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		asked.Store(TrustsIssuer(hello, leaf))
		return nil, errors.New("the hello is enough")
	}})
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve() }()
	defer server.Shutdown(t.Context())
	for _, c := range []struct {
		cluster, name string
		want          bool
	}{{"ours", "a.test", true}, {"ours", "b.test", false}, {"theirs", "a.test", false}} {
		roots := x509.NewCertPool()
		roots.AddCert(authority(c.cluster))
		client := NewClient(ClientConfig{RootCAs: roots, ServerName: c.name})
		for _, network := range []http.RoundTripper{client.tcp, client.h3} {
			asked.Store(!c.want)
			if _, err := (&http.Client{Transport: network}).Get("https://" + server.Addr().String()); asked.Load() != c.want {
				t.Errorf("case %+v over %T: the client named its cluster CA = %v, want %v (err %v)", c, network, asked.Load(), c.want, err)
			}
		}
		_ = client.Close()
	}
}
