package authserver

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxActors limits the length of a token's delegation chain.
const maxActors = 5

// clientCredentials implements the client credentials grant for agents (RFC 6749 section 4.4).
func (s *Server) clientCredentials(ctx context.Context, r *tokenRequest) (*tokenResponse, error) {
	if err := r.checkAgent(r.client); err != nil {
		return nil, err
	}
	resource, err := resourceOf(r.view, r.issuer, r.form.Get("resource"))
	if err != nil {
		return nil, err
	}
	if !mayAct(r.view, r.client.user) {
		return nil, refuse(invalidGrant, "The user of the gateway token is deactivated")
	}
	return s.issue(ctx, r.view, AccessToken{
		Agent: r.client.agent, User: r.client.user, Client: r.client.id, GatewayToken: r.client.gatewayToken,
		Audience: resource, Scopes: scopesOf(r.form.Get("scope")), IsLocal: r.isLocal,
	})
}

// checkAgent verifies that a client has authenticated as an agent that exists.
func (r *tokenRequest) checkAgent(c *client) error {
	if !c.authenticated || c.agent == raftfsm.AgentInteractive {
		return refuse(unauthorizedClient, "Only agents may use this grant: authenticate with the agent's name and one of its gateway tokens, "+
			"or by private_key_jwt as a client that the agent's spec.clients lists")
	}
	if _, ok := r.view.Agent(c.agent); !ok {
		return refuse(unauthorizedClient, "The agent no longer exists")
	}
	return nil
}

// exchange implements token exchange (RFC 8693): an agent obtains a token to act for the user of the subject token.
func (s *Server) exchange(ctx context.Context, r *tokenRequest) (*tokenResponse, error) {
	if err := r.checkExchange(); err != nil {
		return nil, err
	}
	actor, err := s.actor(ctx, r)
	if err != nil {
		return nil, err
	}
	subject, err := s.conf.Subject(ctx, r.form.Get("subject_token"))
	if err == nil && !slices.Contains([]string{"", "jwt", "at+jwt"}, mediaType(subject.Type)) {
		err = errors.New("the typ header is not that of an access token or ID token")
	}
	switch {
	case errors.Is(err, ErrSubjectTooLarge):
		return nil, refuse(invalidRequest, "The subject_token is too large: have the identity provider put fewer claims into it").withCause(err)
	case err != nil:
		return nil, refuse(
			invalidRequest, "The subject_token is not valid: it must be a user's token that is neither expired nor revoked, "+
				"and its audience must be this gateway or a client that the agent's spec.clients lists",
		).withCause(err)
	case subject.User == "" || !mayAct(r.view, subject.User):
		return nil, refuse(invalidRequest, "The subject_token has no user, or its user is deactivated")
	case subject.Agent != "" && subject.Agent != actor.agent:
		return nil, refuse(invalidRequest, "The subject_token was issued to another agent")
	case actor.user != "" && actor.user != subject.User:
		return nil, refuse(invalidRequest, "The agent's gateway token is restricted to a different user")
	case len(subject.Act) >= maxActors:
		return nil, refuse(invalidRequest, "The delegation chain of the subject_token is too long")
	}
	resource, err := limitResource(r.view, r.issuer, r.form.Get("resource"), subject.Resource)
	if err != nil {
		return nil, err
	}
	scopes, err := limitScopes(scopesOf(r.form.Get("scope")), subject.Scope)
	if err != nil {
		return nil, err
	}
	embedded, err := s.providerToken(r, subject, resource)
	if err != nil {
		return nil, err
	}
	given, err := s.issue(ctx, r.view, AccessToken{
		Agent: actor.agent, User: subject.User, Client: r.client.id, GatewayToken: actor.gatewayToken, Session: subject.Session,
		Origins: subject.Origins, ProviderToken: embedded, Traded: subject.Traded,
		Audience: resource, Scopes: scopes, Act: slices.Concat([]string{actor.agent}, subject.Act), Expires: subject.Expires,
	})
	if err != nil {
		return nil, err
	}
	given.IssuedTokenType = tokenTypeAccess
	return given, nil
}

// checkExchange refuses unsupported token types and parameters.
func (r *tokenRequest) checkExchange() error {
	const base = "urn:ietf:params:oauth:token-type:"
	subject := strings.TrimPrefix(r.form.Get("subject_token_type"), base)
	requested := r.form.Get("requested_token_type")
	switch {
	case r.form.Get("subject_token") == "" || !slices.Contains([]string{"access_token", "id_token", "jwt"}, subject):
		return refuse(invalidRequest, "Send a subject_token, with access_token, id_token or jwt as its subject_token_type")
	case requested != "" && requested != tokenTypeAccess && requested != base+"jwt":
		return refuse(invalidRequest, "The requested_token_type must be "+tokenTypeAccess+", or omitted")
	case r.form.Has("audience"):
		return refuse(invalidTarget, "The audience parameter is not supported: send the target's URL as resource")
	}
	return nil
}

// actor returns the acting agent: the owner of the gateway token in actor_token, or else the client itself.
func (s *Server) actor(ctx context.Context, r *tokenRequest) (*client, error) {
	token := r.form.Get("actor_token")
	if token == "" {
		return r.client, r.checkAgent(r.client)
	}
	if r.form.Get("actor_token_type") != tokenTypeAccess {
		return nil, refuse(invalidRequest, "The actor_token_type must be "+tokenTypeAccess)
	}
	agent, id, user, err := s.conf.Agent(ctx, token)
	if err != nil {
		return nil, refuse(invalidRequest, "The actor_token is not a valid gateway token").withCause(err)
	}
	if r.client.gatewayToken != "" && r.client.agent != agent {
		return nil, refuse(invalidRequest, "The actor_token belongs to a different agent than the authenticated client")
	}
	return &client{agent: agent, authenticated: true, gatewayToken: id, user: user}, nil
}

// mediaType normalizes a typ header by removing the optional "application/" prefix (RFC 7515 section 4.1.9).
func mediaType(typ string) string { return strings.TrimPrefix(strings.ToLower(typ), "application/") }
