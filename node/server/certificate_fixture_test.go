package server

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/acmetest"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// acmeNode configures a node that orders its certificate from the ACME server Pebble. Only Pebble resolves the node's name, so tests
// dial its IP address.
func acmeNode(t *testing.T, pebble *acmetest.Server, id, name string) *fixture {
	at := testnode.OnLoopback(t.TempDir())
	f := &fixture{t: t, cfg: testConfig(at.Dir), logs: new(syncBuffer)}
	f.cfg.ID = id
	f.cfg.Listen = at.Public
	f.cfg.ClusterListen = at.Cluster
	f.cfg.GossipListen = at.Gossip
	f.cfg.ACME = config.ACME{Email: "ops@example.com", Directory: pebble.Directory, CACert: pebble.CAFile}
	if name != "" {
		f.cfg.Advertise = "https://" + name
		pebble.Route(name, at.Public)
	}
	return f
}

func (f *fixture) publish(name string) {
	f.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://" + name}})
}

// ownCertificate writes a certificate like one that an operator supplies.
func ownCertificate(t *testing.T, from, until time.Time) (certFile, keyFile string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: from, NotAfter: until, DNSNames: []string{"localhost"}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	certFile, keyFile = filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	for file, block := range map[string]*pem.Block{
		certFile: {Type: "CERTIFICATE", Bytes: der}, keyFile: {Type: "PRIVATE KEY", Bytes: private},
	} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return certFile, keyFile
}
