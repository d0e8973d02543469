package idp

import (
	"context"
	"slices"
	"time"

	zcrypto "github.com/zitadel/oidc/v3/pkg/crypto"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"github.com/zitadel/oidc/v3/pkg/op"
)

// CodeExchange redeems an authorization code (RFC 6749, section 4.1.3; RFC 7636). It adds an ID token if the scope has openid, and a
// refresh token if the scope has offline_access or the access token is for a resource other than the provider itself.
func (p *Provider) CodeExchange(_ context.Context, r *op.ClientRequest[oidc.AccessTokenRequest]) (*op.Response, error) {
	granted, ok := p.grants.redeemCode(r.Data.Code, time.Now())
	if !ok || granted.asked.ClientID != r.Client.GetID() || granted.asked.RedirectURI != r.Data.RedirectURI {
		return nil, oidc.ErrInvalidGrant().WithDescription("the code is unknown, or belongs to another client or redirect URI")
	}
	asked := granted.asked
	if err := op.AuthorizeCodeChallenge(r.Data.CodeVerifier, &oidc.CodeChallenge{
		Challenge: asked.CodeChallenge, Method: asked.CodeChallengeMethod,
	}); err != nil {
		return nil, err
	}
	if err := granted.checkResource(r.PostForm["resource"]); err != nil {
		return nil, err
	}
	return p.answer(granted, p.config.FirstLifetime)
}

// RefreshToken consumes a refresh token, and issues the grant's tokens again.
func (p *Provider) RefreshToken(_ context.Context, r *op.ClientRequest[oidc.RefreshTokenRequest]) (*op.Response, error) {
	granted, err := p.grants.spend(r.Data.RefreshToken, r.Client.GetID(), r.PostForm["resource"], time.Now())
	if err != nil {
		return nil, err
	}
	return p.answer(granted, p.config.PersonLifetime)
}

// Revocation revokes a refresh token's grant (RFC 7009). Access tokens are self-contained, and stay valid until they expire.
func (p *Provider) Revocation(_ context.Context, r *op.ClientRequest[oidc.RevocationRequest]) (*op.Response, error) {
	p.grants.revoke(r.Data.Token, r.Client.GetID())
	return op.NewResponse(nil), nil
}

// checkResource refuses a token request for a resource that was not granted (RFC 8707, section 2.2).
func (g *grant) checkResource(named []string) error {
	for _, resource := range named {
		if resource != "" && resource != g.resource {
			return oidc.ErrInvalidTarget().WithDescription("resource %q was not granted", resource)
		}
	}
	return nil
}

func (p *Provider) answer(granted *grant, lifetime time.Duration) (*op.Response, error) {
	asked, now := granted.asked, time.Now()
	// The exp claim is truncated to whole seconds, so add one second to keep the token valid for all of expires_in.
	token, err := p.accessToken(granted.person.Subject, asked.ClientID, []string{granted.resource}, asked.Scopes, lifetime+time.Second)
	if err != nil {
		return nil, err
	}
	out := oidc.AccessTokenResponse{
		AccessToken: token, TokenType: oidc.BearerToken, ExpiresIn: uint64(lifetime.Seconds()), Scope: asked.Scopes,
	}
	if slices.Contains(asked.Scopes, oidc.ScopeOpenID) {
		out.IDToken, err = p.idToken(granted, now)
		if err != nil {
			return nil, err
		}
	}
	if granted.resource != p.issuer || slices.Contains(asked.Scopes, oidc.ScopeOfflineAccess) {
		out.RefreshToken = p.grants.issue(granted, now)
	}
	return op.NewResponse(out), nil
}

func (p *Provider) idToken(granted *grant, now time.Time) (string, error) {
	claims := map[string]any{
		"iss": p.issuer, "sub": granted.person.Subject, "aud": granted.asked.ClientID, "nonce": granted.asked.Nonce,
		"iat": now.Unix(), "exp": now.Add(p.config.PersonLifetime).Unix(),
		"name": granted.person.Name, "email": granted.person.Email, "email_verified": true,
	}
	token, err := zcrypto.Sign(claims, p.identity)
	if err != nil {
		return "", oidc.ErrServerError().WithDescription("sign ID token").WithParent(err)
	}
	return token, nil
}
