package crypto

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"
)

var voterA = Identity{Cluster: "c1", Node: "node-a", Role: RoleVoter}

func newTestNodeKey(t testing.TB) *NodeKey {
	t.Helper()
	key, err := NewNodeKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// issueTestNode returns a fresh certificate of a node, valid for a day from testNow.
func issueTestNode(t testing.TB, authority *Authority, id Identity) *x509.Certificate {
	t.Helper()
	der, err := authority.IssueNode(id, newTestNodeKey(t).public, testNow, 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return parseTestCertificate(t, der)
}

func parseTestCertificate(t testing.TB, der []byte) *x509.Certificate {
	t.Helper()
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

func testURIs(t testing.TB, texts ...string) []*url.URL {
	t.Helper()
	var uris []*url.URL
	for _, text := range texts {
		uri, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		uris = append(uris, uri)
	}
	return uris
}

func TestIssuedNodeCertificateCarriesTheNodeIdentity(t *testing.T) {
	authority, key := newTestAuthority(t), newTestNodeKey(t)
	for _, id := range []Identity{
		voterA,
		{"c1", "NODE-1-", RoleEdge},
		{"c1", strings.Repeat("9", maxIDLen), RoleEdge},
	} {
		request, err := key.Request(id)
		if err != nil {
			t.Fatal(err)
		}
		asked, pub, err := ParseRequest(request)
		if err != nil || asked != id || !pub.Equal(key.public) {
			t.Fatalf("ParseRequest of the request for %+v = %+v, %v, want the same identity and key", id, asked, err)
		}
		der, err := authority.IssueNode(asked, pub, testNow, 90*24*time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		cert := parseTestCertificate(t, der)
		if got, err := IdentityOf(cert); err != nil || got != id {
			t.Errorf("IdentityOf = %+v, %v; want %+v", got, err, id)
		}
		if KeyHash(cert) != key.Hash() {
			t.Errorf("the certificate's key hash = %x, want %x", KeyHash(cert), key.Hash())
		}
		if !cert.NotBefore.Equal(testNow.Add(-clockSkew)) || !cert.NotAfter.Equal(testNow.Add(90*24*time.Hour)) {
			t.Errorf("the certificate is valid from %s to %s, want 90 days plus the clock skew", cert.NotBefore, cert.NotAfter)
		}
		if len(cert.DNSNames)+len(cert.IPAddresses)+len(cert.EmailAddresses) > 0 || cert.IsCA {
			t.Error("the node certificate has extra names or is a CA certificate")
		}
	}
}

func TestIssueNodeRefusesInvalidArguments(t *testing.T) {
	authority, key := newTestAuthority(t), newTestNodeKey(t)
	p384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tests := map[string]struct {
		id       Identity
		pub      *ecdsa.PublicKey
		validity time.Duration
		message  string
	}{
		"no cluster":      {Identity{"", "node-a", RoleVoter}, key.public, time.Hour, "cluster id"},
		"another cluster": {Identity{"c2", "node-a", RoleVoter}, key.public, time.Hour, `the node is in cluster "c2"`},
		"no node":         {Identity{"c1", "", RoleVoter}, key.public, time.Hour, "node id"},
		"node too long":   {Identity{"c1", strings.Repeat("n", maxIDLen+1), RoleVoter}, key.public, time.Hour, "node id"},
		"slash in it":     {Identity{"c1", "a/b", RoleVoter}, key.public, time.Hour, "node id"},
		"dot":             {Identity{"c1", ".", RoleVoter}, key.public, time.Hour, "node id"},
		"not ASCII":       {Identity{"c1", "nöde", RoleVoter}, key.public, time.Hour, "node id"},
		"hyphen first":    {Identity{"c1", "-a", RoleVoter}, key.public, time.Hour, "node id"},
		"no role":         {Identity{"c1", "node-a", ""}, key.public, time.Hour, "role"},
		"unknown role":    {Identity{"c1", "node-a", "owner"}, key.public, time.Hour, "role"},
		"no key":          {voterA, nil, time.Hour, "P-256"},
		"another curve":   {voterA, &p384.PublicKey, time.Hour, "P-256"},
		"no time":         {voterA, key.public, 0, "would already have expired"},
	}
	for name, test := range tests {
		if _, err := authority.IssueNode(test.id, test.pub, testNow, test.validity); err == nil || !strings.Contains(err.Error(), test.message) {
			t.Errorf("%s: %v, want an error with %q", name, err, test.message)
		}
		if test.pub != key.public || test.validity == 0 || test.id.Cluster == "c2" {
			continue
		}
		if _, err := key.Request(test.id); err == nil {
			t.Errorf("%s: Request accepted the invalid identity", name)
		}
		if _, err := key.SelfSigned(test.id, testNow); err == nil {
			t.Errorf("%s: SelfSigned accepted the invalid identity", name)
		}
	}
	if _, err := authority.IssueNode(voterA, key.public, testNow.AddDate(11, 0, 0), time.Hour); err == nil {
		t.Error("an expired CA issued a certificate")
	}
}

func TestCertificatesWithoutAValidNodeIdentityAreRefused(t *testing.T) {
	good := voterA.uri().String()
	if id, err := IdentityOf(&x509.Certificate{URIs: testURIs(t, good)}); err != nil || id != voterA {
		t.Fatalf("IdentityOf(%s) = %+v, %v, want voterA", good, id, err)
	}
	tests := map[string][]string{
		"none":              nil,
		"two":               {good, "sallyport://c1/edge/node-a"},
		"the same twice":    {good, good},
		"another besides":   {good, "spiffe://c1/x"},
		"another scheme":    {"spiffe://c1/voter/node-a"},
		"no cluster":        {"sallyport:///voter/node-a"},
		"no role":           {"sallyport://c1//node-a"},
		"unknown role":      {"sallyport://c1/owner/node-a"},
		"role in capitals":  {"sallyport://c1/VOTER/node-a"},
		"no node":           {"sallyport://c1/voter/"},
		"node missing":      {"sallyport://c1/voter"},
		"nothing":           {"sallyport://c1"},
		"a part more":       {good + "/x"},
		"slash after":       {good + "/"},
		"slash before":      {"sallyport://c1//voter/node-a"},
		"query":             {good + "?x=1"},
		"empty query":       {good + "?"},
		"fragment":          {good + "#x"},
		"user":              {"sallyport://root@c1/voter/node-a"},
		"port":              {"sallyport://c1:1/voter/node-a"},
		"escaped letter":    {"sallyport://c1/voter/node%2Da"},
		"escaped slash":     {"sallyport://c1/voter/node%2Fa"},
		"opaque":            {"sallyport:c1/voter/node-a"},
		"dots":              {"sallyport://c1/voter/.."},
		"cluster with dots": {"sallyport://c1.example/voter/node-a"},
		"node too long":     {"sallyport://c1/voter/" + strings.Repeat("n", maxIDLen+1)},
		"cluster too long":  {"sallyport://" + strings.Repeat("c", maxIDLen+1) + "/voter/node-a"},
		"very long":         {"sallyport://c1/voter/" + strings.Repeat("n", 1<<20)},
	}
	for name, uris := range tests {
		_, err := IdentityOf(&x509.Certificate{URIs: testURIs(t, uris...)})
		if err == nil || len(err.Error()) > 500 {
			t.Errorf("%s: %.600v, want a short error", name, err)
		}
	}
	if _, err := IdentityOf(nil); err == nil {
		t.Error("IdentityOf(nil) succeeded, want an error")
	}
}

func TestParseRequestRefusesInvalidCertificateRequests(t *testing.T) {
	key := newTestNodeKey(t)
	good, err := key.Request(voterA)
	if err != nil {
		t.Fatal(err)
	}
	uris := testURIs(t, voterA.uri().String())
	create := func(template *x509.CertificateRequest, key any) []byte {
		t.Helper()
		der, err := x509.CreateCertificateRequest(rand.Reader, template, key)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	p224, err := ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	p384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	_, edKey, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	otherURI := bytes.Replace(good, []byte("/voter/node-a"), []byte("/voter/node-b"), 1)
	flipped := bytes.Clone(good)
	flipped[len(flipped)-1] ^= 1

	tests := map[string]struct {
		der     []byte
		message string
	}{
		"empty":          {nil, "certificate request"},
		"cut short":      {good[:len(good)-1], "certificate request"},
		"trailing byte":  {append(bytes.Clone(good), 0), "trailing data"},
		"too long":       {make([]byte, maxRequest+1), "too many"},
		"P-224":          {create(&x509.CertificateRequest{URIs: uris}, p224), "P-256"},
		"P-384":          {create(&x509.CertificateRequest{URIs: uris}, p384), "P-256"},
		"RSA":            {create(&x509.CertificateRequest{URIs: uris}, rsaKey), "P-256"},
		"Ed25519":        {create(&x509.CertificateRequest{URIs: uris}, edKey), "P-256"},
		"another hash":   {create(&x509.CertificateRequest{URIs: uris, SignatureAlgorithm: x509.ECDSAWithSHA512}, key.private()), "ECDSA-SHA512"},
		"no identity":    {create(&x509.CertificateRequest{}, key.private()), "0 URIs"},
		"two identities": {create(&x509.CertificateRequest{URIs: append(uris, uris...)}, key.private()), "2 URIs"},
		"host name too":  {create(&x509.CertificateRequest{URIs: uris, DNSNames: []string{"gateway.example"}}, key.private()), "other names"},
		"address too": {
			create(&x509.CertificateRequest{URIs: uris, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}, key.private()), "other names",
		},
		"bad identity":  {create(&x509.CertificateRequest{URIs: testURIs(t, "sallyport://c1/owner/x")}, key.private()), "role"},
		"URI exchanged": {otherURI, "does not match the requested key"},
		"bit flipped":   {flipped, "certificate request"},
	}
	for name, test := range tests {
		id, pub, err := ParseRequest(test.der)
		if err == nil || !strings.Contains(err.Error(), test.message) || id != (Identity{}) || pub != nil {
			t.Errorf("%s: %+v, %v; want an error with %q and nothing else", name, id, err, test.message)
		}
	}
}

func FuzzParseRequest(f *testing.F) {
	key := newTestNodeKey(f)
	request, err := key.Request(voterA)
	if err != nil {
		f.Fatal(err)
	}
	other, err := x509.CreateCertificateRequest(
		rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "x"}, DNSNames: []string{"x"}}, key.private(),
	)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(request)
	f.Add(other)
	f.Add(request[:len(request)/2])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, der []byte) {
		id, pub, err := ParseRequest(der)
		if err != nil {
			if id != (Identity{}) || pub != nil {
				t.Fatalf("ParseRequest returned %+v or a key together with the error %v", id, err)
			}
			return
		}
		if id.check() != nil || pub.Curve != elliptic.P256() {
			t.Fatalf("accepted %+v, want only valid identities with P-256 keys", id)
		}
	})
}
