package client

import (
	"context"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// CheckCall is CheckPolicy for a request that may name only a user. It then sets r.Agent to the user's own agent that fares best.
func (c *Client) CheckCall(ctx context.Context, r *wire.PolicyRequest) (wire.PolicyDecision, error) {
	if r.Agent != "" || r.User == "" {
		return c.CheckPolicy(ctx, *r)
	}
	r.Agent = wire.AgentInteractive
	d, err := c.CheckPolicy(ctx, *r)
	if err != nil || d.BetterAgent == "" {
		return d, err
	}
	r.Agent = d.BetterAgent
	d, err = c.CheckPolicy(ctx, *r)
	d.Note = strings.TrimPrefix(d.Note+"; this holds through the agent "+r.Agent+", and apps that no agent lists are more restricted", "; ")
	return d, err
}
