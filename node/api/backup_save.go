package api

import (
	"context"
	"fmt"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/cluster/backup"
)

func (a *api) saveBackup(ctx context.Context) (*huma.StreamResponse, error) {
	var archive *backup.Writer
	c := change{method: "save", kind: "backup", name: "state"}
	err := a.auditAndRun(ctx, c, func() (err error) {
		archive, err = a.Cluster.Backups().Backup(ctx)
		return err
	})
	if err != nil {
		return nil, a.backupProblem(ctx, err)
	}
	return &huma.StreamResponse{Body: func(out huma.Context) {
		out.SetHeader("Content-Type", "application/gzip")
		out.SetHeader(
			"Content-Disposition", fmt.Sprintf(`attachment; filename="sallyport-%s-%d.tar.gz"`, archive.Meta().Cluster, archive.Meta().Index),
		)
		if err := archive.Write(out.BodyWriter()); err != nil {
			a.Log.WarnContext(ctx, "sending a backup failed", "by", caller(ctx).short(), "error", err)
			a.recordFailure(ctx, c, err)
			panic(http.ErrAbortHandler) // abort the connection so that the client cannot mistake a partial archive for a complete one
		}
	}}, nil
}
