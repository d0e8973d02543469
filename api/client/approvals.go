package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// ApprovalQuery selects requests for approval. An empty field matches all.
type ApprovalQuery struct{ Status, Agent, User string }

func (q ApprovalQuery) filter() map[string]string {
	return map[string]string{"status": q.Status, "agent": q.Agent, "user": q.User}
}

// Approvals lists requests for approval, newest first.
func (c *Client) Approvals(ctx context.Context, q ApprovalQuery) ([]*wire.CallApproval, error) {
	return list[wire.CallApproval](ctx, c, wire.PathApprovals, queryOf(q.filter()))
}

// ApprovalPage reads a page of the requests for approval.
func (c *Client) ApprovalPage(ctx context.Context, q ApprovalQuery, p Page) (wire.List[wire.CallApproval], error) {
	return page[wire.CallApproval](ctx, c, wire.PathApprovals, p, q.filter())
}

// WithdrawApproval withdraws a pending or approved request.
func (c *Client) WithdrawApproval(ctx context.Context, id string) (wire.CallApproval, error) {
	return fetch[wire.CallApproval](ctx, c,
		request{method: http.MethodPost, path: wire.PathApprovals + "/" + url.PathEscape(id) + "/withdraw"})
}
