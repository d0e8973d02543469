package crypto

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

func TestNodeKeyIsUnchangedBySavingAndLoading(t *testing.T) {
	key := newTestNodeKey(t)
	private, err := key.Private()
	if err != nil {
		t.Fatal(err)
	}
	loaded, err := LoadNodeKey(private)
	if err != nil {
		t.Fatal(err)
	}
	if loaded.Hash() != key.Hash() || !loaded.private().Equal(key.private()) {
		t.Error("the loaded key differs from the saved key")
	}
	if newTestNodeKey(t).Hash() == key.Hash() {
		t.Error("two generated node keys are identical")
	}
}

func TestLoadNodeKeyRefusesInvalidKeys(t *testing.T) {
	key := newTestNodeKey(t)
	private, err := key.Private()
	if err != nil {
		t.Fatal(err)
	}
	p384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	p384DER, err := x509.MarshalPKCS8PrivateKey(p384)
	if err != nil {
		t.Fatal(err)
	}
	tests := map[string]struct {
		private Secret
		message string
	}{
		"none":          {Secret{}, "not PKCS #8"},
		"cut short":     {NewSecret(private.Expose()[:40]), "not PKCS #8"},
		"another curve": {NewSecret(p384DER), "P-256"},
	}
	for name, test := range tests {
		if _, err := LoadNodeKey(test.private); err == nil || !strings.Contains(err.Error(), test.message) {
			t.Errorf("%s: %v, want an error with %q", name, err, test.message)
		}
	}
}

func TestNodeKeyRefusesInvalidCertificateChains(t *testing.T) {
	authority, key := newTestAuthority(t), newTestNodeKey(t)
	der, err := authority.IssueNode(voterA, key.public, testNow, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := key.Certificate(der, authority.CertDER()); err != nil {
		t.Errorf("Certificate with its CA failed: %v", err)
	}
	tests := map[string]struct {
		chain   [][]byte
		message string
	}{
		"none":            {nil, "0 certificates"},
		"too many":        {make([][]byte, maxChain+1), "10 certificates"},
		"not a cert":      {[][]byte{[]byte("x")}, "malformed"},
		"another's":       {[][]byte{issueTestNode(t, authority, voterA).Raw}, "another key"},
		"authority first": {[][]byte{authority.CertDER(), der}, "another key"},
	}
	for name, test := range tests {
		if _, err := key.Certificate(test.chain...); err == nil || !strings.Contains(err.Error(), test.message) {
			t.Errorf("%s: %v, want an error with %q", name, err, test.message)
		}
	}
}

func TestNodeCertificatesWorkForMutualTLS(t *testing.T) {
	authority := newTestAuthority(t)
	trust := newTestTrust(t, authority)
	config := func(id Identity, peer *Identity) *tls.Config {
		key := newTestNodeKey(t)
		der, err := authority.IssueNode(id, key.public, testNow, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		cert, err := key.Certificate(der)
		if err != nil {
			t.Fatal(err)
		}
		return &tls.Config{
			Certificates: []tls.Certificate{*cert}, ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true,
			MinVersion: tls.VersionTLS13,
			VerifyConnection: func(state tls.ConnectionState) (err error) {
				*peer, err = trust.VerifyNode(state.PeerCertificates, testNow)
				return err
			},
		}
	}
	edgeB := Identity{"c1", "node-b", RoleEdge}
	var seenByServer, seenByClient Identity
	clientSide, serverSide := net.Pipe()
	server := tls.Server(serverSide, config(voterA, &seenByServer))
	client := tls.Client(clientSide, config(edgeB, &seenByClient))
	defer client.Close()
	done := make(chan error, 1)
	go func() {
		_, err := server.Write([]byte("hello"))
		done <- errors.Join(err, server.Close())
	}()
	got, err := io.ReadAll(client)
	if string(got) != "hello" || err != nil {
		t.Errorf("read %q, %v, want hello", got, err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	if seenByServer != edgeB || seenByClient != voterA {
		t.Errorf("the server saw the peer %+v and the client %+v, want edgeB and voterA", seenByServer, seenByClient)
	}
}

func TestSelfSignedCertificateNamesTheNodeAndIsNotACA(t *testing.T) {
	key := newTestNodeKey(t)
	cert, err := key.SelfSigned(voterA, testNow)
	if err != nil {
		t.Fatal(err)
	}
	if id, err := IdentityOf(cert.Leaf); err != nil || id != voterA || KeyHash(cert.Leaf) != key.Hash() {
		t.Errorf("the certificate has identity %+v and key %x (err %v), want voterA and the node's key", id, KeyHash(cert.Leaf), err)
	}
	if cert.Leaf.IsCA {
		t.Error("the self-signed node certificate is a CA certificate")
	}
}

func TestNodeSignatureVerifiesOnlyWithTheSignersCertificate(t *testing.T) {
	authority, key := newTestAuthority(t), newTestNodeKey(t)
	der, err := authority.IssueNode(voterA, key.public, testNow, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	cert, other := parseTestCertificate(t, der), issueTestNode(t, authority, voterA)
	sig, err := key.Sign("complete", []byte("data"))
	if err != nil {
		t.Fatal(err)
	}
	if err := VerifyNodeSignature(cert, "complete", []byte("data"), sig); err != nil {
		t.Error(err)
	}

	p384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tests := map[string]struct {
		cert          *x509.Certificate
		context, data string
		sig           []byte
	}{
		"another node":    {other, "complete", "data", sig},
		"another context": {cert, "record", "data", sig},
		"shifted border":  {cert, "complet", "edata", sig},
		"other data":      {cert, "complete", "dat", sig},
		"no signature":    {cert, "complete", "data", nil},
		"cut signature":   {cert, "complete", "data", sig[:len(sig)-1]},
		"longer":          {cert, "complete", "data", append(sig[:len(sig):len(sig)], 0)},
		"no certificate":  {nil, "complete", "data", sig},
		"another curve":   {&x509.Certificate{PublicKey: &p384.PublicKey}, "complete", "data", sig},
	}
	for name, test := range tests {
		if err := VerifyNodeSignature(test.cert, test.context, []byte(test.data), test.sig); err == nil {
			t.Errorf("%s: the signature verified, want an error", name)
		}
	}
}

func TestSignedMessageIsVerifiedWithTheHashOfTheSignersPublicKey(t *testing.T) {
	key, err := NewNodeKey()
	if err != nil {
		t.Fatal(err)
	}
	other, err := NewNodeKey()
	if err != nil {
		t.Fatal(err)
	}
	voucher, err := key.SignMessage("use", []byte("data"))
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		key           *NodeKey
		context, data string
		voucher       []byte
		good          bool
	}{
		"its own":         {key, "use", "data", voucher, true},
		"another node":    {other, "use", "data", voucher, false},
		"another context": {key, "complete", "data", voucher, false},
		"other data":      {key, "use", "date", voucher, false},
		"cut":             {key, "use", "data", voucher[:len(voucher)-1], false},
		"no signature":    {key, "use", "data", voucher[:65], false},
		"no key":          {key, "use", "data", make([]byte, 65), false},
		"nothing":         {key, "use", "data", nil, false},
	} {
		if err := VerifyVoucher(c.key.Hash(), c.context, []byte(c.data), c.voucher); (err == nil) != c.good {
			t.Errorf("%s: %v, want valid: %t", name, err, c.good)
		}
	}
}
