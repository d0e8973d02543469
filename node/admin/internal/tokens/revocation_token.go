package tokens

import (
	"cmp"
	"context"
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/tokenref"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// knownToken is knownSubject for a token's id or value. No result quotes the value.
func (a *API) knownToken(ctx context.Context, v raftfsm.View, text string) (id, agent, ended string, err error) {
	id, err = a.revocableID(v, text)
	if err != nil {
		return "", "", "", err
	}
	if t, ok := v.GatewayToken(id); ok {
		return id, t.Agent, fmt.Sprintf("token %s of agent %s", id, t.Agent), nil
	}
	if t, ok := v.Authorization(id); ok {
		return id, t.Agent, fmt.Sprintf("authorization %s of client %s for user %s", id, t.Client, t.User), nil
	}
	if t, ok := v.AdminToken(id); ok {
		if who := route.Caller(ctx); who.TokenID != id && !route.Security.Permits(who.Role) {
			return "", "", "", huma.Error403Forbidden(
				"the role " + string(who.Role) + " may revoke gateway tokens and its own admin token: use a token of the role owner or security",
			)
		}
		return id, "", fmt.Sprintf("admin token %s (%s)", id, t.Role), nil
	}
	return "", "", "", nothingToRevoke(string(raftfsm.RevokeToken))
}

// revocableID returns the id of the record whose revocation ends the token with this value. It returns any other text unchanged.
func (a *API) revocableID(v raftfsm.View, text string) (string, error) {
	if _, hash, err := crypto.ParseToken(text); err == nil {
		return cmp.Or(lookup.TokensWithHash(v, hash.String())...), nil
	}
	if granted, ok := authserver.AuthorizationOfRefreshToken(v, text); ok {
		return granted.ID, nil
	}
	if !tokenref.JWTStart.MatchString(text) {
		return text, nil
	}
	t, err := a.ParseAccessToken(text) // an expired token counts, because its refresh token may have leaked with it
	if err != nil {
		return "", huma.Error404NotFound(fmt.Sprintf("there is no such token (%v): revoke its user or agent instead", err))
	}
	if t.Authorization != "" {
		return t.Authorization, nil
	}
	source := "agent " + t.Agent
	if origin := cmp.Or(t.GatewayToken, cmp.Or(t.Origins...)); origin != "" {
		source = "token " + origin
	}
	if t.User != "" {
		source += " or user " + t.User
	}
	return "", huma.Error422UnprocessableEntity("this access token cannot be revoked alone: to end it before it expires, revoke " + source)
}
