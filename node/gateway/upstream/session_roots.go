package upstream

import (
	"context"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
)

const methodListRoots, methodRootsChanged = "roots/list", "notifications/roots/list_changed"

// NotifyRootsChanged passes a client's notification on to the sessions that were opened for the client's session.
func (c *Client) NotifyRootsChanged(clientSession string) {
	for _, s := range c.sessions.OfClient(clientSession) {
		task.Go(s.notifyRootsChanged)
	}
}

func (s *Session) declaresRoots() bool {
	return mcp.AcceptsRequest(jsontext.Value(s.key.Capabilities), methodListRoots, nil)
}

func (s *Session) notifyRootsChanged() {
	if s.declaresRoots() && s.sendUnderLease(methodRootsChanged, s.sendRootsChanged) != nil {
		s.router.owesRoots.Store(true)
	}
}

func (s *Session) sendRootsChanged(ctx context.Context, p *permit.Permit) error {
	return s.post(ctx, p, s.request(nil, methodRootsChanged, nil))
}
