package upstream

import (
	"context"
	"errors"
	"fmt"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/upstream/discovery"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// published is what an upstream itself says about its authorization. A node of the upstream's regions reads it. The authorization server's
// own metadata is not part of it: that names the token endpoint, so a voter never takes it from an edge.
type published struct {
	// Scopes are those of the challenge.
	Scopes   []string                   `json:"scopes,omitempty"`
	Resource discovery.ResourceMetadata `json:"resource,omitzero"`
	// HasAnswered is false if the challenge is missing because the upstream is down or overloaded.
	HasAnswered bool `json:"hasAnswered,omitempty"`
	// HasNoMetadata accompanies an error which means that the upstream publishes no resource metadata.
	HasNoMetadata bool `json:"hasNoMetadata,omitempty"`

	isFromEdge bool
}

func (p published) challenge() oauthmeta.Challenge { return oauthmeta.Challenge{Scopes: p.Scopes} }

// readPublished returns an upstream's challenge and resource metadata. If the metadata cannot be read, it returns the rest with the error.
func (m *Manager) readPublished(ctx context.Context, o *authServerClient, u *raftfsm.Upstream) (published, error) {
	if m.pool.regions.CheckDial(u) == nil { // the task could not look up the upstream of a preview
		return m.readPublishedHere(ctx, o, u)
	}
	result, err := m.publishedTask.Run(ctx, u, func(bool) (string, error) { return u.Name, nil })
	p := result.Output
	p.isFromEdge = result.IsFromEdge
	p.Scopes = oauthmeta.ValidScopes(p.Scopes)
	if err != nil || p.sufficesFor(u) {
		p.Resource = discovery.ResourceMetadata{}
		return p, err
	}
	p.Resource, err = p.Resource.CheckFor(u.URL) // or else an edge could get tokens for another server
	return p, err
}

// sufficesFor reports whether the challenge makes the metadata unnecessary. With a configured issuer, only scopes are wanted.
func (p published) sufficesFor(u *raftfsm.Upstream) bool {
	return u.ConfiguredServer() != "" && len(p.Scopes) > 0
}

// servePublished answers another node's readPublished.
func (m *Manager) servePublished(ctx context.Context, name string) (published, error) {
	view := m.store.Read()
	u, ok := view.Upstream(name)
	if !ok {
		return published{}, fmt.Errorf("upstream %s no longer exists", name)
	}
	o, err := m.authServerClients.of(view, u)
	if err != nil {
		return published{}, err
	}
	return m.readPublishedHere(ctx, o, u)
}

func (m *Manager) readPublishedHere(ctx context.Context, o *authServerClient, u *raftfsm.Upstream) (p published, err error) {
	challenge, hasAnswered := m.challenge(ctx, u)
	p = published{Scopes: challenge.Scopes, HasAnswered: hasAnswered}
	if p.sufficesFor(u) {
		return p, nil
	}
	// With a configured issuer, the HTTP client may reach any network. The upstream must not be able to point it at another host.
	if u.ConfiguredServer() != "" && raftfsm.Origin(challenge.ResourceMetadata) != raftfsm.Origin(u.URL) {
		challenge.ResourceMetadata = ""
	}
	p.Resource, err = m.protectedResource(ctx, o, u, challenge)
	p.HasNoMetadata = errors.Is(err, discovery.ErrNoResourceMetadata)
	return p, err
}

// checkIssuerFromEdge refuses an issuer that only an edge has named, because the edge could name a server of its own and so receive the
// client secret. An issuer that has already issued the upstream's token is accepted. So is any for users' accounts, whose client is
// registered with each issuer anew.
func (m *Manager) checkIssuerFromEdge(u *raftfsm.Upstream, issuer string) error {
	if c := m.sharedCredential(u); u.Grant == raftfsm.GrantAuthorizationCode || (c != nil && c.Issuer == issuer) {
		return nil
	}
	return fmt.Errorf("an edge reports %q as the authorization server, but may not choose who gets the client's secret: "+
		"set spec.credential.issuer", issuer)
}
