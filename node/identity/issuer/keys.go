package issuer

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"errors"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-json-experiment/json/jsontext"
)

const minRSABits = 2048

// issuerMetadata holds an issuer's keys and the parts of its metadata that verification needs.
type issuerMetadata struct {
	keys          []jose.JSONWebKey
	introspection string   // the introspection endpoint (RFC 7662), empty if there is none
	clientAuths   []string // client authentication methods of the introspection endpoint; nil if none are listed
	critical      []string // the fields of an event's subject that a receiver must not ignore (critical_subject_members)
	hasSignIn     bool     // whether the issuer has an authorization endpoint
}

// keySet is a JWK set (RFC 7517 section 5).
type keySet struct {
	Keys []jsontext.Value `json:"keys"`
}

// usableKeys skips keys that cannot be parsed, as RFC 7517 section 5 recommends, so that a new key type does not disable the others.
func (s keySet) usableKeys() ([]jose.JSONWebKey, error) {
	if s.Keys == nil {
		return nil, errors.New(`the JWK set has no member "keys"`)
	}
	keys := make([]jose.JSONWebKey, 0, len(s.Keys))
	for _, raw := range s.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(raw) == nil && key.Valid() {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

// keysFor returns the keys that could have made a signature with this header. Issuers with a single key may omit the key id.
func (p *issuerMetadata) keysFor(h jose.Header) (list []jose.JSONWebKey) {
	for _, key := range p.keys {
		if (h.KeyID == "" || h.KeyID == key.KeyID) && supportsAlgorithm(key, jose.SignatureAlgorithm(h.Algorithm)) {
			list = append(list, key)
		}
	}
	return list
}

// supportsAlgorithm reports whether a key may verify signatures of an algorithm.
func supportsAlgorithm(key jose.JSONWebKey, alg jose.SignatureAlgorithm) bool {
	if (key.Use != "" && key.Use != "sig") || (key.Algorithm != "" && key.Algorithm != string(alg)) {
		return false
	}
	switch k := key.Key.(type) {
	case *rsa.PublicKey:
		return k.N.BitLen() >= minRSABits && (strings.HasPrefix(string(alg), "RS") || strings.HasPrefix(string(alg), "PS"))
	case *ecdsa.PublicKey:
		return alg == map[string]jose.SignatureAlgorithm{"P-256": jose.ES256, "P-384": jose.ES384, "P-521": jose.ES512}[k.Params().Name]
	case ed25519.PublicKey:
		return alg == jose.EdDSA
	default:
		return false
	}
}
