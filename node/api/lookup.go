package api

import (
	"cmp"
	"encoding/hex"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/authserver"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// hashPrefix marks a token reference that is the hex SHA-256 of the token.
const hashPrefix = "sha256:"

// maxReferenceLength is the length of the longest token reference that a search accepts.
const maxReferenceLength = 128

// TokenReference converts user input to a token reference, so that no secret is sent. A gateway or admin token becomes its SHA-256, and a
// refresh token or a JWT becomes its id. An id or name is returned unchanged.
func TokenReference(text string) (string, error) {
	if _, hash, err := crypto.ParseToken(text); err == nil {
		return hashPrefix + hash.String(), nil
	}
	reference := cmp.Or(authserver.AuditID(text), text)
	switch { // the text may be part of a secret, so neither send nor quote it
	case beginsLikeToken(reference):
		return "", errors.New("the value begins like a token, but is mistyped or cut off: give the whole token, its id or its name")
	case ContainsToken(reference), len(reference) > maxReferenceLength:
		return "", errors.New("the value looks like a secret, but has no token id: give only the whole token, its id or its name")
	}
	return reference, nil
}

var (
	jwtStart = regexp.MustCompile(`\beyJ[\w-]{10,}\.`)
	// opaqueToken matches gateway and admin tokens, refresh tokens, and the secret in a join token.
	opaqueToken = regexp.MustCompile(`sp[ta]_[A-Za-z0-9]{30}|spr_oa-|\.[\w-]{32}\.[\w-]{32}`)
)

// ContainsToken reports whether any part of a text looks like a JWT or a token of the gateway.
func ContainsToken(text string) bool {
	return jwtStart.MatchString(text) || opaqueToken.MatchString(text)
}

func isWholeToken(text string) bool {
	_, _, err := crypto.ParseToken(text)
	return err == nil || authserver.AuditID(text) != ""
}

func beginsLikeToken(text string) bool {
	return strings.HasPrefix(text, string(crypto.GatewayToken)) || strings.HasPrefix(text, string(crypto.AdminToken))
}

// resolveTokens resolves a token reference to the ids of all matching tokens and OAuth authorizations.
func resolveTokens(v raftfsm.View, reference string) (ids []string, err error) {
	if beginsLikeToken(reference) || ContainsToken(reference) {
		return nil, huma.Error422UnprocessableEntity(
			"do not send the token itself: give its id, its name, or " + hashPrefix + " followed by its SHA-256 in hex",
		)
	}
	if hash, byHash := strings.CutPrefix(reference, hashPrefix); byHash {
		return tokensWithHash(v, hash), nil
	}
	for t := range v.GatewayTokensNamed(reference) {
		ids = append(ids, t.ID)
	}
	for t := range v.AdminTokensNamed(reference) {
		ids = append(ids, t.ID)
	}
	_, isGatewayToken := v.GatewayToken(reference)
	_, isAdminToken := v.AdminToken(reference)
	_, isAuthorization := v.Authorization(reference)
	if (isGatewayToken || isAdminToken || isAuthorization) && !slices.Contains(ids, reference) {
		ids = append(ids, reference)
	}
	return ids, nil
}

// tokensWithHash returns the ids of the tokens whose SHA-256 is given in hex.
func tokensWithHash(v raftfsm.View, text string) (ids []string) {
	hash, err := hex.DecodeString(text)
	if err != nil || len(hash) != len(crypto.TokenHash{}) {
		return nil
	}
	if t, ok := v.GatewayTokenByHash(crypto.TokenHash(hash)); ok {
		ids = append(ids, t.ID)
	}
	if t, ok := v.AdminTokenByHash(crypto.TokenHash(hash)); ok {
		ids = append(ids, t.ID)
	}
	return ids
}
