//go:build faults

package faults

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// hub serves the gateway's external services over TLS: an OpenID provider, and an authorization server whose token requests are recorded.
type hub struct {
	url      string
	ca       []byte // ca is the PEM certificate that nodes must trust to reach this server.
	roots    *x509.CertPool
	mux      *http.ServeMux
	server   *http.Server
	ended    chan error
	as       *authServer
	idp      *oauthtest.Provider
	recorder *recorder
}

func startHub(host string, lifetime time.Duration, clk clock) (*hub, error) {
	certificate, ca, err := selfSigned(host)
	if err != nil {
		return nil, err
	}
	l, err := tls.Listen("tcp", net.JoinHostPort(host, "0"), &tls.Config{Certificates: []tls.Certificate{certificate}})
	if err != nil {
		return nil, err
	}
	h := &hub{
		url: "https://" + l.Addr().String(), ca: ca, roots: x509.NewCertPool(), mux: http.NewServeMux(), ended: make(chan error, 1),
		recorder: newRecorder(clk),
	}
	h.roots.AppendCertsFromPEM(ca)
	h.as = newAuthServer(h.url, lifetime)
	h.as.handle(h.mux, h.recorder)
	h.idp = oauthtest.New(h.url+"/idp", oauthtest.OpenID)
	h.idp.Clients[oauthtest.ClientID] = oauthtest.Client{RedirectURI: publicURL + "/callback"}
	h.mux.Handle("/idp/", http.StripPrefix("/idp", h.idp))
	silent := log.New(io.Discard, "", 0) // The server's error log is discarded, because killed nodes cause TLS handshake errors.
	h.server = &http.Server{Handler: h.mux, ReadHeaderTimeout: 10 * time.Second, ErrorLog: silent}
	go func() { h.ended <- h.server.Serve(l) }()
	return h, nil
}

// configure applies the resources that let users connect their accounts at the upstream.
func (h *hub) configure(ctx context.Context, c *Cluster) error {
	idp := object{"issuer": h.idp.Issuer(), "clientID": oauthtest.ClientID, "caCert": string(h.ca)}
	return errors.Join(
		c.put(ctx, "clusters", "Cluster", "default", object{"publicURL": publicURL}),
		c.put(ctx, "identityproviders", "IdentityProvider", idpName, idp),
		c.put(ctx, "upstreams", "Upstream", ledger, h.connectedUpstream()),
	)
}

// connectedUpstream returns the spec of the upstream at which each user connects their own account through OAuth.
func (h *hub) connectedUpstream() object {
	upstream := h.upstream("authorization_code")
	upstream["userData"], upstream["credential"].(object)["reuse"] = true, "strict"
	return upstream
}

// upstream returns the spec of an upstream whose tokens the gateway gets from the test's authorization server, with the given OAuth grant.
func (h *hub) upstream(grant string) object {
	credential := object{"grant": grant, "issuer": h.as.Issuer(), "clientID": oauthtest.ClientID, "clientSecret": oauthtest.ClientSecret}
	return object{"url": h.url + "/mcp", "caCert": string(h.ca), "credential": credential}
}

func (h *hub) close() error {
	err := h.server.Close()
	if ended := <-h.ended; !errors.Is(ended, http.ErrServerClosed) {
		err = errors.Join(err, ended)
	}
	return err
}

// selfSigned creates a self-signed certificate for a host.
func selfSigned(host string) (tls.Certificate, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, nil, err
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: now.Add(-time.Hour), NotAfter: now.Add(24 * time.Hour), IPAddresses: []net.IP{net.ParseIP(host)},
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, nil, err
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}
