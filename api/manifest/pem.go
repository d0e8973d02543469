package manifest

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
)

func checkCertificates(text string) error {
	if len(text) > maxValueBytes {
		return errors.New("is larger than 64 KiB")
	}
	if pemfile.HoldsKey([]byte(text)) {
		return errors.New("contains a private key, but every administrator can read this field: give only certificates")
	}
	_, err := pemfile.Certificates([]byte(text))
	return err
}

// expiredSince returns an expiry time if every certificate in the PEM text has expired, and the zero time otherwise.
func expiredSince(text string) (since time.Time) {
	all, _ := pemfile.Certificates([]byte(text))
	for _, c := range all {
		if time.Now().Before(c.NotAfter) {
			return time.Time{}
		}
		since = c.NotAfter
	}
	return since
}

// checkCertificateOf checks that the certificate in text matches key. It skips the match if key is empty because the stored key is kept.
func checkCertificateOf(keyField string, key crypto.Secret, text string) error {
	if err := checkCertificates(text); err != nil || key.Empty() {
		return err
	}
	if _, err := pemfile.Pair([]byte(text), key.Expose()); err != nil {
		return errors.New("does not match " + keyField)
	}
	return nil
}

// checkPrivateKey checks that key is strong enough and can sign with algorithm. Its errors never contain key material.
func checkPrivateKey(key crypto.Secret, algorithm string) error {
	if len(key.Expose()) > maxValueBytes {
		return errors.New("is larger than 64 KiB")
	}
	private, err := pemfile.PrivateKey(key.Expose())
	if err != nil {
		return err
	}
	var fits []string
	switch k := private.(type) {
	case *rsa.PrivateKey:
		if k.N.BitLen() < 2048 {
			return fmt.Errorf("is an RSA key of %d bits: use at least 2048", k.N.BitLen())
		}
		fits = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}
	case *ecdsa.PrivateKey:
		switch k.Params().BitSize {
		case 256:
			fits = []string{"ES256"}
		case 384:
			fits = []string{"ES384"}
		case 521:
			fits = []string{"ES512"}
		}
	case ed25519.PrivateKey:
		fits = []string{"EdDSA"}
	}
	if len(fits) == 0 {
		return errors.New("has an unsupported key type: use RSA, P-256, P-384, P-521 or Ed25519")
	}
	if (len(fits) > 0 && algorithm == "") || slices.Contains(fits, algorithm) {
		return nil
	}
	return fmt.Errorf("cannot sign with algorithm %s: use %s", algorithm, strings.Join(fits, ", "))
}

// normalizePEM handles files that combine a key and certificates: private keeps only the key, and certificate is put in chain order.
func normalizePEM(private *Secret, certificate *Text) {
	key := private.Value().Expose()
	if len(key) == 0 {
		return
	}
	if text := certificate.String(); text != "" {
		*certificate = NewText(string(pemfile.Ordered([]byte(text), key)))
	}
	*private = NewSecret(crypto.NewSecret(pemfile.OnlyKey(key)))
}
