package operations

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

func (a *API) registerMembers(routes route.Table) {
	route.Handle(routes, route.Operation(route.Everyone.EvenIfStale(), http.MethodGet, "/v1/members", "listMembers",
		"List the cluster's nodes and their health"),
		func(ctx context.Context, _ *struct{}) (*wire.List[wire.Member], error) {
			out := &wire.List[wire.Member]{Items: []*wire.Member{}}
			for _, m := range a.Cluster.Members(ctx) {
				out.Items = append(out.Items, &m)
			}
			return out, nil
		})

	a.registerRemoval(routes)

	type promoteInput struct {
		ID string `path:"id" maxLength:"63"`
	}
	promote := route.Operation(route.OwnerOnly, http.MethodPost, "/v1/members/{id}/promote", "promoteMember", "Promote an edge to a voter")
	promote.DefaultStatus = http.StatusNoContent
	route.HandleRaw(routes, promote, func(ctx context.Context, in *promoteInput) (*struct{}, error) {
		return nil, a.AuditAndRun(ctx, route.Action{Method: "promote", Kind: "node", Name: in.ID},
			func() error { return a.Cluster.PromoteNode(ctx, in.ID) })
	})

	type transferInput struct {
		Body struct {
			To string `json:"to,omitempty" maxLength:"63" doc:"The voter to become leader. The default is the most up-to-date one."`
		}
	}
	transfer := route.Operation(route.Operators, http.MethodPost, wire.PathTransfer, "transferLeadership", "Hand leadership to another voter")
	transfer.DefaultStatus = http.StatusNoContent
	route.HandleRaw(routes, transfer, func(ctx context.Context, in *transferInput) (*struct{}, error) {
		if err := a.checkTransferTarget(ctx, in.Body.To); err != nil {
			return nil, err
		}
		return nil, a.AuditAndRun(
			ctx, route.Action{Method: "transfer", Kind: "leadership", Name: in.Body.To}, func() error { return a.Cluster.Transfer(ctx, in.Body.To) },
		)
	})

	leave := route.Operation(route.Access{Local: true}.EvenIfStale(), http.MethodPost, wire.PathLeave, "leave",
		"Make the responding node leave the cluster permanently and stop")
	leave.DefaultStatus = http.StatusNoContent
	route.HandleRaw(routes, leave, func(ctx context.Context, _ *struct{}) (*struct{}, error) {
		c := route.Action{Method: "leave", Kind: "node", Name: a.Cluster.Status(ctx).ID}
		return nil, a.AuditAndRun(ctx, c, func() error { return a.Cluster.Leave(ctx) })
	})
	a.registerJoinTokens(routes)
	a.registerKeys(routes)
	a.registerCARotation(routes)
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
