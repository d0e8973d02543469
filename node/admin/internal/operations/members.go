package operations

import (
	"context"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
)

func (a *API) serveListMembers(ctx context.Context, _ *struct{}) (*wire.List[wire.Member], error) {
	out := &wire.List[wire.Member]{Items: []*wire.Member{}}
	for _, m := range a.Cluster.Members(ctx) {
		out.Items = append(out.Items, &m)
	}
	return out, nil
}

type promoteInput struct {
	ID string `path:"id" maxLength:"63"`
}

func (a *API) servePromoteMember(ctx context.Context, in *promoteInput) (*struct{}, error) {
	return nil, a.AuditAndRun(ctx, route.Action{Method: "promote", Kind: "node", Name: in.ID},
		func() error { return a.Cluster.PromoteNode(ctx, in.ID) })
}

type transferInput struct {
	Body struct {
		To string `json:"to,omitempty" maxLength:"63" doc:"The voter to become leader. The default is the most up-to-date one."`
	}
}

func (a *API) serveTransferLeadership(ctx context.Context, in *transferInput) (*struct{}, error) {
	if err := a.checkTransferTarget(ctx, in.Body.To); err != nil {
		return nil, err
	}
	return nil, a.AuditAndRun(
		ctx, route.Action{Method: "transfer", Kind: "leadership", Name: in.Body.To}, func() error { return a.Cluster.Transfer(ctx, in.Body.To) },
	)
}

// left uses a header, so that the status stays 204 for existing clients.
type left struct {
	AuditLoss string `header:"Sallyport-Audit-Loss" doc:"Says which audit records exist only on the node's disk, if any."`
}

func (a *API) serveLeave(ctx context.Context, _ *struct{}) (*left, error) {
	c := route.Action{Method: "leave", Kind: "node", Name: a.Cluster.Status(ctx).ID}
	if err := a.AuditAndRun(ctx, c, func() error { return a.Cluster.Leave(ctx) }); err != nil || a.AuditLoss == nil {
		return nil, err
	}
	if loss := a.AuditLoss(c.Name); loss != nil {
		return &left{AuditLoss: loss.Error()}, nil
	}
	return nil, nil
}

// checkTransferTarget returns an error if leadership cannot be transferred to the node "to", or to any node if "to" is empty.
func (a *API) checkTransferTarget(ctx context.Context, to string) error {
	known := to == ""
	for _, m := range a.Cluster.Members(ctx) {
		known = known || m.ID == to
		if m.Voter && !m.Leader && (to == "" || m.ID == to) {
			return nil
		}
		if m.ID == to && m.Leader {
			return huma.Error409Conflict("node " + to + " is already the leader")
		}
	}
	switch {
	case !known:
		return huma.Error404NotFound("there is no node " + to)
	case to != "":
		return huma.Error409Conflict("node " + to + " is not a voter, so it cannot lead: promote it with `sallyport node promote`")
	}
	return huma.Error409Conflict("there is no other voter to hand leadership to")
}
