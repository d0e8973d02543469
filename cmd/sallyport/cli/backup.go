package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	cipher "filippo.io/age"
	"filippo.io/age/armor"
	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/node/api"
	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/keys/nodekey"
)

func (a *app) backup() *cobra.Command {
	return a.group(
		"backup", "Save, inspect and restore archives of the cluster's state", a.backupSave(), a.backupInspect(), a.backupRestore(),
	)
}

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

// archive holds the path of a backup file and the flags that are needed to open it.
type archive struct {
	path     string
	identity string
	key      string
	keyFrom  string
}

func (f *archive) flags(c *cobra.Command) {
	c.Flags().StringVar(&f.identity, "age-identity", "", "file with the age identity that decrypts the archive")
	c.Flags().StringVar(&f.key, "key", "", "key-encryption key of the node that made the archive: a file or a KMS URL, as for node start")
	c.Flags().StringVar(&f.keyFrom, "key-from", "",
		"take the wrapped key from this later archive of the same node, if FILE predates keys rewrap")
}

// open returns a function that opens the archive, and the key-encryption key if --key is set.
func (f *archive) open(ctx context.Context, path string) (source api.BackupSource, kek *crypto.KEK, err error) {
	f.path = path
	if path == "-" {
		return nil, nil, usagef("the archive is read more than once: give a file, not standard input")
	}
	var identities []cipher.Identity
	if f.identity != "" {
		if identities, err = readIdentities(f.identity); err != nil {
			return nil, nil, err
		}
	}
	if kek, err = f.openKey(ctx, identities); err != nil {
		return nil, nil, err
	}
	return func() (io.ReadCloser, error) { return openArchive(path, identities) }, kek, nil
}

func readIdentities(path string) ([]cipher.Identity, error) {
	text, err := readSmallFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the age identity: %w", err)
	}
	list, err := cipher.ParseIdentities(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("read the age identity in %s: %w: use a file written by age-keygen", path, err)
	}
	return list, nil
}

// decryptedFile reads decrypted data and closes the underlying file.
type decryptedFile struct {
	io.Reader
	io.Closer
}

// openArchive opens a file and decrypts it if it is encrypted.
func openArchive(path string, identities []cipher.Identity) (io.ReadCloser, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the archive: %w", err)
	}
	in := bufio.NewReaderSize(file, 64<<10)
	plain, err := decryptArchive(in, identities)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), file.Close())
	}
	return decryptedFile{plain, file}, nil
}

func decryptArchive(in *bufio.Reader, identities []cipher.Identity) (io.Reader, error) {
	const magic = "age-encryption.org/"
	var from io.Reader = in
	head, _ := in.Peek(len(armor.Header)) // a shorter file is not encrypted; a read error resurfaces later
	switch {
	case strings.HasPrefix(string(head), armor.Header):
		from = armor.NewReader(in)
	case !strings.HasPrefix(string(head), magic):
		if len(identities) > 0 {
			return nil, errors.New("the archive is not encrypted with age: leave out --age-identity")
		}
		return in, nil
	}
	if len(identities) == 0 {
		return nil, errors.New("the archive is encrypted with age: give the identity with --age-identity")
	}
	plain, err := cipher.Decrypt(from, identities...)
	if err != nil {
		return nil, fmt.Errorf("decrypt the archive: %w: give the identity that matches its --age-recipient", err)
	}
	return plain, nil
}

func (a *app) backupInspect() *cobra.Command {
	var from archive
	c := &cobra.Command{
		Use:   "inspect FILE",
		Short: "Show an archive's metadata and verify its checksums",
		Long: `Show an archive's metadata and verify its checksums. No node is needed. With --key, also verify that the archive is
authentic and that every secret in it can be decrypted.`,
		Args: args(1, 1, "the file with the archive"),
		RunE: func(c *cobra.Command, args []string) error {
			source, kek, err := from.open(c.Context(), args[0])
			if err != nil {
				return err
			}
			found, err := api.InspectBackup(source, kek)
			if err != nil {
				return err
			}
			if err := a.print(c, found, func(t *table) { printInspection(t, found) }); err != nil {
				return err
			}
			if found.Values != nil && found.Values.Failed > 0 {
				return fmt.Errorf(
					"%d sealed values cannot be decrypted or restored: they were corrupt before the archive was saved", found.Values.Failed,
				)
			}
			return nil
		},
	}
	from.flags(c)
	return c
}

func printInspection(t *table, i api.BackupInspection) {
	t.row("cluster", i.Cluster)
	t.row("index", fmt.Sprint(i.Index))
	t.row("incarnation", fmt.Sprint(i.Incarnation))
	t.row("created", i.Time.Local().Format(time.RFC3339))
	t.row("by", fmt.Sprintf("node %s, version %s", i.Node, i.Version))
	t.row("key-encryption key", i.KEK)
	if wrapped, err := nodekey.ParseWrapped(i.WrappedKEK); err == nil {
		t.row("wrapped by", wrapped.URL)
	}
	r := i.Records
	t.row("records", fmt.Sprintf("%d agents, %d upstreams, %d policies, %d credentials, %d gateway tokens, %d admin tokens, "+
		"%d revocations, %d nodes",
		r.Agents, r.Upstreams, r.Policies, r.Credentials, r.GatewayTokens, r.AdminTokens, r.Revocations, r.Nodes))
	for _, k := range i.Keyrings {
		t.row("keyring", fmt.Sprintf("%s, %d keys, seals with %d", k.Name, len(k.Keys), k.Primary))
	}
	t.row("checksums", "match")
	if i.Values == nil {
		t.row("authentic", "not known: give --key")
		return
	}
	t.row("authentic", "yes")
	t.row("sealed values", fmt.Sprintf("%d decrypted, %d corrupt", i.Values.Opened, i.Values.Failed))
	for _, d := range i.Values.Damaged {
		t.row("corrupt", d)
	}
}

func (a *app) backupRestore() *cobra.Command {
	var from archive
	var keepTokens, yes bool
	c := streamingCommand(&cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the cluster's state with that of an archive",
		Long: `Replace the cluster's agents, upstreams, policies, credentials and tokens with those of an archive. The cluster keeps
its nodes, certificate authority, keys and admin tokens. Revocations that it knows stay in force, and nobody regains a
role.

The command shows what the restore invalidates and asks for confirmation. Without a terminal it needs --yes. The
archive's gateway tokens and admin tokens become invalid unless you pass --keep-tokens.

--key is the key-encryption key of the node that made the archive. It is required unless the archive is from this
cluster and the keys have not been rotated since. The key does not leave this machine.`,
		Args: args(1, 1, "the file with the archive"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		source, kek, err := from.open(ctx, args[0])
		if err != nil {
			return err
		}
		found, err := api.VerifyBackup(source, kek)
		if err != nil {
			return err
		}
		leader, target, err := node.Leader(ctx)
		if err != nil {
			return err
		}
		var keyrings map[string][]byte
		if kek != nil {
			if keyrings, err = found.KeyringsFor(target); err != nil {
				return err
			}
		}
		if err := noteTarget(ctx, c, leader, "restoring the archive into"); err != nil {
			return err
		}
		foreseen, err := leader.DryRunRestore(ctx, source, keyrings, keepTokens)
		if err != nil {
			return err
		}
		noteRestorePreview(c, foreseen, keepTokens)
		if !yes {
			if err := confirm(c, "replace the cluster's state with the archive"); err != nil {
				return err
			}
		}
		restored, err := leader.Restore(ctx, source, keyrings, keepTokens)
		if err != nil {
			return err
		}
		return a.print(c, restored, func(t *table) { printRestored(t, restored, keepTokens) })
	})
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if _, asked := terminal(c); !yes && !asked {
			return usagef("a restore replaces the cluster's state with the archive: give --yes to confirm without a terminal")
		}
		return nil
	}
	from.flags(c)
	c.Flags().BoolVar(&keepTokens, "keep-tokens", false, "keep the archive's tokens valid, except those known to be revoked")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c
}

// noteRestorePreview prints the dry run of a restore: the tokens, roles and rules that it would affect.
func noteRestorePreview(c *cobra.Command, r api.Restored, keepTokens bool) {
	f := r.Preview
	if f == nil {
		note(c, "the leader sent no preview of the effects of the restore")
		return
	}
	note(c, "agents that lose their tokens: %d (gateway tokens that become invalid: %d, admin tokens: %d)",
		f.Ends.Agents, f.Ends.Gateway, f.Ends.Admin)
	if !keepTokens && f.Keepable != (api.Tokens{}) {
		note(c, "--keep-tokens would keep valid: %d gateway tokens, %d admin tokens", f.Keepable.Gateway, f.Keepable.Admin)
	}
	for _, who := range r.RolesLeftOut {
		note(c, "removed since the backup and not restored: role %s", who)
	}
	for _, name := range f.Rules {
		note(c, "reverts to its state in the archive: %s", name)
	}
}

func printRestored(t *table, r api.Restored, keepTokens bool) {
	n := r.Records
	t.line(fmt.Sprintf("restored cluster %s as of %s (index %d in the archive, %d now, incarnation %d)", r.Archive.Cluster,
		r.Archive.Time.Local().Format(time.RFC3339), r.Archive.Index, r.Index, r.Incarnation))
	t.line(fmt.Sprintf("there are now %d agents, %d upstreams, %d policies, %d credentials, %d gateway tokens", n.Agents, n.Upstreams,
		n.Policies, n.Credentials, n.GatewayTokens))
	t.line(
		fmt.Sprintf("now invalid: %d gateway tokens and %d admin tokens of the archive", r.GatewayTokensRefused, r.AdminTokensRefused),
	)
	if !keepTokens && r.GatewayTokensRefused > 0 {
		t.line("issue new ones with `sallyport token issue`")
	}
	for _, who := range r.RolesLeftOut {
		t.line("removed since the backup and not restored: role " + who)
	}
	for _, id := range r.CredentialsRevoked {
		t.line("stays revoked: credential " + id)
	}
	for _, id := range r.CredentialsEmpty {
		t.line("without a value: credential " + id + "; if the gateway cannot obtain a new one, apply its upstream again")
	}
	for _, text := range r.Lost {
		t.line("not restored: " + text)
	}
}
