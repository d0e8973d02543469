// Package tokenref names a token without disclosing it, and recognizes tokens in what people type.
package tokenref

import (
	"cmp"
	"errors"
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
)

// maxReferenceLength is the length of the longest token reference that a search accepts.
const maxReferenceLength = 128

// From converts user input to a token reference, so that no secret is sent. A gateway or admin token becomes its SHA-256, and a
// refresh token or a JWT becomes its id. An id or name is returned unchanged.
func From(text string) (string, error) {
	if _, hash, err := crypto.ParseToken(text); err == nil {
		return wire.HashPrefix + hash.String(), nil
	}
	reference := cmp.Or(authserver.AuditID(text), text)
	switch { // the text may be part of a secret, so neither send nor quote it
	case BeginsLikeToken(reference):
		return "", errors.New("the value begins like a token, but is mistyped or cut off: give the whole token, its id or its name")
	case ContainsToken(reference), len(reference) > maxReferenceLength:
		return "", errors.New("the value looks like a secret, but has no token id: give only the whole token, its id or its name")
	}
	return reference, nil
}

var (
	JWTStart = regexp.MustCompile(`\beyJ[\w-]{10,}\.`)
	// opaqueToken matches gateway and admin tokens, refresh tokens, and the secret in a join token.
	opaqueToken = regexp.MustCompile(`sp[ta]_[A-Za-z0-9]{30}|spr_oa-|\.[\w-]{32}\.[\w-]{32}`)
)

// ContainsToken reports whether any part of a text looks like a JWT or a token of the gateway.
func ContainsToken(text string) bool {
	return JWTStart.MatchString(text) || opaqueToken.MatchString(text)
}

func IsWholeToken(text string) bool {
	_, _, err := crypto.ParseToken(text)
	return err == nil || authserver.AuditID(text) != ""
}

func BeginsLikeToken(text string) bool {
	return strings.HasPrefix(text, string(crypto.GatewayToken)) || strings.HasPrefix(text, string(crypto.AdminToken))
}
