package adminconsole

import (
	"io"

	"github.com/sallyport-gateway/sallyport/node/admin/backups"
)

func keysPage(q *request) error {
	status, err := q.api.KeyStatus(q.ctx)
	if err != nil {
		return err
	}
	return q.render("keys", "Keys and backup", data{"Keyrings": status.Items, "Authority": status.Authority})
}

func rotateKeys(q *request) error {
	return q.finish(q.api.RotateKeys(q.ctx, q.words("id")), "The rotation has begun. The table shows its progress.")
}

func rotateCA(q *request) error {
	step, err := q.api.RotateCA(q.ctx, false)
	return q.finish(err, "Step "+step.Step+": "+step.Next+".")
}

func saveBackup(q *request) error {
	return q.download("backup.tar.gz", "application/gzip", func(w io.Writer) error {
		_, err := q.api.SaveBackup(q.ctx, w, backups.Verify)
		return err
	})
}
