package pemfile

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"
)

// chain creates a root CA, an intermediate CA, and a leaf certificate with its key.
func chain(t *testing.T) (root, middle, leaf, key, sec1 []byte) {
	t.Helper()
	var above *x509.Certificate
	var signer *ecdsa.PrivateKey
	var made [][]byte
	for i, name := range []string{"root", "middle", "leaf"} {
		private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		template := &x509.Certificate{
			SerialNumber: big.NewInt(int64(i + 1)), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour),
			IsCA: name != "leaf", BasicConstraintsValid: true,
		}
		if above == nil {
			above, signer = template, private
		}
		der, err := x509.CreateCertificate(rand.Reader, template, above, private.Public(), signer)
		if err != nil {
			t.Fatal(err)
		}
		if above, err = x509.ParseCertificate(der); err != nil {
			t.Fatal(err)
		}
		signer = private
		made = append(made, encode("CERTIFICATE", der))
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(signer)
	if err != nil {
		t.Fatal(err)
	}
	old, err := x509.MarshalECPrivateKey(signer)
	if err != nil {
		t.Fatal(err)
	}
	return made[0], made[1], made[2], encode("PRIVATE KEY", pkcs8), slices.Concat(
		encode("EC PARAMETERS", []byte("x")), encode("EC PRIVATE KEY", old),
	)
}

func encode(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func TestPEMFileMayListCertificatesAndKeyInAnyOrder(t *testing.T) {
	root, middle, leaf, key, sec1 := chain(t)
	if got := Ordered(slices.Concat(root, middle, leaf), key); !bytes.Equal(got, slices.Concat(leaf, middle, root)) {
		t.Errorf("Ordered did not return leaf, intermediate and root in that order:\n%s", got)
	}
	if text := slices.Concat(leaf, root); !bytes.Equal(Ordered(text, key), text) {
		t.Error("Ordered changed a chain that was already in order")
	}
	for name, files := range map[string][2][]byte{
		"as they should be":  {slices.Concat(leaf, middle, root), key},
		"the other way":      {slices.Concat(root, middle, leaf), sec1},
		"one file for both":  {slices.Concat(key, middle, leaf, root), slices.Concat(key, middle, leaf, root)},
		"with texts between": {slices.Concat([]byte("subject=leaf\r\n"), leaf, []byte("\nissuer\n"), middle, root, []byte("end")), key},
	} {
		pair, err := Pair(files[0], files[1])
		if err != nil || pair.Leaf.Subject.CommonName != "leaf" || len(pair.Certificate) != 3 ||
			!bytes.Equal(encode("CERTIFICATE", pair.Certificate[1]), middle) {
			t.Errorf("%s: pair has %d certificates (err %v), want leaf, intermediate and root", name, len(pair.Certificate), err)
		}
	}
	_, _, other, _, _ := chain(t)
	locked := pem.EncodeToMemory(&pem.Block{
		Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}, Bytes: []byte("x"),
	})
	for name, c := range map[string]struct {
		certificate, key []byte
		want             string
	}{
		"swapped":      {key, leaf, "in the wrong order"},
		"another's":    {other, key, "the key does not match the certificate"},
		"encrypted":    {leaf, locked, "the key is encrypted"},
		"encrypted, 8": {leaf, encode("ENCRYPTED PRIVATE KEY", []byte("x")), "the key is encrypted"},
		"of SSH":       {leaf, encode("OPENSSH PRIVATE KEY", []byte("x")), "is a key for SSH"},
		"two keys":     {leaf, slices.Concat(key, sec1), "several private keys"},
		"cut off":      {leaf[:len(leaf)/2], key, "the certificate has a part that is corrupt or cut off"},
		"no key":       {leaf, []byte("secret"), "the key holds no PEM"},
		"corrupt":      {leaf, encode("PRIVATE KEY", []byte("canary")), "the key is corrupt"},
	} {
		if _, err := Pair(c.certificate, c.key); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestPEMInputIsSplitIntoKeysAndCertificates(t *testing.T) {
	_, middle, leaf, key, sec1 := chain(t)
	both := slices.Concat(leaf, key, middle)
	if got := WithoutKeys(both); !bytes.Equal(got, slices.Concat(leaf, middle)) {
		t.Errorf("WithoutKeys did not return exactly the two certificates:\n%s", got)
	}
	if got := OnlyKey(both); !bytes.Equal(got, key) {
		t.Errorf("OnlyKey returned %d bytes that are not the key", len(got))
	}
	if got := OnlyKey(sec1); HoldsKey(got) == false || bytes.Contains(got, []byte("PARAMETERS")) {
		t.Error("OnlyKey must return the key without its EC PARAMETERS block, which older readers reject")
	}
	for _, text := range [][]byte{[]byte("no PEM\r\n"), bytes.ReplaceAll(key, []byte("\n"), []byte("\r\n")), slices.Concat(leaf, middle)} {
		if !bytes.Equal(OnlyKey(text), text) || (!HoldsKey(text) && !bytes.Equal(WithoutKeys(text), text)) {
			t.Errorf("%.30q was changed although there is nothing to remove", text)
		}
	}
}

func FuzzPrivateKey(f *testing.F) {
	f.Add([]byte("-----BEGIN PRIVATE KEY-----\nAA==\n-----END PRIVATE KEY-----\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		if key, err := PrivateKey(text); err == nil && key == nil {
			t.Error("PrivateKey returned neither a key nor an error")
		}
		if _, err := PrivateKey(OnlyKey(text)); err != nil {
			if _, err := PrivateKey(text); err == nil {
				t.Error("the text has a key, but it is lost after OnlyKey")
			}
		}
		if _, err := blocks(text); err == nil && HoldsKey(WithoutKeys(text)) {
			t.Error("WithoutKeys left a key in the text")
		}
	})
}
