package crypto

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
)

// newTestTrust returns a Trust that accepts all the given CAs.
func newTestTrust(t testing.TB, authorities ...*Authority) *Trust {
	t.Helper()
	var caPEM []byte
	for _, authority := range authorities {
		caPEM = append(caPEM, authority.CertPEM()...)
	}
	trust, err := NewTrust(caPEM)
	if err != nil {
		t.Fatal(err)
	}
	return trust
}

func newAuthorityOf(t testing.TB, cluster string) *Authority {
	t.Helper()
	authority, err := NewAuthority(cluster, testNow)
	if err != nil {
		t.Fatal(err)
	}
	return authority
}

// signTest signs a certificate directly with a CA's key, so that tests can make certificates that the CA would refuse to issue.
func signTest(t testing.TB, authority *Authority, pub any, change func(*x509.Certificate)) *x509.Certificate {
	t.Helper()
	template := &x509.Certificate{
		NotBefore: testNow.Add(-time.Hour), NotAfter: testNow.Add(time.Hour), BasicConstraintsValid: true,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
		URIs:        []*url.URL{voterA.uri()},
	}
	change(template)
	der, err := x509.CreateCertificate(rand.Reader, template, authority.cert, pub, authority.key())
	if err != nil {
		t.Fatal(err)
	}
	return parseTestCertificate(t, der)
}

func chainOf(certs ...*x509.Certificate) []*x509.Certificate { return certs }

func TestVerifyNodeAcceptsOnlyValidCertificatesOfATrustedCA(t *testing.T) {
	authority, namesake := newTestAuthority(t), newTestAuthority(t)
	trust := newTestTrust(t, authority)
	node := issueTestNode(t, authority, voterA)
	day := 24 * time.Hour

	// An edge node tries to forge the certificate of a voter in three ways: it signs the certificate itself, acts as the certificate's CA, or
	// adds the real CA to the chain. Each forgery must be refused.
	edgeKey := newTestNodeKey(t)
	selfSigned, err := edgeKey.SelfSigned(voterA, testNow)
	if err != nil {
		t.Fatal(err)
	}
	edgeDER, err := authority.IssueNode(Identity{"c1", "node-b", RoleEdge}, edgeKey.public, testNow, day)
	if err != nil {
		t.Fatal(err)
	}
	edge := parseTestCertificate(t, edgeDER)
	byEdge := signTest(t, &Authority{cert: edge, key: edgeKey.private}, newTestNodeKey(t).public, func(*x509.Certificate) {})

	server, err := authority.IssueServer([]string{"node.example"}, testNow, day)
	if err != nil {
		t.Fatal(err)
	}
	p384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	strange := func(change func(*x509.Certificate)) []*x509.Certificate {
		return chainOf(signTest(t, authority, newTestNodeKey(t).public, change))
	}
	errOther := errors.New("neither ErrNotOfCluster nor ErrExpired")

	tests := map[string]struct {
		chain []*x509.Certificate
		at    time.Time
		want  error
	}{
		"good":                    {chainOf(node), testNow, nil},
		"with its authority":      {chainOf(node, authority.cert), testNow, nil},
		"with anything behind it": {chainOf(node, selfSigned.Leaf, nil), testNow, nil},
		"clock a little behind":   {chainOf(node), testNow.Add(-clockSkew), nil},
		"no certificate":          {nil, testNow, ErrNotOfCluster},
		"nil":                     {chainOf(nil), testNow, ErrNotOfCluster},
		"another cluster": {
			chainOf(issueTestNode(t, newAuthorityOf(t, "c2"), Identity{"c2", "node-a", RoleVoter})), testNow, ErrNotOfCluster,
		},
		"a cluster of that name":    {chainOf(issueTestNode(t, namesake, voterA)), testNow, ErrNotOfCluster},
		"and its authority":         {chainOf(issueTestNode(t, namesake, voterA), namesake.cert, authority.cert), testNow, ErrNotOfCluster},
		"expired and foreign":       {chainOf(issueTestNode(t, namesake, voterA)), testNow.AddDate(1, 0, 0), ErrNotOfCluster},
		"edge as voter":             {chainOf(selfSigned.Leaf), testNow, ErrNotOfCluster},
		"edge as voter, real chain": {chainOf(selfSigned.Leaf, edge, authority.cert), testNow, ErrNotOfCluster},
		"edge as authority":         {chainOf(byEdge, edge, authority.cert), testNow, ErrNotOfCluster},
		"of a cluster not its own": {
			strange(func(c *x509.Certificate) { c.URIs = testURIs(t, "sallyport://c2/voter/node-a") }), testNow, ErrNotOfCluster,
		},
		"expired":            {chainOf(node), testNow.Add(day + time.Second), ErrExpired},
		"long expired":       {chainOf(node), testNow.AddDate(20, 0, 0), ErrExpired},
		"not yet valid":      {chainOf(node), testNow.Add(-clockSkew - time.Second), ErrExpired},
		"clock at the epoch": {chainOf(node), time.Unix(0, 0), ErrExpired},
		"outlives the authority": {
			strange(func(c *x509.Certificate) { c.NotAfter = testNow.AddDate(30, 0, 0) }), testNow.AddDate(11, 0, 0), ErrExpired,
		},
		"certificate for a server": {chainOf(server.Leaf), testNow, errOther},
		"the authority itself":     {chainOf(authority.cert), testNow, errOther},
		"two identities": {
			strange(func(c *x509.Certificate) { c.URIs = append(c.URIs, testURIs(t, "sallyport://c1/edge/x")...) }), testNow, errOther,
		},
		"unknown role":            {strange(func(c *x509.Certificate) { c.URIs = testURIs(t, "sallyport://c1/owner/x") }), testNow, errOther},
		"for clients only":        {strange(func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }), testNow, errOther},
		"for servers only":        {strange(func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[1:] }), testNow, errOther},
		"expired and for servers": {strange(func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[1:] }), testNow.Add(day), errOther},
		"an authority below":      {strange(func(c *x509.Certificate) { c.IsCA, c.KeyUsage = true, x509.KeyUsageCertSign }), testNow, errOther},
		"another curve":           {chainOf(signTest(t, authority, &p384.PublicKey, func(*x509.Certificate) {})), testNow, errOther},
		"unknown critical extension": {strange(func(c *x509.Certificate) {
			c.ExtraExtensions = []pkix.Extension{{Id: []int{1, 2, 3}, Critical: true, Value: []byte{5, 0}}}
		}), testNow, errOther},
	}
	for name, test := range tests {
		id, err := trust.VerifyNode(test.chain, test.at)
		switch test.want {
		case nil:
			if err != nil || id != voterA {
				t.Errorf("%s: %+v, %v, want %+v", name, id, err, voterA)
			}
		case ErrExpired:
			if !errors.Is(err, ErrExpired) || errors.Is(err, ErrNotOfCluster) || id != voterA {
				t.Errorf("%s: %+v, %v; want ErrExpired and the identity", name, id, err)
			}
		case errOther:
			if err == nil || errors.Is(err, ErrNotOfCluster) || errors.Is(err, ErrExpired) || id != (Identity{}) {
				t.Errorf("%s: %+v, %v; want %v", name, id, err, errOther)
			}
		default:
			if !errors.Is(err, test.want) || errors.Is(err, ErrExpired) || id != (Identity{}) {
				t.Errorf("%s: %+v, %v; want %v and no identity", name, id, err, test.want)
			}
		}
	}
}

func TestErrorForAnExpiredCertificateShowsItsValidityPeriod(t *testing.T) {
	authority := newTestAuthority(t)
	_, err := newTestTrust(t, authority).VerifyNode(chainOf(issueTestNode(t, authority, voterA)), testNow.Add(48*time.Hour))
	for _, want := range []string{"sallyport://c1/voter/node-a", "2026-11-01T11:55:00Z", "2026-11-02T12:00:00Z", "2026-11-03T12:00:00Z"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("err = %v, want it to contain %q", err, want)
		}
	}
}

func TestOldAndNewCAAreBothTrustedOnlyDuringACARotation(t *testing.T) {
	older, newer := newTestAuthority(t), newTestAuthority(t)
	olderNode, newerNode := issueTestNode(t, older, voterA), issueTestNode(t, newer, voterA)
	descriptor := Descriptor{Cluster: "c1", Node: "node-a", Role: RoleVoter, Region: "eu", URL: "https://a.example:8443", Index: 17}
	olderSig, err := older.SignDescriptor(descriptor)
	if err != nil {
		t.Fatal(err)
	}
	newerSig, err := newer.SignDescriptor(descriptor)
	if err != nil {
		t.Fatal(err)
	}

	for name, step := range map[string]struct {
		trust              *Trust
		olderGood, newGood bool
	}{
		"before": {newTestTrust(t, older), true, false},
		"during": {newTestTrust(t, older, newer), true, true},
		"turned": {newTestTrust(t, newer, older), true, true},
		"after":  {newTestTrust(t, newer), false, true},
	} {
		for _, test := range []struct {
			name string
			good bool
			node *x509.Certificate
			sig  []byte
		}{
			{"older", step.olderGood, olderNode, olderSig},
			{"newer", step.newGood, newerNode, newerSig},
		} {
			id, err := step.trust.VerifyNode(chainOf(test.node), testNow)
			descriptorErr := step.trust.VerifyDescriptor(descriptor, test.sig)
			_, poolErr := test.node.Verify(x509.VerifyOptions{Roots: step.trust.Pool(), CurrentTime: testNow})
			if test.good && (err != nil || id != voterA || descriptorErr != nil || poolErr != nil) {
				t.Errorf("%s, %s: errors for node = %v, descriptor = %v, pool = %v, want none", name, test.name, err, descriptorErr, poolErr)
			}
			if !test.good && (!errors.Is(err, ErrNotOfCluster) || !errors.Is(descriptorErr, ErrNotOfCluster) || poolErr == nil) {
				t.Errorf("%s, %s: node %v, descriptor %v, pool %v; want ErrNotOfCluster", name, test.name, err, descriptorErr, poolErr)
			}
		}
	}

	// During a CA rotation, a join token may have the key hash (pin) of the old or the new CA. A pin must match only if its CA has signed the
	// node's certificate. It is not enough that the CA appears in the chain.
	chain := chainOf(newerNode, older.cert, newer.cert)
	if ca, err := VerifyPin(chain, newer.Pin()); err != nil || !ca.Equal(newer.cert) {
		t.Errorf("VerifyPin with the signing CA's pin did not return that CA (err %v)", err)
	}
	if _, err := VerifyPin(chain, older.Pin()); !errors.Is(err, ErrNotOfCluster) {
		t.Errorf("pin of the other authority: %v, want ErrNotOfCluster", err)
	}
}

func TestChangingAReturnedCertPoolDoesNotChangeTheTrustedCAs(t *testing.T) {
	authority, foreign := newTestAuthority(t), newTestAuthority(t)
	trust := newTestTrust(t, authority)
	trust.Pool().AddCert(foreign.cert)
	if _, err := issueTestNode(t, foreign, voterA).Verify(x509.VerifyOptions{Roots: trust.Pool(), CurrentTime: testNow}); err == nil {
		t.Error("adding a CA to the returned pool made it trusted, want the pool to be a copy")
	}
}

func TestNewTrustAcceptsOnlyValidCACertificates(t *testing.T) {
	authority := newTestAuthority(t)
	good := authority.CertPEM()
	key, err := authority.Key()
	if err != nil {
		t.Fatal(err)
	}
	encode := func(kind string, der []byte) []byte {
		return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
	}
	// ca returns a CA certificate as PEM. The function change can edit the certificate before it is signed, to make it invalid.
	ca := func(pub, private any, change func(*x509.Certificate)) []byte {
		t.Helper()
		template := &x509.Certificate{
			Subject: pkix.Name{CommonName: authorityPrefix + "c1"}, NotBefore: testNow, NotAfter: testNow.Add(time.Hour),
			KeyUsage: x509.KeyUsageCertSign, BasicConstraintsValid: true, IsCA: true,
		}
		change(template)
		der, err := x509.CreateCertificate(rand.Reader, template, template, pub, private)
		if err != nil {
			t.Fatal(err)
		}
		return encode(pemCertificate, der)
	}
	nodeKey := newTestNodeKey(t)
	own := func(change func(*x509.Certificate)) []byte { return ca(nodeKey.public, nodeKey.private(), change) }
	p384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	// This certificate has the real CA's public key, but the real CA did not sign it.
	impostor := ca(authority.cert.PublicKey, nodeKey.private(), func(*x509.Certificate) {})

	var many []byte
	for range maxAuthorities + 1 {
		many = append(many, newTestAuthority(t).CertPEM()...)
	}
	damaged := bytes.Replace(bytes.Clone(good), []byte("\n"), []byte("\n!"), 1)

	tests := map[string]struct {
		pem     []byte
		message string // part of the expected error, or empty for success
	}{
		"one":                  {good, ""},
		"made by hand":         {own(func(*x509.Certificate) {}), ""},
		"twice the same":       {slices.Concat(good, good), ""},
		"text around it":       {slices.Concat([]byte("the authority\n"), good, []byte("\n\n")), ""},
		"nothing":              {nil, "no PEM certificate"},
		"no PEM":               {[]byte("x"), "no PEM certificate"},
		"DER":                  {authority.CertDER(), "no PEM certificate"},
		"something after":      {slices.Concat(good, []byte("x")), "corrupt"},
		"corrupt first":        {slices.Concat(damaged, good), "corrupt"},
		"corrupt last":         {slices.Concat(good, damaged), "corrupt"},
		"cut short":            {slices.Concat(good, good[:len(good)/2]), "corrupt"},
		"private key":          {slices.Concat(good, encode("PRIVATE KEY", key.Expose())), "block 2 is not a certificate"},
		"not a certificate":    {encode(pemCertificate, []byte("x")), "certificate 1"},
		"node's certificate":   {encode(pemCertificate, issueTestNode(t, authority, voterA).Raw), "not a CA certificate"},
		"two clusters":         {slices.Concat(good, newAuthorityOf(t, "c2").CertPEM()), `belongs to cluster "c2"`},
		"too many":             {many, "more than 8"},
		"too long":             {bytes.Repeat([]byte(" "), maxTrustPEM+1), "too many"},
		"no cluster in it":     {own(func(c *x509.Certificate) { c.Subject.CommonName = "My CA" }), "not a cluster CA"},
		"bad cluster in it":    {own(func(c *x509.Certificate) { c.Subject.CommonName = authorityPrefix + "a/b" }), "not a cluster CA"},
		"may not sign":         {own(func(c *x509.Certificate) { c.KeyUsage = x509.KeyUsageDigitalSignature }), "not a CA certificate"},
		"another curve":        {ca(&p384.PublicKey, p384, func(*x509.Certificate) {}), "P-256"},
		"not signed by itself": {impostor, "not self-signed"},
		"critical and not known": {own(func(c *x509.Certificate) {
			c.ExtraExtensions = []pkix.Extension{{Id: []int{1, 2, 3}, Critical: true, Value: []byte{5, 0}}}
		}), "critical"},
	}
	for name, test := range tests {
		trust, err := NewTrust(test.pem)
		if test.message == "" && (err != nil || trust.Cluster() != "c1") {
			t.Errorf("%s: %v, want a trust for cluster c1", name, err)
		}
		if test.message != "" && (err == nil || !strings.Contains(err.Error(), test.message)) {
			t.Errorf("%s: %v, want an error with %q", name, err, test.message)
		}
	}
}

func TestVerifyPinAcceptsOnlyChainsSignedByThePinnedCA(t *testing.T) {
	authority, foreign := newTestAuthority(t), newTestAuthority(t)
	node := issueTestNode(t, authority, voterA)
	edge := issueTestNode(t, authority, Identity{"c1", "node-b", RoleEdge})
	nodeKey := newTestNodeKey(t)
	selfSigned, err := nodeKey.SelfSigned(voterA, testNow)
	if err != nil {
		t.Fatal(err)
	}
	// The CA's public key is no secret, so an attacker can put it into another certificate.
	impostorTemplate := *authority.cert
	impostorTemplate.NotAfter = testNow.AddDate(100, 0, 0)
	other := *authority.cert
	other.PublicKey = nodeKey.public
	impostorDER, err := x509.CreateCertificate(rand.Reader, &impostorTemplate, &other, authority.cert.PublicKey, nodeKey.private())
	if err != nil {
		t.Fatal(err)
	}
	impostor := parseTestCertificate(t, impostorDER)
	if KeyHash(impostor) != authority.Pin() {
		t.Fatal("test setup: the impostor's certificate does not have the CA's key")
	}

	pin := authority.Pin()
	errOther := errors.New("not ErrNotOfCluster")
	tests := map[string]struct {
		chain []*x509.Certificate
		pin   [32]byte
		want  error
	}{
		"good":                   {chainOf(node, authority.cert), pin, nil},
		"behind another":         {chainOf(node, foreign.cert, authority.cert), pin, nil},
		"no certificate":         {nil, pin, ErrNotOfCluster},
		"nil":                    {chainOf(node, nil), pin, ErrNotOfCluster},
		"leaf alone":             {chainOf(node), pin, ErrNotOfCluster},
		"authority alone":        {chainOf(authority.cert), pin, ErrNotOfCluster},
		"another pin":            {chainOf(node, authority.cert), foreign.Pin(), ErrNotOfCluster},
		"no pin":                 {chainOf(node, authority.cert), [32]byte{}, ErrNotOfCluster},
		"pin of the leaf":        {chainOf(node, authority.cert), KeyHash(node), ErrNotOfCluster},
		"another cluster's":      {chainOf(issueTestNode(t, foreign, voterA), foreign.cert), pin, ErrNotOfCluster},
		"foreign leaf":           {chainOf(issueTestNode(t, foreign, voterA), authority.cert), pin, ErrNotOfCluster},
		"self-signed leaf":       {chainOf(selfSigned.Leaf, authority.cert), pin, ErrNotOfCluster},
		"self-signed as CA":      {chainOf(selfSigned.Leaf, selfSigned.Leaf), nodeKey.Hash(), ErrNotOfCluster},
		"authority below itself": {chainOf(authority.cert, authority.cert), pin, errOther},
		"edge":                   {chainOf(edge, authority.cert), pin, errOther},
		"impostor as authority":  {chainOf(node, impostor), pin, errOther},
		"too long":               {append(chainOf(node), slices.Repeat(chainOf(authority.cert), maxChain)...), pin, errOther},
		"leaf of another cluster": {
			chainOf(
				signTest(t, authority, nodeKey.public, func(c *x509.Certificate) { c.URIs = testURIs(t, "sallyport://c2/voter/x") }), authority.cert,
			),
			pin, ErrNotOfCluster,
		},
		"leaf without identity": {
			chainOf(signTest(t, authority, nodeKey.public, func(c *x509.Certificate) { c.URIs = nil }), authority.cert), pin, errOther,
		},
		"times do not matter": {
			chainOf(signTest(t, authority, nodeKey.public, func(c *x509.Certificate) { c.NotAfter = c.NotBefore }), authority.cert), pin, nil,
		},
	}
	for name, test := range tests {
		ca, err := VerifyPin(test.chain, test.pin)
		switch test.want {
		case nil:
			if err != nil || !ca.Equal(authority.cert) {
				t.Errorf("%s: %v, want the pinned CA", name, err)
			}
		case errOther:
			if err == nil || errors.Is(err, ErrNotOfCluster) || ca != nil {
				t.Errorf("%s: %v, want another error than ErrNotOfCluster", name, err)
			}
		default:
			if !errors.Is(err, test.want) || ca != nil {
				t.Errorf("%s: %v, want %v", name, err, test.want)
			}
		}
	}
}

// FuzzVerifyNode passes arbitrary certificates to every function that reads a peer's certificate.
func FuzzVerifyNode(f *testing.F) {
	authority := newTestAuthority(f)
	trust := newTestTrust(f, authority)
	node := issueTestNode(f, authority, voterA)
	selfSigned, err := newTestNodeKey(f).SelfSigned(voterA, testNow)
	if err != nil {
		f.Fatal(err)
	}
	for _, der := range [][]byte{node.Raw, selfSigned.Leaf.Raw, authority.CertDER(), node.Raw[:100], nil} {
		f.Add(der)
	}
	f.Fuzz(func(t *testing.T, der []byte) {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return
		}
		claimed, identityErr := IdentityOf(cert)
		if identityErr == nil && claimed.check() != nil {
			t.Fatalf("IdentityOf returned the invalid identity %+v", claimed)
		}
		id, err := trust.VerifyNode(chainOf(cert, authority.cert), testNow)
		if err == nil && (id != claimed || !bytes.Equal(cert.RawTBSCertificate, node.RawTBSCertificate)) {
			t.Fatalf("verified %+v, which was never issued", id)
		}
		if _, err := VerifyPin(chainOf(cert, authority.cert), authority.Pin()); err == nil &&
			!bytes.Equal(cert.RawTBSCertificate, node.RawTBSCertificate) {
			t.Fatal("VerifyPin accepted a certificate that was never issued")
		}
		if ca, err := VerifyPin(chainOf(node, cert), authority.Pin()); err == nil &&
			!bytes.Equal(ca.RawTBSCertificate, authority.cert.RawTBSCertificate) {
			t.Fatal("VerifyPin accepted another certificate as the CA")
		}
	})
}

func FuzzNewTrust(f *testing.F) {
	authority := newTestAuthority(f)
	f.Add(authority.CertPEM())
	f.Add(slices.Concat(authority.CertPEM(), newAuthorityOf(f, "c2").CertPEM()))
	f.Add([]byte("-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n"))
	f.Fuzz(func(t *testing.T, caPEM []byte) {
		trust, err := NewTrust(caPEM)
		if err == nil && (len(trust.authorities) == 0 || trust.Cluster() == "") {
			t.Fatal("NewTrust succeeded without a CA or a cluster id")
		}
	})
}
