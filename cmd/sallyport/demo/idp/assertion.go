package idp

import (
	gocrypto "crypto"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

const (
	assertionLeeway   = 10 * time.Second
	maxAssertionValid = 10 * time.Minute
)

// assertions verifies private_key_jwt client assertions (RFC 7523, section 3). It refuses replays, so that tests catch a client that sends
// an assertion twice.
type assertions struct {
	audiences []string // the accepted values of aud

	mu   sync.Mutex           // protects the following
	seen map[string]time.Time // the expiry of each accepted assertion, by client and jti
}

// subject returns the client id that an assertion claims, without verifying the signature.
func (*assertions) subject(assertion string) (string, *jwt.JSONWebToken, error) {
	token, err := jwt.ParseSigned(assertion, []jose.SignatureAlgorithm{jose.RS256, jose.PS256, jose.ES256, jose.EdDSA})
	if err != nil {
		return "", nil, fmt.Errorf("read client assertion: %w", err)
	}
	var claims jwt.Claims
	if err := token.UnsafeClaimsWithoutVerification(&claims); err != nil {
		return "", nil, fmt.Errorf("read claims of client assertion: %w", err)
	}
	return claims.Subject, token, nil
}

// accept verifies a client's assertion and marks it as used.
func (a *assertions) accept(token *jwt.JSONWebToken, clientID string, key gocrypto.PublicKey, now time.Time) error {
	var claims jwt.Claims
	if err := token.Claims(key, &claims); err != nil {
		return fmt.Errorf("verify client assertion: %w", err)
	}
	err := claims.ValidateWithLeeway(jwt.Expected{
		Issuer: clientID, Subject: clientID, AnyAudience: a.audiences, Time: now,
	}, assertionLeeway)
	if err != nil {
		return fmt.Errorf("check client assertion: %w", err)
	}
	if claims.Expiry == nil || claims.Expiry.Time().After(now.Add(maxAssertionValid)) {
		return fmt.Errorf("client assertion must expire within %s", maxAssertionValid)
	}
	if claims.ID == "" {
		return errors.New("client assertion has no jti")
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.seen, func(_ string, expiry time.Time) bool { return expiry.Before(now.Add(-assertionLeeway)) })
	id := clientID + "\x00" + claims.ID
	if _, used := a.seen[id]; used {
		return errors.New("client assertion was used before")
	}
	a.seen[id] = claims.Expiry.Time()
	return nil
}
