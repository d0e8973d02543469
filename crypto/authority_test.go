package crypto

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"
)

var testNow = time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)

func newTestAuthority(t testing.TB) *Authority {
	t.Helper()
	authority, err := NewAuthority("c1", testNow)
	if err != nil {
		t.Fatal(err)
	}
	return authority
}

func TestIssuedServerCertificateVerifiesAgainstItsCA(t *testing.T) {
	authority := newTestAuthority(t)
	cert, err := authority.IssueServer([]string{"node.example", "localhost", "127.0.0.1", "::1"}, testNow, 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(authority.CertPEM()) {
		t.Fatal("CertPEM is no PEM certificate")
	}

	tests := []struct {
		host string
		at   time.Time
		ok   bool
	}{
		{"node.example", testNow, true},
		{"localhost", testNow, true},
		{"127.0.0.1", testNow, true},
		{"::1", testNow, true},
		{"node.example", testNow.Add(-4 * time.Minute), true},
		{"node.example", testNow.Add(25 * time.Hour), false},
		{"node.example", testNow.Add(-time.Hour), false},
		{"other.example", testNow, false},
		{"127.0.0.2", testNow, false},
	}
	for _, test := range tests {
		_, err := cert.Leaf.Verify(x509.VerifyOptions{
			DNSName: test.host, Roots: roots, CurrentTime: test.at,
			KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		})
		if (err == nil) != test.ok {
			t.Errorf("verifying the certificate for %s at %s: err = %v, want valid = %v", test.host, test.at, err, test.ok)
		}
	}
	if _, err := cert.Leaf.Verify(x509.VerifyOptions{
		Roots: roots, CurrentTime: testNow, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}); err == nil {
		t.Error("a server certificate was accepted for client authentication")
	}

	foreign := x509.NewCertPool()
	foreign.AppendCertsFromPEM(newTestAuthority(t).CertPEM())
	if _, err := cert.Leaf.Verify(x509.VerifyOptions{Roots: foreign, CurrentTime: testNow}); err == nil {
		t.Error("the certificate verified against another CA")
	}
}

func TestIssuedCertificateServesTLS(t *testing.T) {
	authority := newTestAuthority(t)
	cert, err := authority.IssueServer([]string{"node.example"}, testNow, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority.CertPEM())
	clientSide, serverSide := net.Pipe()
	clock := func() time.Time { return testNow }
	server := tls.Server(serverSide, &tls.Config{Certificates: []tls.Certificate{*cert}, Time: clock})
	client := tls.Client(clientSide, &tls.Config{RootCAs: roots, ServerName: "node.example", Time: clock})
	go func() {
		defer server.Close()
		_, _ = server.Write([]byte("hello"))
	}()
	defer client.Close()
	if got, err := io.ReadAll(client); string(got) != "hello" {
		t.Errorf("read %q, %v, want hello", got, err)
	}
}

func TestServerCertificateExpiresNoLaterThanItsCA(t *testing.T) {
	authority := newTestAuthority(t)
	late := testNow.AddDate(9, 11, 0)
	cert, err := authority.IssueServer([]string{"localhost"}, late, 365*24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if !cert.Leaf.NotAfter.Equal(testNow.AddDate(10, 0, 0)) {
		t.Errorf("the certificate expires at %s, want the expiry of its CA", cert.Leaf.NotAfter)
	}
	if _, err := authority.IssueServer([]string{"localhost"}, testNow.AddDate(11, 0, 0), time.Hour); err == nil {
		t.Error("an expired CA issued a certificate")
	}
	if _, err := authority.IssueServer([]string{"localhost"}, testNow, 0); err == nil {
		t.Error("IssueServer accepted a lifetime of zero")
	}
}

func TestIssueServerRefusesInvalidHosts(t *testing.T) {
	authority := newTestAuthority(t)
	for _, hosts := range [][]string{
		nil, {""}, {"localhost:8443"}, {"https://node.example"}, {"[::1]"}, {"a b"}, {"localhost", "x/y"}, {"nöde.example"},
	} {
		if _, err := authority.IssueServer(hosts, testNow, time.Hour); err == nil {
			t.Errorf("IssueServer accepted the invalid hosts %q", hosts)
		}
	}
}

func TestSignServerCertifiesTheGivenKeyAndHosts(t *testing.T) {
	authority, key := newTestAuthority(t), newTestNodeKey(t)
	der, err := authority.SignServer([]string{"node.example", "::1"}, key.public, testNow, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	cert := parseTestCertificate(t, der)
	if KeyHash(cert) != key.Hash() {
		t.Error("the signed certificate is not for the requested key")
	}
	for _, host := range []string{"node.example", "::1"} {
		if _, err := cert.Verify(x509.VerifyOptions{DNSName: host, Roots: newTestTrust(t, authority).Pool(), CurrentTime: testNow}); err != nil {
			t.Errorf("%s: %v, want the certificate to verify", host, err)
		}
	}

	p384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tests := map[string]struct {
		hosts   []string
		pub     *ecdsa.PublicKey
		message string
	}{
		"no key":        {[]string{"node.example"}, nil, "P-256"},
		"another curve": {[]string{"node.example"}, &p384.PublicKey, "P-256"},
		"no hosts":      {nil, key.public, "no host names"},
		"many hosts":    {slices.Repeat([]string{"node.example"}, maxHosts+1), key.public, "at most 100"},
		"long host":     {[]string{strings.Repeat("a", maxHostLen+1)}, key.public, "neither a DNS name"},
		"not a host":    {[]string{"https://node.example"}, key.public, "neither a DNS name"},
	}
	for name, test := range tests {
		if _, err := authority.SignServer(test.hosts, test.pub, testNow, time.Hour); err == nil || !strings.Contains(err.Error(), test.message) {
			t.Errorf("%s: %v, want an error with %q", name, err, test.message)
		}
	}
}

func TestNewAuthorityRefusesInvalidClusterIDs(t *testing.T) {
	for _, cluster := range []string{"", "a/b", "-a", "a.b", "c 1", strings.Repeat("c", maxIDLen+1)} {
		if _, err := NewAuthority(cluster, testNow); err == nil || !strings.Contains(err.Error(), "cluster id") {
			t.Errorf("NewAuthority(%q): %v, want an error about the id", cluster, err)
		}
	}
}

func TestAuthorityPinIsTheHashOfItsPublicKey(t *testing.T) {
	authority := newTestAuthority(t)
	cert := parseTestCertificate(t, authority.CertDER())
	if !cert.Equal(authority.cert) || authority.Pin() != sha256.Sum256(cert.RawSubjectPublicKeyInfo) {
		t.Error("the pin is not the hash of the certificate's key")
	}
	if newTestAuthority(t).Pin() == authority.Pin() {
		t.Error("two different CAs have the same pin")
	}
}

func TestLoadAuthorityRestoresASavedCA(t *testing.T) {
	authority := newTestAuthority(t)
	key, err := authority.Key()
	if err != nil {
		t.Fatal(err)
	}
	loaded, err := LoadAuthority(authority.CertPEM(), key)
	if err != nil {
		t.Fatal(err)
	}
	if string(loaded.CertPEM()) != string(authority.CertPEM()) {
		t.Error("the CA certificate differs after saving and loading")
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority.CertPEM())
	cert, err := loaded.IssueServer([]string{"localhost"}, testNow, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cert.Leaf.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: testNow}); err != nil {
		t.Errorf("a certificate of the loaded authority does not verify: %v", err)
	}
}

func TestLoadAuthorityRefusesInvalidCertificatesAndKeys(t *testing.T) {
	authority := newTestAuthority(t)
	key, err := authority.Key()
	if err != nil {
		t.Fatal(err)
	}
	otherKey, err := newTestAuthority(t).Key()
	if err != nil {
		t.Fatal(err)
	}
	_, edPrivate, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	edDER, err := x509.MarshalPKCS8PrivateKey(edPrivate)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := authority.IssueServer([]string{"localhost"}, testNow, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	leafPEM := (&Authority{cert: leaf.Leaf}).CertPEM()

	tests := map[string]struct {
		cert    []byte
		key     Secret
		message string
	}{
		"no PEM":           {[]byte("x"), key, "PEM"},
		"empty":            {nil, key, "PEM"},
		"two certificates": {append(authority.CertPEM(), authority.CertPEM()...), key, "exactly one"},
		"another's key":    {authority.CertPEM(), otherKey, "does not belong"},
		"key of a kind":    {authority.CertPEM(), NewSecret(edDER), "not ECDSA"},
		"key cut short":    {authority.CertPEM(), NewSecret(key.Expose()[:20]), "not PKCS #8"},
		"no key":           {authority.CertPEM(), Secret{}, "not PKCS #8"},
		"not an authority": {leafPEM, key, "not a CA certificate"},
	}
	for name, test := range tests {
		if _, err := LoadAuthority(test.cert, test.key); err == nil || !strings.Contains(err.Error(), test.message) {
			t.Errorf("%s: %v, want an error with %q", name, err, test.message)
		}
	}
}
