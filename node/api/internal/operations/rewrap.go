package operations

import (
	"context"
	"net/http"
	"net/url"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

func (a *API) registerRewrap(routes route.Table) {
	type rewrapInput struct{ Body wire.RewrapRequest }
	rewrap := route.Operation(route.Access{Local: true}.EvenIfStale(), http.MethodPost, wire.PathRewrap, "rewrapKey",
		"Move this node's key-encryption key; only on the socket in its data directory, without a token")
	rewrap.DefaultStatus = http.StatusNoContent
	route.HandleRaw(routes, rewrap, func(ctx context.Context, in *rewrapInput) (*struct{}, error) {
		// The key is sent wherever the request names, so no token suffices. Require a local caller, who can read the key anyway.
		if who, ok := wire.LocalOf(ctx); !ok || who.Node != a.Cluster.Status(ctx).ID {
			return nil, huma.Error403Forbidden("a key can be moved only from the node's own machine: use --data-dir, and no token")
		}
		if u, err := url.Parse(in.Body.Key); err == nil && u.User != nil { // checked before the URL is written to the audit log
			return nil, huma.Error422UnprocessableEntity("the URL contains credentials: put them in the node's environment instead")
		}
		c := route.Action{Method: "rewrap", Kind: "key", Name: a.Cluster.Status(ctx).ID, Reason: "to " + in.Body.Key}
		if err := a.Audit.Append(ctx, a.AuditRecord(ctx, c, nil)); err != nil {
			return nil, route.ErrUnrecorded()
		}
		if failed := a.Rewrap(ctx, in.Body.Key); failed != nil {
			if err := a.Audit.Append(context.WithoutCancel(ctx), a.AuditRecord(ctx, c, failed)); err != nil {
				a.Log.WarnContext(ctx, "cannot audit a failed admin change", "method", c.Method, "error", err)
			}
			return nil, huma.Error409Conflict(failed.Error())
		}
		a.Log.InfoContext(ctx, "the key-encryption key was moved: the next start needs the new --key", "key", in.Body.Key)
		return nil, nil
	})
}
