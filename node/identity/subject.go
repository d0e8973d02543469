package identity

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Subject is the user in a subject token or identity assertion, for whom an agent asks to act.
type Subject struct {
	User string
	// Session is the user's session at the identity provider, in the form of raftfsm.Session.Provider.
	Session string
	Expires time.Time
	// Act is the chain of delegating agents and Origins the records from which the token derives; only the gateway's own tokens have them.
	// Resource and Scope are the token's restrictions.
	Act, Origins, Resource, Scope []string
	// Client is the OAuth client to which the token was issued, ID is its jti claim, and Type is its typ header.
	Client, ID, Type string
	// Agent is the only agent that may use the token. If it is empty, any agent may.
	Agent string
	// Presented is set if the token is an identity provider's access token for this gateway, or embeds one.
	Presented *PresentedToken
	// Traded is what the new token carries on of the claims about the user.
	Traded person.Traded
}

var errNoPublicURL = errors.New("spec.publicURL of the Cluster is not set")

// Subject verifies a subject token (RFC 8693): an access token for this gateway, or an ID token issued to the OAuth client of an agent.
func (a *Authenticator) Subject(ctx context.Context, raw string) (Subject, error) {
	view := a.State.Read()
	settings, ok := view.Settings()
	if !ok || a.Own == nil {
		return Subject{}, errNoPublicURL
	}
	if issuer.IssuerOf(raw) == settings.PublicURL {
		return a.ownSubject(raw)
	}
	p, t, err := a.verifyProviderJWT(ctx, view, raw, 0)
	if err != nil {
		return Subject{}, err
	}
	s, err := a.providerSubject(view, p, t)
	if err != nil {
		return Subject{}, err
	}
	for _, audience := range t.Audience {
		if slices.Contains(p.Audiences, audience) || audience == settings.PublicURL {
			s.Resource = nil // the token is valid for the whole gateway
			return s.forGateway(p, t), a.introspect(ctx, p, raw)
		}
		if strings.HasPrefix(audience, settings.PublicURL+"/") {
			s.Resource = append(s.Resource, audience)
		}
	}
	if len(s.Resource) > 0 {
		return s.forGateway(p, t), a.introspect(ctx, p, raw)
	}
	for _, audience := range t.Audience {
		if agent, ok := view.AgentListing(entriesOf(p.Name, audience, false)); ok {
			s.Agent = agent.Name
			return s, nil
		}
	}
	return Subject{}, fmt.Errorf("%w: its audience is neither this gateway nor a client of one of its agents", ErrToken)
}

// forGateway completes the subject of a provider's token whose audience is this gateway.
func (s Subject) forGateway(p *raftfsm.IdentityProvider, t *issuer.Token) Subject {
	if isIDToken(p, t) {
		return s
	}
	s.Presented = &PresentedToken{Issued: t.Issued}
	s.Traded.IsOfAccessToken = true
	return s
}

// Assertion verifies an identity assertion whose audience is the gateway's authorization server
// (draft-ietf-oauth-identity-assertion-authz-grant).
func (a *Authenticator) Assertion(ctx context.Context, raw string) (Subject, error) {
	view := a.State.Read()
	settings, ok := view.Settings()
	if !ok {
		return Subject{}, errNoPublicURL
	}
	p, t, err := a.verifyProviderJWT(ctx, view, raw, 0)
	if err != nil {
		return Subject{}, err
	}
	if !slices.Equal(t.Audience, []string{settings.PublicURL}) {
		return Subject{}, fmt.Errorf("%w: its only audience must be %s", ErrToken, settings.PublicURL)
	}
	s, err := a.providerSubject(view, p, t)
	s.Resource, _ = t.Strings("resource")
	s.Scope = strings.Fields(t.String("scope"))
	return s, err
}

// providerSubject returns the user in a verified token of an identity provider, unless that user's access has been revoked.
func (a *Authenticator) providerSubject(view raftfsm.View, p *raftfsm.IdentityProvider, t *issuer.Token) (Subject, error) {
	token, err := readProviderToken(p, t)
	if err != nil {
		return Subject{}, err
	}
	if token.user == "" {
		return Subject{}, fmt.Errorf("%w: it identifies a client, not a user", ErrToken)
	}
	if isSignedOut(view, token) {
		return Subject{}, ErrRevoked
	}
	if err := resolveUser(view, token, raftfsm.Now, a.now(), new(Caller)); err != nil {
		return Subject{}, err
	}
	s := Subject{User: token.user, Session: token.session, Expires: t.Expires, Client: token.client, ID: t.ID, Type: t.Type}
	s.Traded = a.withGroupsInRules(view, p, token.claims.toTraded())
	return s, nil
}

func (a *Authenticator) ownSubject(raw string) (Subject, error) {
	jwt, err := a.verifyOwnJWT(raw)
	if err != nil {
		return Subject{}, err
	}
	t := jwt.token
	if !a.now().Before(t.expires) { // a token that outlives its expiry cannot be exchanged
		return Subject{}, ErrExpired
	}
	if _, err := a.resolveCaller(t, 0); err != nil {
		return Subject{}, err
	}
	s := Subject{
		User: t.user, Session: t.session, Expires: t.expires, Act: t.act, Origins: t.origins, Resource: jwt.audience, Scope: t.scopes, ID: t.id,
		Type: "at+jwt", Presented: t.presented,
	}
	view := a.State.Read()
	idp, _, _ := strings.Cut(t.user, "#")
	if p, ok := view.IdentityProvider(idp); ok {
		s.Traded = a.withGroupsInRules(view, p, t.currentTraded(p))
	}
	return s, nil
}
