package authserver

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/loopback"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const refreshTokenGone = "The refresh token is invalid, revoked, or was unused for 30 days. Have the user sign in again"

// refresh implements the refresh token grant, and rotates the refresh token (RFC 6749 section 6, RFC 9700 section 4.14.2).
func (s *Server) refresh(ctx context.Context, r *tokenRequest) (*tokenResponse, error) {
	a, token, err := s.prepareRefresh(ctx, r)
	if err != nil {
		return nil, err
	}
	id, old := a.ID, r.form.Get("refresh_token")
	now := s.now()
	family := familyOf(old)
	next := newRefreshToken(id, family)
	rotate := &raftfsm.RotateRefreshToken{
		Time: now.UnixMilli(), Authorization: id, Old: hashOf(old), New: hashOf(next), Family: hashOf(family),
		ExpireTime: now.Add(authorizationIdleTimeout).UnixMilli(), AllowsRetry: true, IsPublicClient: r.isKnownAsPublicClient(),
		KeepsSuccessors: r.client.isHosted() && r.view.Has(raftfsm.FeatureRefreshTokenSuccessors),
	}
	_, err = s.store.Apply(ctx, rotate)
	switch {
	// The token is most likely from a worker that has missed a rotation, because a thief would also need the client's secret or key.
	case errors.Is(err, raftfsm.ErrUsed) && r.client.isHosted():
		s.log.Warn("a hosted client presented a replaced refresh token: revoke the authorization if its secret may have leaked",
			"authorization", id, "user", a.User)
		return nil, refuse(invalidGrant, "The refresh token has been replaced: use the newest one, or have the user sign in again").withCause(err)
	case errors.Is(err, raftfsm.ErrUsed):
		s.revokeAfterReplay(ctx, id, "a refresh token was presented after another had replaced it")
		return nil, refuse(
			invalidGrant, "The refresh token was reused after rotation, so the authorization has been revoked: have the user sign in again",
		).withCause(err)
	case isGone(err):
		return nil, refuse(invalidGrant, refreshTokenGone).withCause(err)
	case err != nil:
		return nil, fmt.Errorf("rotate the refresh token of authorization %s: %w", id, err)
	}
	return s.issueWithRefreshToken(ctx, token, a.CreateIndex, next)
}

// prepareRefresh returns the authorization that a refresh token names, and the claims of the new access token. It delays a client that
// refreshes in a loop. The caller must still verify the refresh token.
func (s *Server) prepareRefresh(ctx context.Context, r *tokenRequest) (*raftfsm.Authorization, AccessToken, error) {
	presented := r.form.Get("refresh_token")
	id, isRefreshToken := authorizationOf(presented)
	a, ok := r.view.Authorization(id)
	if !isRefreshToken || !ok || a.Client != r.client.id {
		return nil, AccessToken{}, refuse(invalidGrant, refreshTokenGone)
	}
	if s.conf.MustSignIn != nil && s.conf.MustSignIn(r.view, a) {
		return nil, AccessToken{}, refuse(
			invalidGrant, "The user's groups have expired, and a policy depends on them. Have the user sign in again",
		)
	}
	token, err := r.claimsFor(a)
	if err != nil {
		return nil, AccessToken{}, err
	}
	// A rotation extends the authorization, which must not outlast the record of its revocation.
	if err := checkAgentSince(r.view, token, a.CreateIndex); err != nil {
		return nil, AccessToken{}, err
	}
	return a, token, s.paceRefresh(ctx, a, hashOf(presented))
}

// isHosted reports whether a client has authenticated and runs on a web server. An editor may have a secret too, but keeps it in the same
// file as its tokens, so the secret does not tell the editor from a thief (RFC 8252 section 8.5).
func (c *client) isHosted() bool {
	return c.authenticated && slices.ContainsFunc(c.redirects, func(uri string) bool {
		address, err := url.Parse(uri)
		return err == nil && address.Scheme == "https" && !loopback.IsHost(address.Hostname())
	})
}
