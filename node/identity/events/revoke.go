package events

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// revokeAge is the longest remaining lifetime accepted for the JWT that authenticates a revocation request, as in Okta's Universal Logout.
const revokeAge = 5 * time.Minute

// Revoke serves POST /idp/{name}/global-token-revocation (draft-parecki-oauth-global-token-revocation), which Okta calls Universal Logout.
func (s *Server) Revoke(w http.ResponseWriter, r *http.Request) {
	s.serve(w, r, s.revoke, http.StatusNoContent, protocol{
		name: "global-token-revocation", codeKey: "error", reasonKey: "error_description",
		failure: refusal{
			status: http.StatusUnprocessableEntity, code: "temporarily_unavailable",
			reason: "the user could not be logged out on every node: retry the request",
		},
	})
}

func (s *Server) revoke(w http.ResponseWriter, r *http.Request, p *raftfsm.IdentityProvider) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), endTimeout)
	defer cancel()
	t, err := s.authorize(ctx, p, r.Header)
	if err != nil {
		return err
	}
	var request struct {
		Subject jsontext.Value `json:"sub_id"`
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	if err != nil || jsonv2.Unmarshal(body, &request) != nil {
		return refuse(
			http.StatusBadRequest, "invalid_request", "the body must be a JSON object with a sub_id, of at most %d bytes", maxBodyBytes,
		)
	}
	id, err := parseSubject(request.Subject)
	if err != nil {
		return refuse(http.StatusBadRequest, "invalid_request", "the sub_id cannot be used: %v", err)
	}
	matches, err := find(s.config.Store.Read(), p, id)
	if err != nil {
		return refuse(http.StatusBadRequest, "invalid_request", "the sub_id cannot be used: %v", err)
	}
	// The token does not name the user, so anyone who saw it could replay it against other users. Consume it before acting. The provider signs
	// a new token for each retry.
	err = s.replays.set(ctx, markOf("revoke", p.Name, t.ID), t.Expires.Add(leeway))
	if errors.Is(err, raftfsm.ErrUsed) {
		return refuse(http.StatusUnauthorized, "invalid_token", "the token was used before")
	}
	if err != nil {
		return err
	}
	ended := 0
	for _, who := range matches {
		if who.user == "" {
			continue
		}
		seen := s.seen(ctx, who)
		// Revoke even a user who was never seen here: they may hold a token from the provider.
		if err := s.end(ctx, who.user, terms{reason: "identity provider " + p.Name + ": universal logout"}); err != nil {
			return err
		}
		if seen {
			ended++
		}
	}
	if ended == 0 {
		return refuse(http.StatusNotFound, "invalid_request", "no known user matches the sub_id. "+
			"Users who have signed in or are provisioned are matched by the claim in claims.user, by email address, "+
			"or by their SCIM id")
	}
	s.config.Logger.Info("an identity provider ended all access of users", "provider", p.Name, "users", ended)
	return nil
}

// seen reports whether a user has an account or a gateway token, or has ever signed in or made a call.
func (s *Server) seen(ctx context.Context, who match) bool {
	view := s.config.Store.Read()
	if u, ok := view.User(who.user); who.scimUser != "" || (ok && u.LoginTime != 0) {
		return true
	}
	return view.HasGatewayTokenFor(who.user) || s.config.Called(ctx, who.user)
}

// authorize verifies the JWT with which the provider authenticates the request.
func (s *Server) authorize(ctx context.Context, p *raftfsm.IdentityProvider, h http.Header) (*issuer.Token, error) {
	scheme, raw, ok := strings.Cut(h.Get("Authorization"), " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") || len(h["Authorization"]) != 1 {
		return nil, refuse(http.StatusUnauthorized, "invalid_request", "the Authorization header must contain exactly one bearer token")
	}
	t, err := s.config.Verifier.VerifyEvent(ctx, p, strings.TrimSpace(raw))
	switch {
	case errors.Is(err, issuer.ErrToken):
		return nil, refuse(http.StatusUnauthorized, "invalid_token", "%v", err)
	case errors.Is(err, issuer.ErrUnavailable):
		return nil, refuse(http.StatusServiceUnavailable, "temporarily_unavailable", "%v", err)
	case err != nil:
		return nil, err
	case t.ID == "" || t.Expires.IsZero() || t.Expires.After(s.config.Now().Add(revokeAge+leeway)):
		return nil, refuse(http.StatusUnauthorized, "invalid_token", "the token must have a jti, and an exp within %s", revokeAge)
	case t.Type != "global-token-revocation+jwt" || !slices.Contains(t.Audience, s.endpoint(p, "global-token-revocation")):
		return nil, refuse(
			http.StatusForbidden, "insufficient_scope", "the token's typ or aud is wrong for %s", s.endpoint(p, "global-token-revocation"),
		)
	}
	return t, nil
}
