package oauthtest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"

	"github.com/go-jose/go-jose/v4"
)

// Key signs tokens.
type Key struct {
	ID        string
	Algorithm jose.SignatureAlgorithm
	Private   any
	Use       string // empty: sig
}

// NewKey generates a private key for ES256.
func NewKey() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

// Public returns the public key as it appears in the JWKS.
func (k Key) Public() jose.JSONWebKey {
	public := (&jose.JSONWebKey{Key: k.Private}).Public()
	public.KeyID, public.Use = k.ID, cmp.Or(k.Use, "sig")
	return public
}

// Sign returns a compact JWS. If claims is a string, it is used verbatim as the payload.
func (k Key) Sign(header map[string]any, claims any) string {
	payload, isText := claims.(string)
	if !isText {
		payload = string(must(json.Marshal(claims)))
	}
	options := &jose.SignerOptions{}
	for name, value := range header {
		options.WithHeader(jose.HeaderKey(name), value)
	}
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: k.Algorithm, Key: jose.JSONWebKey{Key: k.Private, KeyID: k.ID}}, options))
	return must(must(signer.Sign([]byte(payload))).CompactSerialize())
}

// Sign returns a JWT signed with p.Key. typ is the typ header, or empty for none.
func (p *Provider) Sign(typ string, claims any) string {
	if typ == "" {
		return p.Key.Sign(nil, claims)
	}
	return p.Key.Sign(map[string]any{"typ": typ}, claims)
}

// Publish replaces the provider's JWKS.
func (p *Provider) Publish(keys ...Key) {
	set := jose.JSONWebKeySet{Keys: []jose.JSONWebKey{}}
	for _, k := range keys {
		set.Keys = append(set.Keys, k.Public())
	}
	p.Put(Keys, set)
}
