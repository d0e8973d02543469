package operations

import (
	"context"
	"net/url"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
)

type rewrapInput struct{ Body wire.RewrapRequest }

func (a *API) serveRewrapKey(ctx context.Context, in *rewrapInput) (*struct{}, error) {
	// The key is sent wherever the request names, so no token suffices. Require a local caller, who can read the key anyway.
	if who, ok := wire.LocalOf(ctx); !ok || who.Node != a.Cluster.Status(ctx).ID {
		return nil, huma.Error403Forbidden("a key can be moved only from the node's own machine: use --data-dir, and no token")
	}
	if u, err := url.Parse(in.Body.Key); err == nil && u.User != nil { // checked before the URL is written to the audit log
		return nil, huma.Error422UnprocessableEntity("the URL contains credentials: put them in the node's environment instead")
	}
	c := route.Action{Method: "rewrap", Kind: "key", Name: a.Cluster.Status(ctx).ID, Reason: "to " + in.Body.Key}
	if err := a.AuditIntent(ctx, c); err != nil {
		return nil, err
	}
	if failed := a.Rewrap(ctx, in.Body.Key); failed != nil {
		return nil, huma.Error409Conflict(a.AuditFailure(ctx, c, failed).Error())
	}
	a.Log.InfoContext(ctx, "the key-encryption key was moved: the next start needs the new --key", "key", in.Body.Key)
	return nil, nil
}
