package credential

import (
	"context"
	"errors"
	"fmt"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/node/credential/regional"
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
}

func (p published) challenge() oauthmeta.Challenge { return oauthmeta.Challenge{Scopes: p.Scopes} }

// readPublished returns an upstream's challenge and resource metadata. If the metadata cannot be read, it returns the rest with the error.
func (m *Manager) readPublished(ctx context.Context, o *authServerClient, u *raftfsm.Upstream) (published, error) {
	if m.pool.regions.CheckDial(u) == nil { // the task could not look up the upstream of a preview
		return m.readPublishedHere(ctx, o, u)
	}
	result, err := m.publishedTask.Run(ctx, u, func(bool) (string, error) { return u.Name, nil })
	p := result.Output
	p.Scopes = oauthmeta.ValidScopes(p.Scopes)
	if err != nil || p.sufficesFor(u) {
		p.Resource = discovery.ResourceMetadata{}
		return p, err
	}
	p.Resource, err = p.Resource.CheckFor(u.URL) // or else an edge could get tokens for another server
	return p, err
}

// errOnlyEdges stops a task before it goes to an edge.
var errOnlyEdges = errors.New("only an edge can be asked")

// readPublishedOnVoter is readPublished for a caller that sends a client's secret to the issuer, which an edge must not choose. If no voter
// of the upstream's regions answers, this node reads the metadata itself. That is the only request to an upstream from outside its regions.
func (m *Manager) readPublishedOnVoter(ctx context.Context, o *authServerClient, u *raftfsm.Upstream) (published, error) {
	if m.pool.regions.CheckDial(u) == nil {
		return m.readPublishedHere(ctx, o, u)
	}
	result, err := m.publishedTask.Run(ctx, u, func(toEdge bool) (string, error) {
		if toEdge {
			return "", errOnlyEdges
		}
		return u.Name, nil
	})
	if !errors.Is(err, errOnlyEdges) && !errors.Is(err, regional.ErrNoNode) {
		return result.Output, err
	}
	unconfined := *u
	unconfined.Regions = nil
	p, err := m.readPublishedHere(ctx, o, &unconfined)
	if err != nil {
		return p, fmt.Errorf("without spec.credential.issuer, voters must reach the server: %w", err)
	}
	return p, nil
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
		return published{}, fmt.Errorf("server %s no longer exists", name)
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
