package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	cipher "filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/node/admin"
	"github.com/sallyport-gateway/sallyport/node/admin/backups"
	"github.com/sallyport-gateway/sallyport/node/admin/convert"
	"github.com/sallyport-gateway/sallyport/node/keys/nodekey"
	"github.com/sallyport-gateway/sallyport/node/server"
)

// backupSaver holds the flags of `backup save`.
type backupSaver struct {
	connection
	recipients []cipher.Recipient
	key        string
	keep       int
	stopped    bool
}

// archiveWriter writes a whole archive.
type archiveWriter func(context.Context, io.Writer) (wire.BackupMeta, error)

func (a *app) backupSave() *cobra.Command {
	var recipients []string
	s := &backupSaver{connection: connection{exactNode: true}}
	c := &cobra.Command{
		Use:   "save FILE|DIRECTORY|-",
		Short: "Save an archive of the cluster's state",
		Long: `Save an archive of the cluster's state from a voter. With DIRECTORY, the file's name has a timestamp. With -, the archive
goes to stdout.

Secrets in the archive are encrypted. A restore requires one of the key-encryption keys that the command names. Store that key
separately from the archive. --age-recipient encrypts the whole archive before it is written.

--keep deletes older archives once the new one is stored and verified. It deletes only unchanged archives of the same
cluster that were saved to the same directory with --keep.

--stopped reads the data directory of a voter that is not running, so the cluster can be down.`,
		Args: args(1, 1, "the file to write, - for standard output"),
		RunE: func(c *cobra.Command, args []string) (err error) {
			s.recipients, err = parseRecipients(recipients)
			if err = cmp.Or(err, s.checkFlags(args[0])); err != nil {
				return err
			}
			var meta wire.BackupMeta
			path, release := s.choosePath(args[0], time.Now())
			defer release()
			if s.stopped {
				meta, err = s.saveStopped(c, path, a.version)
			} else {
				meta, err = s.saveRunning(c, path)
			}
			if err != nil {
				return err
			}
			for _, warning := range archiveWarnings(meta) {
				note(c, "warning: %s", warning)
			}
			if path == "-" {
				note(c, "%s", savedMessage(meta))
				return nil
			}
			if path != args[0] {
				note(c, "wrote %s", path)
			}
			return a.print(c, meta, func(t *table) { t.line(savedMessage(meta)) })
		},
	}
	s.flags(c)
	c.Flags().StringArrayVar(&recipients, "age-recipient", nil, "encrypt the archive to this age recipient (age1...); may be repeated")
	c.Flags().StringVar(&s.key, "key", "",
		"key file or KMS URL for verifying the saved archive; with --stopped, pass the key that the node uses")
	c.Flags().IntVar(&s.keep, "keep", 0, "keep this many archives in the directory, and delete older ones (default: delete none)")
	c.Flags().BoolVar(&s.stopped, "stopped", false, "read the --data-dir of a stopped voter")
	return c
}

func (s *backupSaver) checkFlags(target string) error {
	info, err := os.Stat(target)
	switch {
	case target != "-" && err == nil && !info.IsDir() && !info.Mode().IsRegular():
		return usagef("%s is a pipe or device, which saving would replace with a file: save to - and redirect the output", target)
	case target != "-" && isKeyFile(target):
		return usagef("%s is a key, which saving would destroy: give the archive another name", target)
	case s.keep < 0:
		return usagef("--keep must not be negative")
	case s.keep > 0 && target == "-":
		return usagef("--keep needs a file or a directory, not standard output")
	case s.keep > 0 && s.stopped:
		return usagef("--keep cannot be used with --stopped, whose state may be older than the archives that would be deleted")
	case s.keep > 1 && isMissingDirectory(target):
		return usagef("%s is not a directory, so each archive would replace the last in spite of --keep: "+
			"create that directory, or give each archive a name of its own that ends in .tar.gz", target)
	case s.stopped && s.addr != "":
		return usagef("--stopped reads a data directory: leave out --addr")
	case s.key != "" && !s.stopped && (target == "-" || len(s.recipients) > 0):
		return usagef("--key cannot verify standard output or an archive encrypted with age: use `sallyport backup inspect` afterwards")
	}
	return nil
}

func (s *backupSaver) saveRunning(c *cobra.Command, path string) (meta wire.BackupMeta, err error) {
	node, done, err := s.adminClient(c.Context())
	if err != nil {
		if id, runs := server.Resident(s.dataDir); s.dataDir != "" && id != "" && !runs {
			err = fmt.Errorf("%w; --stopped saves the state that is on its disk", err)
		}
		return meta, err
	}
	defer done()
	download := func(ctx context.Context, to io.Writer) (wire.BackupMeta, error) {
		return node.DownloadBackup(ctx, to, backups.Verify)
	}
	if meta, err = s.storeVerified(c, path, download); err != nil {
		return meta, err
	}
	if err := node.ConfirmBackup(c.Context(), meta); err != nil {
		note(c, "warning: the backup is saved, but the cluster has not recorded that, and may report it as missing: %v", err)
	}
	if s.keep == 0 {
		return meta, nil
	}
	if err := pruneArchives(c.Context(), path, meta.Cluster, s.keep, func(line string) { note(c, "%s", line) }); err != nil {
		return meta, fmt.Errorf("%s is saved, but older archives could not be deleted: %w", path, err)
	}
	return meta, nil
}

// storeVerified is like store, but replaces an existing file only with an archive that --key opens. An archive that fails is kept too,
// because the fault may lie with the key or its service.
func (s *backupSaver) storeVerified(c *cobra.Command, path string, write archiveWriter) (meta wire.BackupMeta, err error) {
	if s.key == "" {
		return s.store(c, path, write)
	}
	stored := path
	if _, err := os.Lstat(path); err == nil {
		stored += ".unverified"
	}
	if meta, err = s.store(c, stored, write); err != nil {
		return meta, err
	}
	if err := s.verifyWithKey(c.Context(), stored); err != nil {
		// A schedule that fails every night must not fill the disk, which may be the node's. Nor may it replace a lost cluster's archive.
		latest := filepath.Join(filepath.Dir(path), "sallyport-"+url.PathEscape(meta.Cluster)+".unverified")
		if s.keep > 0 && os.Rename(stored, latest) == nil {
			stored = latest
		}
		return meta, fmt.Errorf("%s is saved, but could not be verified with --key: %w", stored, err)
	}
	if stored != path {
		err = os.Rename(stored, path)
		_ = durable.SyncDir(filepath.Dir(path)) // as in store
	}
	return meta, err
}

func (s *backupSaver) verifyWithKey(ctx context.Context, path string) error {
	source, kek, err := (&archive{key: s.key}).open(ctx, path)
	if err != nil {
		return err
	}
	found, err := admin.InspectBackup(source, kek)
	return cmp.Or(err, checkSealedValues(found))
}

func (s *backupSaver) saveStopped(c *cobra.Command, path, version string) (meta wire.BackupMeta, err error) {
	dir := cmp.Or(s.dataDir, os.Getenv("SALLYPORT_DATA_DIR"))
	if dir == "" {
		return meta, usagef("--stopped needs --data-dir: give the data directory of the stopped voter")
	}
	node, err := server.OpenStopped(dir)
	if errors.Is(err, syscall.EROFS) {
		return meta, fmt.Errorf("%w: copy the data directory, which need not include audit/, to a writable disk and save from the copy", err)
	}
	if err != nil {
		return meta, err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	kek, wrapped, err := nodekey.OpenStopped(c.Context(), dir, s.key)
	if err != nil {
		return meta, err
	}
	prepared, err := node.Backup(c.Context(), kek, wrapped, version)
	if err != nil {
		return meta, err
	}
	note(c, "the log of node %s ends at term %d, index %d: the archive lacks any later writes of other voters",
		node.Node, node.Term, node.Index)
	if failed := node.FailedEntry(); failed != nil {
		note(c, "warning: the archive ends before a write that stops this node: %v", failed)
	}
	if node.IsHistoryInDoubt() {
		note(c, "warning: node %s is marked as outdated or as having another history, so the archive may lack revocations: "+
			"prefer another voter, even one with a shorter log", node.Node)
	}
	return s.store(c, path, func(_ context.Context, to io.Writer) (wire.BackupMeta, error) {
		return convert.BackupMeta(prepared.Meta()), prepared.Write(to)
	})
}

func savedMessage(m wire.BackupMeta) string {
	return fmt.Sprintf("saved cluster %s at index %d; restoring it requires the key-encryption key %s", m.Cluster, m.Index, m.DescribeKeys())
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

// encrypt writes an archive, encrypted for the recipients if there are any.
func (s *backupSaver) encrypt(ctx context.Context, to io.Writer, write archiveWriter) (wire.BackupMeta, error) {
	if len(s.recipients) == 0 {
		return write(ctx, to)
	}
	sealed, err := cipher.Encrypt(to, s.recipients...)
	if err != nil {
		return wire.BackupMeta{}, fmt.Errorf("encrypt the archive: %w", err)
	}
	meta, err := write(ctx, sealed)
	if err != nil {
		return meta, err
	}
	return meta, sealed.Close()
}

// store writes the archive atomically: an existing file at path is replaced only by a complete one.
func (s *backupSaver) store(c *cobra.Command, path string, write archiveWriter) (meta wire.BackupMeta, err error) {
	if path == "-" {
		return s.encrypt(c.Context(), c.OutOrStdout(), write)
	}
	created := false
	err = durable.Replace(path, func(file *os.File) (err error) {
		created = true
		meta, err = s.encrypt(c.Context(), file, write)
		return err
	})
	switch {
	case !created && errors.Is(err, os.ErrNotExist):
		return meta, fmt.Errorf("write the archive: the directory %s does not exist: create it first", filepath.Dir(path))
	case !created:
		return meta, fmt.Errorf("write the archive: %w", err)
	case err != nil:
		return meta, err
	}
	_ = durable.SyncDir(filepath.Dir(path)) // some backup file systems cannot sync a directory
	return meta, nil
}
