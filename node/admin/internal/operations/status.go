package operations

import (
	"context"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *API) serveStatus(ctx context.Context, _ *struct{}) (*wire.Status, error) {
	s := a.Cluster.Status(ctx)
	s.BackupKeys = backupKeys(a.Store.Read())
	return &s, nil
}
