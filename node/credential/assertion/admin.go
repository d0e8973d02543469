package assertion

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An edge may not ask for an assertion about an administrator, because it has no token with which to prove that there is one. So a voter
// that has an edge list an upstream's tools sends the assertion along.

// IssueForAdmin returns a new assertion for an administrator's list of an upstream's tools. It works only on a voter.
func (c *Cache) IssueForAdmin(ctx context.Context, u *raftfsm.Upstream) (Response, error) {
	call := identity.ForwardedCall{Upstream: u.Name, Admin: true}
	return c.ask(ctx, Request{Call: call, Audience: RecipientOf(u).Audience, Index: c.state.Read().Index()})
}

// PutForAdmin makes Get return an assertion that a voter has just got from IssueForAdmin.
func (c *Cache) PutForAdmin(u *raftfsm.Upstream, issued Response) {
	const maxTransit = time.Minute
	admin := identity.Caller{Agent: &raftfsm.Agent{}}
	e := c.entryFor(c.state.Read(), RecipientOf(u), admin, identity.ForwardedCall{Upstream: u.Name, Admin: true})
	e.mu.Lock()
	defer e.mu.Unlock()
	e.setToken(issued, time.Now().Round(0).Add(lifetime-maxTransit))
}
