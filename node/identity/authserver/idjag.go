package authserver

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// redeemAssertion issues an access token for an identity assertion (ID-JAG, draft-ietf-oauth-identity-assertion-authz-grant-06). The
// identity provider has already allowed the client to act for the user, so there is no consent page.
//
// An authenticated client may reuse an assertion until it expires, instead of a refresh token (section 4.4.4 of the draft), because
// identity providers meter assertions. Contrary to section 4.4, MCP clients with only a metadata document need not authenticate. Anyone can
// claim to be such a client, so their assertions are single-use.
func (s *Server) redeemAssertion(ctx context.Context, r *tokenRequest) (*tokenResponse, error) {
	if !r.client.authenticated && !r.client.hasDocument() {
		return nil, refuse(unauthorizedClient, "A client must authenticate itself for this grant, by private_key_jwt or a secret, "+
			"or have a client ID metadata document")
	}
	subject, err := s.conf.Assertion(ctx, r.form.Get("assertion"))
	if err == nil {
		err = checkAssertion(&subject, r.client)
	}
	if err != nil {
		return nil, refuse(
			invalidGrant, "The assertion is not valid: it must be an ID-JAG for this issuer (aud) and this client (client_id) that has not expired",
		).
			withCause(err)
	}
	if !mayAct(r.view, subject.User) || (r.client.user != "" && r.client.user != subject.User) {
		return nil, refuse(invalidGrant, "The user is deactivated, or the agent's gateway token is restricted to a different user")
	}
	resource, err := limitResource(r.view, r.issuer, r.form.Get("resource"), subject.Resource)
	if err != nil {
		return nil, err
	}
	scopes, err := limitScopes(scopesOf(r.form.Get("scope")), subject.Scope)
	if err != nil {
		return nil, err
	}
	if !r.client.authenticated {
		if err := s.spendAssertion(ctx, &subject); err != nil {
			return nil, err
		}
	}
	return s.issue(ctx, r.view, AccessToken{
		Agent: r.client.agent, User: subject.User, Client: r.client.id, GatewayToken: r.client.gatewayToken, Session: subject.Session,
		Audience: resource, Scopes: scopes, Act: slices.Concat([]string{r.client.agent}, subject.Act), Traded: subject.Traded,
	})
}

// spendAssertion marks an assertion as spent, and refuses one that was spent before.
func (s *Server) spendAssertion(ctx context.Context, a *Subject) error {
	idp, _, _ := strings.Cut(a.User, "#")
	err := s.recordJTI(ctx, "idp "+idp, a.ID, a.Expires)
	if errors.Is(err, raftfsm.ErrUsed) {
		return refuse(
			invalidGrant, "The assertion has been used: ask the identity provider for a new one, or authenticate the client",
		).withCause(err)
	}
	return err
}

func checkAssertion(a *Subject, c *client) error {
	switch {
	case mediaType(a.Type) != "oauth-id-jag+jwt":
		return errors.New("the assertion's typ header is not oauth-id-jag+jwt")
	case a.Client != c.id:
		return errors.New("the assertion was issued to another client")
	case a.User == "" || a.ID == "" || a.Expires.IsZero():
		return errors.New("the assertion lacks a user, jti or exp")
	case len(a.Act) >= maxActors:
		return errors.New("the assertion's delegation chain is too long")
	}
	return nil
}
