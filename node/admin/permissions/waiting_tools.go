package permissions

import (
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file adds policy.Review to previews. A change for one caller can start or end a tool's wait for all callers.

// waitingItems holds the reason for which each item of a comparison waits for review, or "".
type waitingItems []string

func (in Inspector) findWaiting(u *raftfsm.Upstream, items []item) waitingItems {
	review := in.Policies.Review(in.View, u, in.Now)
	waiting := make(waitingItems, len(items))
	for i, it := range items {
		if it.action == callTool && !toolname.IsPattern(it.name) {
			waiting[i] = review.Foresee(it.name).Reason()
		}
	}
	return waiting
}

// deny returns the outlooks of the items, with those that wait denied.
func (w waitingItems) deny(outlooks []policy.Outlook) []policy.Outlook {
	outlooks = slices.Clone(outlooks)
	for i, reason := range w {
		if reason != "" {
			outlooks[i].Verdict = policytext.Denied
		}
	}
	return outlooks
}

// describeWaiting says which of the listed tools wait after the change. The change itself warns of those that no longer do.
func (c *comparison) describeWaiting() {
	var waiting []string
	var reason string
	for i, it := range c.items {
		before, after := c.waitingBefore[i], c.waitingAfter[i]
		_, isListed := c.after.View.Tool(c.upstream.Name, it.name)
		if after != "" && (it.isTarget || (before == "" && isListed)) {
			waiting = append(waiting, it.name)
			reason = after
		}
	}
	if len(waiting) > 0 {
		addCaveat(&c.preview, fmt.Sprintf("For all callers, %s for review: %s.", policy.DescribeWaiting(waiting), reason))
	}
}
