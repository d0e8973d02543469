package idp

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"github.com/zitadel/oidc/v3/pkg/op"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// PersonToken returns the access token that an application would get for an audience after a user has signed in there.
func (p *Provider) PersonToken(subject, clientID, audience string) (crypto.Secret, error) {
	token, err := p.accessToken(subject, clientID, []string{audience}, nil, p.config.PersonLifetime)
	return crypto.SecretString(token), err
}

// MachineToken returns the access token that a program would get for an audience with its client credentials.
func (p *Provider) MachineToken(clientID, audience string) (crypto.Secret, error) {
	token, err := p.accessToken(clientID, clientID, []string{audience}, nil, p.config.TokenLifetime)
	return crypto.SecretString(token), err
}

// TokenExchange exchanges a user's access token for one that is valid at a resource (RFC 8693).
func (p *Provider) TokenExchange(_ context.Context, r *op.ClientRequest[oidc.TokenExchangeRequest]) (*op.Response, error) {
	subject, err := p.personOf(r.Data.SubjectToken)
	if err != nil || r.Data.SubjectTokenType != oidc.AccessTokenType {
		return nil, oidc.ErrInvalidRequest().WithDescription("the subject_token is not a valid access token of a user").WithParent(err)
	}
	resource, scopes := r.PostForm.Get("resource"), strings.Fields(r.PostForm.Get("scope"))
	if !p.isResource(resource) {
		return nil, oidc.ErrInvalidTarget().WithDescription("resource %q is not registered", resource)
	}
	for _, scope := range scopes {
		if !r.Client.IsScopeAllowed(scope) {
			return nil, oidc.ErrInvalidScope().WithDescription("scope %q is not allowed for this client", scope)
		}
	}
	token, err := p.accessToken(subject, r.Client.GetID(), []string{resource}, scopes, p.config.PersonLifetime)
	if err != nil {
		return nil, err
	}
	return op.NewResponse(oidc.TokenExchangeResponse{
		AccessToken: token, IssuedTokenType: oidc.AccessTokenType, TokenType: oidc.BearerToken,
		ExpiresIn: uint64(p.config.PersonLifetime.Seconds()), Scopes: scopes,
	}), nil
}

// personOf verifies an access token of this provider, and returns its user.
func (p *Provider) personOf(token string) (string, error) {
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.ES256})
	if err != nil {
		return "", err
	}
	var claims jwt.Claims
	if err := parsed.Claims(p.jwks, &claims); err != nil {
		return "", err
	}
	if parsed.Headers[0].ExtraHeaders[jose.HeaderType] != "at+jwt" || p.person(claims.Subject) == nil {
		return "", errors.New("the token is not a user's access token")
	}
	return claims.Subject, claims.ValidateWithLeeway(jwt.Expected{Issuer: p.issuer, Time: time.Now()}, 0)
}
