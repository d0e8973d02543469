package operations

import (
	"context"
	"fmt"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
)

type saveInput struct {
	WillConfirm bool `header:"Sallyport-Will-Confirm" doc:"Count the backup only when it is confirmed, instead of when it has been sent."`
}

func (a *API) registerBackupSave(routes route.Table) {
	access := route.Access{Roles: []wire.Role{wire.RoleBackup}}
	save := route.Operation(access, http.MethodGet, wire.PathBackup, "saveBackup", "Download a backup of the cluster's state from a voter")
	save.Responses = map[string]*huma.Response{"200": {
		Description: "The archive, a tar.gz.",
		Content:     map[string]*huma.MediaType{"application/gzip": {Schema: &huma.Schema{Type: huma.TypeString, Format: "binary"}}},
	}}
	route.HandleRaw(routes, save, a.saveBackup)

	// A node cannot tell from sending an archive that it was stored: the client's disk may be full.
	confirm := route.Operation(access, http.MethodPost, wire.PathBackupConfirm, "confirmBackup",
		"Record that a downloaded backup has been stored")
	route.HandleRaw(routes, confirm, func(ctx context.Context, _ *struct{}) (*struct{}, error) {
		c := route.Action{Method: "confirm", Kind: "backup", Name: "state"}
		return nil, a.AuditAndRun(ctx, c, func() error { return a.Cluster.Backups().RecordBackup(ctx) })
	})
}

func (a *API) saveBackup(ctx context.Context, in *saveInput) (*huma.StreamResponse, error) {
	var archive *backup.Writer
	c := route.Action{Method: "save", Kind: "backup", Name: "state"}
	err := a.AuditAndRun(ctx, c, func() (err error) {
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
			a.Log.WarnContext(ctx, "sending a backup failed", "by", route.Caller(ctx).Short(), "error", err)
			_ = a.AuditFailure(ctx, c, err)
			panic(http.ErrAbortHandler) // abort the connection so that the client cannot mistake a partial archive for a complete one
		}
		if in.WillConfirm {
			return
		}
		if err := a.Cluster.Backups().RecordBackup(ctx); err != nil {
			a.Log.WarnContext(ctx, "a backup was sent, but its time could not be recorded", "error", err)
		}
	}}, nil
}
