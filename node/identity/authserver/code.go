package authserver

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// authorizationIdleTimeout is how long an authorization stays valid after its last use.
const authorizationIdleTimeout = 30 * 24 * time.Hour

// redeemCode implements the authorization code grant (RFC 6749 section 4.1.3).
func (s *Server) redeemCode(ctx context.Context, r *tokenRequest) (*tokenResponse, error) {
	id := codeID(r.form.Get("code"))
	code, ok := r.view.Code(id)
	if !ok {
		return nil, refuse(invalidGrant, "The code is unknown or expired, or the user's access was revoked. Have the user sign in again")
	}
	if err := r.checkCode(code); err != nil {
		return nil, err
	}
	token, err := r.claimsFor(&code.Authorization)
	if err != nil {
		return nil, err
	}
	now := s.now()
	authorization := code.Authorization.ID
	family := rand.Text()
	refresh := newRefreshToken(authorization, family)
	_, err = s.store.Apply(ctx, &raftfsm.TakeCode{
		Time: now.UnixMilli(), ID: id, RefreshHash: hashOf(refresh), Family: hashOf(family),
		ExpireTime: now.Add(authorizationIdleTimeout).UnixMilli(), IsPublicClient: r.isKnownAsPublicClient(),
	})
	switch {
	case errors.Is(err, raftfsm.ErrUsed):
		s.revokeAfterReplay(ctx, authorization, "its authorization code was presented twice")
		return nil, refuse(
			invalidGrant, "The code was already used, so its tokens have been revoked: have the user sign in again",
		).withCause(err)
	case isGone(err):
		return nil, refuse(invalidGrant, "The code has expired, or the user's access was revoked: have the user sign in again").withCause(err)
	case err != nil:
		return nil, fmt.Errorf("redeem the code for authorization %s: %w", authorization, err)
	}
	return s.issueWithRefreshToken(ctx, token, code.CreateIndex, refresh)
}

// isKnownAsPublicClient returns the value for Authorization.IsPublicClient.
func (r *tokenRequest) isKnownAsPublicClient() bool {
	return !r.client.authenticated && r.view.Has(raftfsm.FeaturePublicClients)
}

// checkCode verifies the client, redirect URI and PKCE verifier of a code. A failure does not spend the code, so an attacker who has only
// seen the code cannot invalidate it.
func (r *tokenRequest) checkCode(code *raftfsm.Code) error {
	challenge := crypto.PKCEChallenge(crypto.SecretString(r.form.Get("code_verifier")))
	switch {
	case code.Authorization.Client != r.client.id:
		return refuse(invalidGrant, "The code was issued to another client")
	// OAuth 2.1 makes redirect_uri optional here, because PKCE gives the same protection.
	case r.form.Has("redirect_uri") && r.form.Get("redirect_uri") != code.RedirectURI:
		return refuse(invalidGrant, "The redirect_uri differs from the one in the authorization request")
	case subtle.ConstantTimeCompare([]byte(challenge), []byte(code.Challenge)) != 1:
		return refuse(invalidGrant, "The code_verifier does not match the code_challenge of the authorization request")
	}
	return nil
}

// claimsFor builds the claims of the access token that the request asks for, within the limits of an authorization. It runs before the code
// or refresh token is spent, so a client that asks for too much can try again.
func (r *tokenRequest) claimsFor(a *raftfsm.Authorization) (AccessToken, error) {
	resource, err := limitResource(r.view, r.issuer, r.form.Get("resource"), []string{a.Resource})
	if err != nil {
		return AccessToken{}, err
	}
	scopes, err := limitScopes(scopesOf(r.form.Get("scope")), a.Scopes)
	if err != nil {
		return AccessToken{}, err
	}
	return AccessToken{
		Agent: a.Agent, User: a.User, Client: a.Client, Authorization: a.ID, Session: a.Session, Audience: resource, Scopes: scopes,
	}, nil
}

// issueWithRefreshToken issues the tokens of an authorization that was just created or refreshed. since is the Raft index of the user's
// consent.
func (s *Server) issueWithRefreshToken(ctx context.Context, token AccessToken, since uint64, refresh string) (*tokenResponse, error) {
	// Read the state again, so that it includes every revocation committed before the code or refresh token was spent.
	view := s.store.Read()
	// Compare revocations with the Raft index of the user's sign-in. A user who was revoked while the consent page was open has an
	// authorization that is newer than the revocation.
	user, ok := view.User(token.User)
	isUserRevoked := !ok || view.StandingOf(user).IsBlocked || view.Revoked(raftfsm.RevokeUser, user.ID, user.GrantIndex)
	if isUserRevoked || view.Revoked(raftfsm.RevokeToken, token.Authorization, 0) ||
		(token.Session != "" && view.Revoked(raftfsm.RevokeSession, token.Session, raftfsm.Now)) {
		return nil, refuse(invalidGrant, "The user's access was revoked: have the user sign in again")
	}
	if err := checkAgentSince(view, token, since); err != nil {
		return nil, err
	}
	given, err := s.issue(ctx, view, token)
	if err != nil {
		return nil, err
	}
	given.RefreshToken = refresh
	return given, nil
}

// checkAgentSince refuses a token whose agent was revoked after the Raft index since, or whose client now acts as another agent.
func checkAgentSince(view raftfsm.View, token AccessToken, since uint64) error {
	if view.Revoked(raftfsm.RevokeAgent, token.Agent, since) || agentOf(view, token.Client) != token.Agent {
		return refuse(invalidGrant, "The client's agent was revoked or changed after the user gave consent: have the user sign in again")
	}
	return nil
}

// revokeAfterReplay revokes an authorization whose code or refresh token was replayed, and may be stolen (RFC 9700 section 4.14.2).
func (s *Server) revokeAfterReplay(ctx context.Context, authorization, reason string) {
	s.log.Warn("revoking an authorization after a replay", "authorization", authorization, "reason", reason)
	// An attacker must not be able to cancel the revocation by closing the connection.
	if err := s.conf.End(context.WithoutCancel(ctx), authorization, reason); err != nil && !errors.Is(err, raftfsm.ErrNotFound) {
		s.log.Error("cannot revoke an authorization", "authorization", authorization, "error", err)
	}
}

const refreshPrefix = "spr_"

// newRefreshToken returns a refresh token that contains its authorization's id. family is a secret shared by all refresh tokens of that
// authorization. It lets the server detect the replay of a token whose hash is no longer stored. Each random part has 130 bits.
func newRefreshToken(authorization, family string) string {
	return refreshPrefix + authorization + "_" + family + "." + rand.Text()
}

// familyOf extracts the family secret from a refresh token.
func familyOf(refresh string) string {
	_, rest, _ := strings.Cut(strings.TrimPrefix(refresh, refreshPrefix), "_")
	family, _, _ := strings.Cut(rest, ".")
	return family
}

// authorizationOf extracts the authorization id from a refresh token.
func authorizationOf(refresh string) (id string, ok bool) {
	rest, ok := strings.CutPrefix(refresh, refreshPrefix)
	id, _, named := strings.Cut(rest, "_")
	return id, ok && named
}

func hashOf(text string) []byte {
	sum := sha256.Sum256([]byte(text))
	return sum[:]
}
