// Package pemfile reads certificates and private keys from PEM files as they occur in practice: with several blocks, in any order, and with
// other text between them.
//
// The errors of Certificates and PrivateKey have no subject, such as "holds no certificate". Callers prefix the name of the file or field.
package pemfile

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// block is a certificate or a private key. Other PEM blocks, such as parameters and public keys, are skipped.
type block struct {
	*pem.Block
	key bool
}

var errNoPEM = errors.New("holds no PEM, which begins with -----BEGIN")

func blocks(text []byte) (found []block, err error) {
	total := 0
	for rest := text; ; total++ {
		var b *pem.Block
		if b, rest = pem.Decode(rest); b == nil {
			break
		}
		if key := strings.HasSuffix(b.Type, "PRIVATE KEY"); key || b.Type == "CERTIFICATE" {
			found = append(found, block{b, key})
		}
	}
	switch begun := bytes.Count(text, []byte("-----BEGIN ")); {
	case begun == 0:
		return nil, errNoPEM
	case begun != total: // pem.Decode silently skips corrupt blocks
		return nil, errors.New("has a part that is corrupt or cut off")
	}
	return found, nil
}

// Certificates parses all certificates in text. It returns an error if there are none.
func Certificates(text []byte) (certificates []*x509.Certificate, err error) {
	found, err := blocks(text)
	for _, b := range found {
		if b.key {
			continue
		}
		c, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d does not parse: %w", len(certificates)+1, err)
		}
		certificates = append(certificates, c)
	}
	if err == nil && len(certificates) == 0 {
		err = errors.New("holds no certificate, which begins with -----BEGIN CERTIFICATE-----")
	}
	return certificates, err
}

// HoldsKey reports whether text contains a private key.
func HoldsKey(text []byte) bool { return bytes.Contains(text, []byte("PRIVATE KEY-----")) }

// WithoutKeys returns only the certificates in text if it also contains a private key. Otherwise it returns text unchanged.
func WithoutKeys(text []byte) []byte {
	found, err := blocks(text)
	if err != nil || !HoldsKey(text) {
		return text
	}
	var out []byte
	for _, b := range found {
		if !b.key {
			out = append(out, pem.EncodeToMemory(b.Block)...)
		}
	}
	return out
}

// OnlyKey returns only the private key in text if there are other PEM blocks too. Otherwise it returns text unchanged.
func OnlyKey(text []byte) []byte {
	found, err := blocks(text)
	i := slices.IndexFunc(found, func(b block) bool { return b.key })
	if err != nil || i < 0 || bytes.Count(text, []byte("-----BEGIN ")) == 1 {
		return text
	}
	return pem.EncodeToMemory(found[i].Block)
}

// Ordered returns the chain of key's certificate, leaf first, if another certificate comes first. Otherwise it changes nothing.
func Ordered(certificates, key []byte) []byte {
	pair, err := Pair(certificates, key)
	if err != nil {
		return certificates
	}
	if first, _ := pem.Decode(certificates); first == nil || bytes.Equal(first.Bytes, pair.Leaf.Raw) {
		return certificates
	}
	return EncodeChain(pair.Certificate)
}

// PrivateKey parses the only private key in text. Errors never quote the key.
func PrivateKey(text []byte) (key crypto.Signer, err error) {
	found, err := blocks(text)
	for _, b := range found {
		if !b.key {
			continue
		}
		if key != nil {
			return nil, errors.New("holds several private keys: remove all but one")
		}
		if key, err = parseKey(b.Block); err != nil {
			return nil, err
		}
	}
	if err == nil && key == nil {
		err = errors.New("holds no private key, which begins with -----BEGIN PRIVATE KEY-----")
	}
	return key, err
}

func parseKey(b *pem.Block) (key crypto.Signer, err error) {
	if b.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED") {
		return nil, errors.New("is encrypted: decrypt it with `openssl pkey -in FILE -out PLAIN`")
	}
	if b.Type == "OPENSSH PRIVATE KEY" {
		return nil, errors.New("is a key for SSH: convert it to PKCS #8 with `ssh-keygen -p -m PKCS8 -f FILE`")
	}
	for _, parse := range []func([]byte) (any, error){
		x509.ParsePKCS8PrivateKey,
		func(der []byte) (any, error) { return x509.ParsePKCS1PrivateKey(der) },
		func(der []byte) (any, error) { return x509.ParseECPrivateKey(der) },
	} {
		if parsed, err := parse(b.Bytes); err == nil {
			if key, ok := parsed.(crypto.Signer); ok {
				return key, nil
			}
			return nil, errors.New("is not a signing key: use an RSA, ECDSA or Ed25519 key")
		}
	}
	return nil, errors.New("is corrupt: the PEM holds no private key")
}

// Pair combines a private key with its certificate and that certificate's issuers, which may appear in any order.
func Pair(certificates, key []byte) (tls.Certificate, error) {
	if certified, err := blocks(certificates); err == nil && !slices.ContainsFunc(certified, func(b block) bool { return !b.key }) &&
		HoldsKey(certificates) && !HoldsKey(key) {
		return tls.Certificate{}, errors.New("the files are in the wrong order: the certificate and the key are swapped")
	}
	private, err := PrivateKey(key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("the key %w", err)
	}
	all, err := Certificates(certificates)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("the certificate %w", err)
	}
	own := slices.IndexFunc(all, func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(private.Public())
	})
	if own < 0 {
		return tls.Certificate{}, errors.New("the key does not match the certificate")
	}
	pair := tls.Certificate{PrivateKey: private, Leaf: all[own]}
	for next := own; next >= 0; {
		c := all[next]
		pair.Certificate = append(pair.Certificate, c.Raw)
		all = slices.Delete(all, next, next+1)
		next = slices.IndexFunc(all, func(above *x509.Certificate) bool { return bytes.Equal(above.RawSubject, c.RawIssuer) })
	}
	return pair, nil
}

// EncodeChain returns DER certificates as PEM text.
func EncodeChain(chain [][]byte) (text []byte) {
	for _, der := range chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return text
}

// RootsWith returns the system's CAs plus those in a caCert field. For an empty text it returns nil, which selects the system's CAs.
func RootsWith(text []byte) (*x509.CertPool, error) {
	if len(text) == 0 {
		return nil, nil
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(text) {
		return nil, errors.New("caCert contains no certificate")
	}
	return roots, nil
}
