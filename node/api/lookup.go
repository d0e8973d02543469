package api

import (
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// hashPrefix marks a token reference that is the hex SHA-256 of the token.
const hashPrefix = "sha256:"

// TokenReference converts user input to a token reference. A whole token becomes its SHA-256, so that the secret is never sent. An id or
// name is returned unchanged.
func TokenReference(text string) (string, error) {
	if _, hash, err := crypto.ParseToken(text); err == nil {
		return hashPrefix + hash.String(), nil
	}
	if beginsLikeToken(text) { // possibly part of a secret, so neither send nor quote it
		return "", errors.New("the value begins like a token, but is mistyped or cut off: give the whole token, its id or its name")
	}
	return text, nil
}

func beginsLikeToken(text string) bool {
	return strings.HasPrefix(text, string(crypto.GatewayToken)) || strings.HasPrefix(text, string(crypto.AdminToken))
}

// resolveTokens resolves a token reference to the ids of all matching tokens and OAuth authorizations.
func resolveTokens(v raftfsm.View, reference string) (ids []string, err error) {
	if beginsLikeToken(reference) {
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
