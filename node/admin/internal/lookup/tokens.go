package lookup

import (
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/tokenref"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// GatewayTokenState also counts a token as revoked if its agent or user is.
func GatewayTokenState(v raftfsm.View, t *raftfsm.GatewayToken, now time.Time) wire.TokenState {
	switch err := v.CheckGatewayToken(t, now.UnixMilli()); {
	case PauseCause(v, t, now) != "":
		return wire.TokenPaused
	case err == nil:
		return wire.TokenActive
	case errors.Is(err, raftfsm.ErrExpired):
		return wire.TokenExpired
	}
	return wire.TokenRevoked
}

// PauseCause tells an operator why a token is paused. It is empty for other tokens.
func PauseCause(v raftfsm.View, t *raftfsm.GatewayToken, now time.Time) string {
	err := v.CheckGatewayToken(t, now.UnixMilli())
	if errors.Is(err, raftfsm.ErrBeyondSelfService) {
		return err.Error()
	}
	if errors.Is(err, raftfsm.ErrIssuerAway) {
		return t.IssuingUser + ", who issued the token, must sign in again"
	}
	if user, ok := v.User(t.User); ok && t.SelfIssued && err == nil && identity.MustSignIn(v, user, now) {
		return "the user must sign in again"
	}
	return ""
}

// LiveTokens counts and describes the gateway tokens of an agent that are neither expired nor revoked.
func LiveTokens(v raftfsm.View, agent string, now time.Time) (count int, text string) {
	states := map[wire.TokenState]int{}
	for t := range v.GatewayTokensOf(agent) {
		states[GatewayTokenState(v, t, now)]++
	}
	text = wire.Count(states[wire.TokenActive], "active token")
	if paused := states[wire.TokenPaused]; paused > 0 {
		text += " and " + wire.Count(paused, "paused token")
	}
	return states[wire.TokenActive] + states[wire.TokenPaused], text
}

// ResolveTokens resolves a token reference to the ids of all matching tokens and OAuth authorizations.
func ResolveTokens(v raftfsm.View, reference string) (ids []string, err error) {
	if tokenref.BeginsLikeToken(reference) || tokenref.ContainsToken(reference) {
		return nil, huma.Error422UnprocessableEntity(
			"do not send the token itself: give its id, its name, or " + wire.HashPrefix + " followed by its SHA-256 in hex",
		)
	}
	if hash, byHash := strings.CutPrefix(reference, wire.HashPrefix); byHash {
		return TokensWithHash(v, hash), nil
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

// TokensWithHash returns the ids of the tokens whose SHA-256 is given in hex.
func TokensWithHash(v raftfsm.View, text string) (ids []string) {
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
