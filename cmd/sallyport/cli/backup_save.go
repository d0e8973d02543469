package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	cipher "filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/node/api"
	"github.com/sallyport-gateway/sallyport/node/api/client"
)

func (a *app) backupSave() *cobra.Command {
	var recipients []string
	c := commandWithConnection(&connection{exactNode: true}, &cobra.Command{
		Use:   "save FILE|-",
		Short: "Save an archive of the cluster's state",
		Long: `Save an archive of the cluster's state from a voter; - writes to standard output.

Secrets in the archive are encrypted. Restoring it requires that voter's key-encryption key: keep a copy of the key,
apart from the archive. --age-recipient encrypts the whole archive before it is written.`,
		Args: args(1, 1, "the file to write, - for standard output"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		to, err := parseRecipients(recipients)
		if err != nil {
			return err
		}
		if args[0] == "-" {
			meta, err := saveBackup(ctx, node, c.OutOrStdout(), to)
			if err == nil {
				note(c, "%s", savedMessage(meta))
			}
			return err
		}
		meta, err := saveBackupFile(ctx, node, args[0], to)
		if err != nil {
			return err
		}
		return a.print(c, meta, func(t *table) { t.line(savedMessage(meta)) })
	})
	c.Flags().StringArrayVar(&recipients, "age-recipient", nil, "encrypt the archive to this age recipient (age1...); may be repeated")
	return c
}

func savedMessage(m api.BackupMeta) string {
	return fmt.Sprintf("saved cluster %s at index %d; restoring it requires the key-encryption key %s of node %s", m.Cluster, m.Index, m.KEK,
		m.Node)
}

func parseRecipients(texts []string) (list []cipher.Recipient, err error) {
	for _, text := range texts {
		r, err := cipher.ParseRecipients(strings.NewReader(text))
		if err != nil {
			return nil, usagef("--age-recipient %.20q is not an age recipient: use the age1... key that age-keygen prints", text)
		}
		list = append(list, r...)
	}
	return list, nil
}

// saveBackup downloads a backup archive and writes it to to. If recipients (public keys) are given, it encrypts the archive for them.
func saveBackup(ctx context.Context, node *client.Client, to io.Writer, recipients []cipher.Recipient) (api.BackupMeta, error) {
	if len(recipients) == 0 {
		return node.SaveBackup(ctx, to)
	}
	sealed, err := cipher.Encrypt(to, recipients...)
	if err != nil {
		return api.BackupMeta{}, fmt.Errorf("encrypt the archive: %w", err)
	}
	meta, err := node.SaveBackup(ctx, sealed)
	if err != nil {
		return meta, err
	}
	return meta, sealed.Close()
}

// saveBackupFile writes the archive atomically: an existing file at path is replaced only by a complete one.
func saveBackupFile(ctx context.Context, node *client.Client, path string, recipients []cipher.Recipient) (api.BackupMeta, error) {
	var meta api.BackupMeta
	created := false
	err := durable.Replace(path, func(file *os.File) (err error) {
		created = true
		meta, err = saveBackup(ctx, node, file, recipients)
		return err
	})
	if !created {
		err = fmt.Errorf("write the archive: %w", err)
	}
	if err != nil {
		return meta, err
	}
	_ = durable.SyncDir(filepath.Dir(path)) // some backup file systems cannot sync a directory
	return meta, nil
}
