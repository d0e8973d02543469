// Package backups joins the admin API and its clients to the cluster's backup archives.
package backups

import (
	"context"
	"io"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/node/admin/convert"
)

// Verify is the wire.BackupVerifier that checks an archive's checksums.
func Verify(from io.Reader) (wire.BackupMeta, error) {
	archive, err := backup.Verify(from)
	if err != nil {
		return wire.BackupMeta{}, err
	}
	return convert.BackupMeta(archive.Meta), nil
}

// Cluster creates and restores backups of the cluster's state.
type Cluster interface {
	// RecordBackup commits that a backup has been completed just now.
	RecordBackup(ctx context.Context) error
	// Backup prepares an archive of everything that was committed before the call.
	Backup(ctx context.Context) (*backup.Writer, error)
	Restore(ctx context.Context, archive io.Reader, o cluster.RestoreOptions) (cluster.Restored, error)
	RestoreTarget() (cluster.RestoreTarget, error)
}
