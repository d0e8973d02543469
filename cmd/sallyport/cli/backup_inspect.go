package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	cipher "filippo.io/age"
	"filippo.io/age/armor"
	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/admin"
	"github.com/sallyport-gateway/sallyport/node/keys/nodekey"
)

// archive holds the path of a backup file and the flags that are needed to open it.
type archive struct {
	path     string
	identity string
	key      string
	keyFrom  string
}

func (f *archive) flags(c *cobra.Command) {
	c.Flags().StringVar(&f.identity, "age-identity", "", "file with the age identity that decrypts the archive")
	c.Flags().StringVar(&f.key, "key", "", "key-encryption key (a file or KMS URL) of a voter in the archived cluster")
	c.Flags().StringVar(&f.keyFrom, "key-from", "",
		"newer archive that supplies the KMS-wrapped key, if FILE predates \"keys rewrap\"")
}

// open returns a function that opens the archive, and the key-encryption key if --key is set.
func (f *archive) open(ctx context.Context, path string) (source wire.BackupSource, kek *crypto.KEK, err error) {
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
	list, err := cipher.ParseIdentities(strings.NewReader(textfile.TrimBlank(string(text))))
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
			found, err := admin.InspectBackup(source, kek)
			if err != nil {
				return err
			}
			if err := a.print(c, found, func(t *table) { printInspection(t, found) }); err != nil {
				return err
			}
			return checkSealedValues(found)
		},
	}
	from.flags(c)
	return c
}

func checkSealedValues(i admin.BackupInspection) error {
	if i.Values != nil && i.Values.Failed > 0 {
		return fmt.Errorf("%d sealed values cannot be decrypted or restored: they were corrupt before the archive was saved", i.Values.Failed)
	}
	return nil
}

// archiveWarnings describes what was unsettled when an archive was saved.
func archiveWarnings(m wire.BackupMeta) (warnings []string) {
	for _, node := range m.VotersLeftOut {
		warnings = append(warnings, "the archive was not made for the key of node "+node+", which had not published it: "+
			"save another while that node runs")
	}
	if m.Exposed {
		warnings = append(warnings, "a removed voter's disk can decrypt some of the archive's secrets: "+
			"replace the archive once `sallyport keys status` shows no rotation")
	}
	return warnings
}

func printInspection(t *table, i admin.BackupInspection) {
	t.row("cluster", i.Cluster)
	t.row("index", fmt.Sprint(i.Index))
	t.row("incarnation", fmt.Sprint(i.Incarnation))
	t.row("created", i.Time.Local().Format(time.RFC3339))
	t.row("by", fmt.Sprintf("node %s, version %s", i.Node, i.Version))
	for _, k := range i.OpeningKeys() {
		t.row("key-encryption key", k.KEK+" of node "+k.Node)
		if wrapped, err := nodekey.ParseWrapped(k.WrappedKEK); err == nil {
			t.row("wrapped by", wrapped.URL)
		}
	}
	for _, warning := range archiveWarnings(i.BackupMeta) {
		t.row("warning", warning)
	}
	r := i.Records
	t.row("records", fmt.Sprintf("%d agents, %d servers, %d policies, %d credentials, %d gateway tokens, %d admin tokens, "+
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
