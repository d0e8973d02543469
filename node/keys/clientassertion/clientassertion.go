// Package clientassertion signs the JWTs with which the gateway authenticates as an OAuth client (private_key_jwt, RFC 7523).
package clientassertion

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1" // Entra identifies certificates by their SHA-1 thumbprint
	"crypto/sha256"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Type is the value of the client_assertion_type parameter.
const Type = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"

const lifetime = time.Minute

// Signer holds a client's key and the settings of its assertions.
type Signer struct {
	ClientID string
	Key      crypto.Secret // in PEM
	// KeyID is the kid header, if it is not empty.
	KeyID string
	// Certificate is the key's optional certificate in PEM. Assertions carry its thumbprints (RFC 7515 sections 4.1.7 and 4.1.8).
	Certificate []byte
	// Algorithm is the JWS algorithm. By default it follows the key's type.
	Algorithm string
	// Audience is by default the endpoint that receives the assertion.
	Audience string
}

// ForProvider returns the Signer for an identity provider that has a ClientKey.
func ForProvider(p *raftfsm.IdentityProvider, key crypto.Secret) Signer {
	s := Signer{ClientID: p.ClientID, Key: key, KeyID: p.ClientKey.ID, Certificate: p.ClientKey.Certificate, Algorithm: p.ClientKey.Algorithm}
	if p.ClientKey.ForIssuer {
		s.Audience = p.Issuer
	}
	return s
}

// Sign returns a JWT for one request to endpoint (RFC 7523 section 3).
func (a Signer) Sign(endpoint string, now time.Time) (string, error) {
	private, err := pemfile.PrivateKey(a.Key.Expose())
	if err != nil {
		return "", fmt.Errorf("the private key %w", err)
	}
	alg, err := a.algorithm(private)
	if err != nil {
		return "", err
	}
	opts := (&jose.SignerOptions{}).WithType("JWT")
	if a.KeyID != "" {
		opts = opts.WithHeader(jose.HeaderKey("kid"), a.KeyID)
	}
	if block, _ := pem.Decode(a.Certificate); block != nil {
		older, newer := sha1.Sum(block.Bytes), sha256.Sum256(block.Bytes)
		opts = opts.WithHeader("x5t", base64.RawURLEncoding.EncodeToString(older[:]))
		opts = opts.WithHeader("x5t#S256", base64.RawURLEncoding.EncodeToString(newer[:]))
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: alg, Key: private}, opts)
	if err != nil {
		return "", fmt.Errorf("sign the client assertion: %w", err)
	}
	audience := a.Audience
	if audience == "" {
		audience = endpoint
	}
	signed, err := jwt.Signed(signer).Claims(jwt.Claims{
		Issuer: a.ClientID, Subject: a.ClientID, Audience: jwt.Audience{audience}, ID: rand.Text(),
		IssuedAt: jwt.NewNumericDate(now), Expiry: jwt.NewNumericDate(now.Add(lifetime)),
	}).Serialize()
	if err != nil {
		return "", fmt.Errorf("sign the client assertion: %w", err)
	}
	return signed, nil
}

func (a Signer) algorithm(key any) (jose.SignatureAlgorithm, error) {
	if a.Algorithm != "" {
		return jose.SignatureAlgorithm(a.Algorithm), nil
	}
	switch k := key.(type) {
	case *rsa.PrivateKey:
		return jose.RS256, nil
	case ed25519.PrivateKey:
		return jose.EdDSA, nil
	case *ecdsa.PrivateKey:
		switch k.Curve.Params().BitSize {
		case 256:
			return jose.ES256, nil
		case 384:
			return jose.ES384, nil
		case 521:
			return jose.ES512, nil
		}
	}
	return "", fmt.Errorf("a private key of type %T cannot sign client assertions", key)
}
