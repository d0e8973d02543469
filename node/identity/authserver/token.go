package authserver

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/keys/signing"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxFormBytes = 128 << 10
	// maxLifetimeWithoutSCIM is the longest lifetime without SCIM, where the gateway may not learn that the user has left.
	maxLifetimeWithoutSCIM = time.Hour

	tokenTypeAccess = "urn:ietf:params:oauth:token-type:access_token"
)

// tokenResponse is a successful token response (RFC 6749 section 5.1, RFC 8693 section 2.2.1).
type tokenResponse struct {
	AccessToken     string `json:"access_token"`
	IssuedTokenType string `json:"issued_token_type,omitempty"`
	TokenType       string `json:"token_type"`
	ExpiresIn       int64  `json:"expires_in"`
	RefreshToken    string `json:"refresh_token,omitempty"`
	Scope           string `json:"scope"`
}

// tokenRequest is a token request whose client has been identified.
type tokenRequest struct {
	client *client
	form   url.Values
	issuer string
	// view is the replicated state as read before any verification. The new token carries its Raft index, so a revocation that commits while
	// the token is being issued still applies to the token.
	view raftfsm.View
	// isLocal is set if the request gets a local token.
	isLocal bool
}

// token handles the token endpoint.
func (s *Server) token(w http.ResponseWriter, r *http.Request) {
	given, err := s.grant(w, r)
	s.countTokenRequest(r.PostForm.Get("grant_type"), err)
	if err != nil {
		s.fail(w, r, err)
		return
	}
	writeJSON(w, http.StatusOK, given)
}

type grantFunc func(context.Context, *tokenRequest) (*tokenResponse, error)

// grants returns the implementation of each grant_type.
func (s *Server) grants() map[string]grantFunc {
	return map[string]grantFunc{
		grantCode: s.redeemCode, grantRefresh: s.refresh, grantCredentials: s.clientCredentials, grantExchange: s.exchange,
		grantAssertion: s.redeemAssertion,
	}
}

func (s *Server) grant(w http.ResponseWriter, r *http.Request) (*tokenResponse, error) {
	form, err := readForm(w, r)
	if err != nil {
		return nil, err
	}
	grant, ok := s.grants()[form.Get("grant_type")]
	if !ok {
		return nil, refuse(unsupportedGrant, "The grant_type must be one of those that the server's metadata lists")
	}
	view := s.store.Read()
	c, err := s.authenticate(r.Context(), view, r, form)
	if err != nil {
		return nil, err
	}
	request, err := newTokenRequest(view, c, form)
	if err != nil {
		return nil, err
	}
	return grant(r.Context(), request)
}

// newTokenRequest returns the request of an identified client, unless that client belongs to a revoked agent.
func newTokenRequest(view raftfsm.View, c *client, form url.Values) (*tokenRequest, error) {
	if c.gatewayToken == "" {
		if err := checkAgentAdmitted(view, c.id); err != nil {
			return nil, err
		}
	}
	base, _ := issuer(view)
	return &tokenRequest{client: c, form: form, issuer: base, view: view}, nil
}

// readForm parses a form body and refuses repeated parameters (RFC 6749 section 3.2).
func readForm(w http.ResponseWriter, r *http.Request) (url.Values, error) {
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	if err := r.ParseForm(); err != nil {
		return nil, refuse(invalidRequest, "The body must be a form (application/x-www-form-urlencoded)").withCause(err)
	}
	for _, values := range r.PostForm {
		if len(values) > 1 {
			return nil, refuse(invalidRequest, "A parameter is repeated: send each one once")
		}
	}
	return r.PostForm, nil
}

// issue signs an access token with the claims in t. It expires no later than t.Expires, if set, or than its gateway token.
func (s *Server) issue(ctx context.Context, view raftfsm.View, t AccessToken) (*tokenResponse, error) {
	now := s.now()
	t.Index = view.Index()
	t.Issued = now
	t.GrantExpires = t.Expires
	if end := now.Add(accessLifetime(view, &t)); t.Expires.IsZero() || t.Expires.After(end) {
		t.Expires = end
	}
	if held, ok := view.GatewayToken(t.GatewayToken); ok && held.ExpireTime != 0 && held.ExpireTime < t.Expires.UnixMilli() {
		t.Expires = time.UnixMilli(held.ExpireTime)
	}
	left := int64(t.Expires.Sub(now) / time.Second)
	if left <= 0 {
		return nil, refuse(invalidGrant, "The grant has expired")
	}
	text, err := s.signWithinLimit(ctx, view, t)
	if err != nil {
		return nil, err
	}
	if t.IsLocal {
		if err := s.conf.RecordLocalToken(ctx, &t); err != nil {
			return nil, fmt.Errorf("record a local token: %w", err)
		}
	}
	return &tokenResponse{AccessToken: text, TokenType: "Bearer", ExpiresIn: left, Scope: strings.Join(t.Scopes, " ")}, nil
}

// accessLifetime returns the lifetime of a new access token.
func accessLifetime(view raftfsm.View, t *AccessToken) time.Duration {
	lifetime := signing.AccessLifetime(view)
	switch {
	case t.Authorization == "":
		lifetime = signing.AccessLifetimeOr(view, signing.ShortAccessLifetime)
	case t.IsLocal:
		lifetime = min(lifetime, localRefreshLifetime)
	}
	idp, _, _ := strings.Cut(t.User, "#")
	_, hasSCIMUser := view.SCIMUserOf(t.User)
	if p, ok := view.IdentityProvider(idp); ok && p.Provisions() && hasSCIMUser {
		return lifetime
	}
	return min(lifetime, maxLifetimeWithoutSCIM)
}

// mayAct reports false for a blocked user. For a user who has never signed in, the policies decide.
func mayAct(view raftfsm.View, user string) bool {
	u, ok := view.User(user)
	return !ok || !view.StandingOf(u).IsBlocked
}
