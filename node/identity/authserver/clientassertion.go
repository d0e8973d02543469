package authserver

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/internal/jwks"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	assertionType = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
	// maxAssertionLifetime limits the lifetime of a client assertion, because its jti is stored until it expires.
	maxAssertionLifetime = 10 * time.Minute
	// clockSkew is the tolerance for the clocks of clients and identity providers.
	clockSkew = time.Minute
)

// assertionAlgorithms returns only asymmetric algorithms. With HMAC, an attacker could sign with the public key as the secret.
func assertionAlgorithms() []jose.SignatureAlgorithm {
	return []jose.SignatureAlgorithm{jose.ES256, jose.ES384, jose.ES512, jose.EdDSA, jose.PS256, jose.RS256}
}

// authenticateAssertion authenticates a client by a JWT that it has signed (private_key_jwt, RFC 7523 section 3).
func (s *Server) authenticateAssertion(ctx context.Context, view raftfsm.View, sent credentials) (*client, error) {
	const advice = "The client_assertion is not valid: it needs the client_id as iss and sub, this issuer as aud, " +
		"an exp at most 10 minutes away, a new jti, " +
		"and a signature by a key of the client"
	token, err := jwt.ParseSigned(sent.assertion, assertionAlgorithms())
	if err != nil {
		return nil, refuse(invalidClient, advice).withCause(err)
	}
	var claims jwt.Claims
	if err := token.UnsafeClaimsWithoutVerification(&claims); err != nil {
		return nil, refuse(invalidClient, advice).withCause(err)
	}
	if claims.Subject == "" || (sent.id != "" && sent.id != claims.Subject) {
		return nil, refuse(invalidClient, advice).withCause(errors.New("sub is missing or differs from client_id"))
	}
	c, err := s.client(ctx, view, claims.Subject)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(c.auth, raftfsm.PrivateKeyJWT) {
		return nil, refuse(invalidClient, "This client is not set up for private_key_jwt: check token_endpoint_auth_method in its metadata")
	}
	keys, err := s.keysOf(ctx, c)
	if err != nil {
		return nil, unknownClientError(err, "The client's keys cannot be read: check its jwks or jwks_uri")
	}
	if err := verifyWith(keys, token, &claims); err != nil {
		return nil, refuse(invalidClient, advice).withCause(err)
	}
	base, _ := issuer(view)
	now := s.now()
	err = claims.ValidateWithLeeway(
		jwt.Expected{Issuer: c.id, Subject: c.id, AnyAudience: jwt.Audience{base, base + PathToken}, Time: now}, clockSkew,
	)
	switch {
	case err != nil:
		return nil, refuse(invalidClient, advice).withCause(err)
	case claims.Expiry == nil || claims.Expiry.Time().After(now.Add(maxAssertionLifetime+clockSkew)) || claims.ID == "":
		return nil, refuse(invalidClient, advice).withCause(errors.New("exp or jti is missing, or exp is too far in the future"))
	}
	c.authenticated = true
	if c.agent == raftfsm.AgentInteractive {
		// Skip the replay check for clients that are not agents. They also need a single-use code or refresh token, so a replay gains nothing.
		// Anyone can create such a client, so storing their jti values would let anyone fill the replicated state.
		return c, nil
	}
	if err := s.recordJTI(ctx, "client "+c.id, claims.ID, claims.Expiry.Time()); err != nil {
		if errors.Is(err, raftfsm.ErrUsed) {
			return nil, refuse(invalidClient, "The client_assertion has been used: sign a new one for each request").withCause(err)
		}
		return nil, err
	}
	return c, nil
}

func (s *Server) keysOf(ctx context.Context, c *client) (*jwks.Set, error) {
	if c.keysURI == "" {
		return c.keys, nil
	}
	if err := checkDocumentURL(c.keysURI); err != nil {
		return nil, fmt.Errorf("read the jwks_uri of client %s: %w", c.id, err)
	}
	body, err := s.documents.get(ctx, s.store.Read(), documentKey{client: c.id, keysURI: c.keysURI})
	if err != nil {
		return nil, err
	}
	var keys jwks.Set
	if err := json.Unmarshal(body, &keys); err != nil {
		return nil, fmt.Errorf("read the keys of client %s: %w", c.id, err)
	}
	return &keys, nil
}

// verifyWith verifies a token with the first matching key, and decodes its claims.
func verifyWith(keys *jwks.Set, token *jwt.JSONWebToken, claims *jwt.Claims) error {
	const maxTries = 8 // how many keys to try; a client with more must name its key in the kid header
	kid := token.Headers[0].KeyID
	tried := 0
	for _, key := range keys.Keys {
		if kid != "" && key.KeyID != kid {
			continue
		}
		if tried++; tried > maxTries {
			break
		}
		*claims = jwt.Claims{}
		if token.Claims(key.Key, claims) == nil {
			return nil
		}
	}
	return errors.New("the signature matches none of the client's keys")
}

// recordJTI records an assertion's issuer and jti as spent. The error wraps raftfsm.ErrUsed if they were spent before.
func (s *Server) recordJTI(ctx context.Context, by, id string, expires time.Time) error {
	sum := sha256.Sum256([]byte(by + "\x00" + id))
	used := raftfsm.Used{ID: hex.EncodeToString(sum[:]), ExpireTime: expires.Add(clockSkew).UnixMilli()}
	if _, err := s.store.Apply(ctx, &raftfsm.UseOnce{Time: s.now().UnixMilli(), Used: used}); err != nil {
		return fmt.Errorf("record the use of an assertion from %s: %w", by, err)
	}
	return nil
}
