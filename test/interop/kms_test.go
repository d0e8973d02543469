//go:build interop

package interop

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

const kmsSeed = `
Keys:
  Symmetric:
    Aes:
      - Metadata: {KeyId: 11111111-2222-4333-8444-555555555555}
        BackingKeys: [a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1]
Aliases:
  - {AliasName: alias/sallyport, TargetKeyId: 11111111-2222-4333-8444-555555555555}
`

// The test protects a node's key with local-kms, an emulator of AWS KMS, and restarts the node while KMS is down. It also decrypts a
// backup with KMS alone, without a key file.
func TestNodeKeyCanBeProtectedByAWSKMS(t *testing.T) {
	dir, addr := t.TempDir(), testnode.FreeAddr()
	useStaticAWSCredentials(t)
	seed, archive := filepath.Join(dir, "seed.yaml"), filepath.Join(dir, "state.tar.gz")
	if err := os.WriteFile(seed, []byte(kmsSeed), 0o600); err != nil {
		t.Fatal(err)
	}
	startKMS := func() *process {
		_, port, _ := net.SplitHostPort(addr)
		env := []string{"PORT=" + port, "KMS_REGION=eu-west-2", "KMS_SEED_PATH=" + seed, "KMS_DATA_PATH=" + filepath.Join(dir, "kms")}
		p := background(t, env, "../../bin/local-kms")
		if _, err := p.AwaitLine(p.printed, "Local KMS started"); err != nil {
			t.Fatal(err)
		}
		return p
	}
	key := "awskms://alias/sallyport?region=eu-west-2&context_role=voter&endpoint=http://" + addr

	service, n := startKMS(), launchNode(t, "start", "--bootstrap")
	n.readAdmin(t)
	if _, err := run(t, nil, n.program, "keys", "rewrap", key, "--data-dir", n.Dir); err != nil {
		t.Fatal(err)
	}
	n.end(t, syscall.SIGKILL)
	service.end(t, syscall.SIGKILL)

	n.process = background(t, nil, n.program, n.Args("start", "--key", key)...)
	if _, err := n.AwaitLine(n.printed, "waiting for the key management service"); err != nil {
		t.Fatal(err)
	}
	startKMS()
	if _, err := n.AwaitReady(t.Context(), n.Process); err != nil {
		t.Fatal(err)
	}
	n.sallyport(t, "backup", "save", archive)
	if got := n.sallyport(t, "backup", "inspect", archive, "--key", key); !strings.Contains(got, "decrypted, 0 corrupt") {
		t.Errorf("the backup does not open:\n%s", got)
	}
	if _, err := n.try(t, "backup", "inspect", archive, "--key", strings.Replace(key, "voter", "edge", 1)); err == nil {
		t.Error("the backup opens under another encryption context")
	}
}
