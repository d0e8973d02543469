package peer

import (
	"context"
	"fmt"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// EditOffice makes one round of an administrator's edits, none of which changes the people's tools. It edits an upstream and a policy,
// and adds an agent with a token, which it deletes again. The agent has a new name in every round.
func (g *Gateway) EditOffice(ctx context.Context, c OfficeConfig, round int) error {
	if err := g.setUpstream(ctx, OfficeUpstream(round%c.Upstreams), fmt.Sprintf("timeout=%ds", 120+round%119)); err != nil {
		return err
	}
	agent := fmt.Sprint("job-", round)
	var text documents
	text.add("Agent", agent, "roles: [%s]", agent)
	text.add("Policy", "jobs", "cedar: %q", fmt.Sprintf("permit (principal in Role::%q, action, resource);", agent))
	if err := g.apply(ctx, text.String()); err != nil {
		return err
	}
	if _, err := g.Admin.IssueToken(ctx, wire.TokenRequest{Agent: agent}); err != nil {
		return err
	}
	_, err := g.Admin.Delete(ctx, wire.ResourceName{Kind: manifest.KindAgent, Name: agent}, false)
	return err
}

// setUpstream does the same as "sallyport set upstream".
func (g *Gateway) setUpstream(ctx context.Context, name, fieldAndValue string) error {
	assignment, err := manifest.ParseAssignment(manifest.KindUpstream, fieldAndValue)
	if err != nil {
		return err
	}
	draft, err := g.Admin.OpenDraft(ctx, manifest.KindUpstream, name)
	if err != nil {
		return err
	}
	if err := g.Admin.Assign(ctx, draft, assignment); err != nil {
		return err
	}
	_, err = g.Admin.PutDraft(ctx, draft, false)
	return err
}
