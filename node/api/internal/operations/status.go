package operations

import (
	"context"
	"net/http"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

func (a *API) registerStatus(routes route.Table) {
	route.Handle(routes, route.Operation(route.Everyone.EvenIfStale(), http.MethodGet, "/v1/status", "status", "Get this node's status"),
		func(ctx context.Context, _ *struct{}) (*wire.Status, error) {
			s := a.Cluster.Status(ctx)
			s.BackupKeys = backupKeys(a.Store.Read())
			return &s, nil
		})
}
