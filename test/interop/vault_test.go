//go:build interop

package interop

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

const vaultPolicy = `
path "transit/encrypt/sallyport" { capabilities = ["update"] }
path "transit/decrypt/sallyport" { capabilities = ["update"] }
path "kv/data/crm*"              { capabilities = ["read"] }
path "old/crm"                   { capabilities = ["read"] }
`

// referringUpstream is the YAML template of an upstream whose API key is stored in Vault. Its arguments are the URL and the Vault path.
const referringUpstream = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {secretPaths: {everything: [kv, old]}}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: everything}
spec:
  url: %s
  credential: {grant: static, header: {name: X-Api-Key, value: {valueFrom: {vault: {path: %s, key: token}}}}}
`

// startRealVault starts Vault in development mode, and returns a function that runs the vault command with the root token.
func startRealVault(t *testing.T) (vault func(args ...string) string) {
	program := condaProgram(t, "vault", "vault")
	address := testnode.FreeAddr()
	for _, name := range []string{"VAULT_TOKEN_FILE", "VAULT_KUBERNETES_ROLE", "VAULT_NAMESPACE", "VAULT_CACERT"} {
		t.Setenv(name, "")
	}
	t.Setenv("VAULT_ADDR", "http://"+address)
	// With clustering, Vault would also listen on the next higher port, which is not free for it.
	configuration := writeTemp(t, "vault.hcl", "disable_clustering = true")
	p := background(t, nil, program, "server", "-dev", "-dev-no-store-token", "-dev-root-token-id=root", "-dev-listen-address="+address,
		"-config="+configuration)
	if _, err := p.AwaitLine(p.printed, "Root Token:"); err != nil {
		t.Fatal(err)
	}
	return func(args ...string) string {
		t.Helper()
		printed, err := run(t, []string{"VAULT_TOKEN=root"}, program, args...)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(printed)
	}
}

func TestVaultSuppliesSecretsAndProtectsTheNodeKey(t *testing.T) {
	vault := startRealVault(t)
	vault("secrets", "enable", "transit")
	vault("secrets", "enable", "-path=kv", "-version=2", "kv")
	vault("secrets", "enable", "-path=old", "-version=1", "kv")
	vault("write", "-f", "transit/keys/sallyport")
	vault("policy", "write", "sallyport", writeTemp(t, "policy.hcl", vaultPolicy))
	secrets := map[string]string{"kv/crm": "first-secret", "kv/crm2": "second-secret", "old/crm": "third-secret"}
	for path, value := range secrets {
		vault("kv", "put", path, "token="+value)
	}
	token := vault("token", "create", "-policy=sallyport", "-period=30s", "-field=token")
	t.Setenv("VAULT_TOKEN", token)
	const key = "hashivault://sallyport"
	n, upstream := launchNode(t, "start", "--bootstrap", "--key", key), startEcho(t)
	n.readAdmin(t)
	n.serve(t, upstream)
	n.issue(t)
	refer := func(path string) *process {
		file := writeTemp(t, "upstream.yaml", fmt.Sprintf(referringUpstream, upstream, path))
		p := background(t, nil, n.program, "apply", "-f", file, "--data-dir", n.Dir)
		p.wanted = true
		return p
	}
	wantRefusal := func(path, want string) {
		t.Helper()
		if p := refer(path); p.Wait() == nil || !strings.Contains(p.printed.String(), want) {
			t.Errorf("apply with %s printed %q, want a failure with %q", path, p.printed.String(), want)
		}
	}

	// The node must read API keys from both versions of Vault's KV engine. A version 2 path may be written with or without "data/".
	for _, c := range [][2]string{{"kv/data/crm2", "kv/crm2"}, {"old/crm", "old/crm"}, {"kv/crm", "kv/crm"}} {
		if err := refer(c[0]).Wait(); err != nil {
			t.Fatalf("apply with %s: %v", c[0], err)
		}
		if got, err := n.ask(t.Context(), modern, "everything", n.token, "key"); got != digest(secrets[c[1]]) {
			t.Errorf("with %s the upstream got a key with the digest %q (error %v), want that of %s", c[0], got, err, secrets[c[1]])
		}
	}
	wantRefusal("kv/hr", "Vault answered 403")
	wantRefusal("kv/crm3", "check path and key")

	// Backups and restarts must still work after Vault's transit key, which protects the node's key, is rotated. The upstream's secret is
	// also deleted from Vault, and the restarted node must notice that at once.
	vault("write", "-f", "transit/keys/sallyport/rotate")
	if _, err := run(t, nil, n.program, "keys", "rewrap", key, "--data-dir", n.Dir); err != nil {
		t.Fatal(err)
	}
	vault("write", "transit/keys/sallyport/config", "min_decryption_version=2")
	archive := filepath.Join(t.TempDir(), "state.tar.gz")
	n.sallyport(t, "backup", "save", archive)
	if got := n.sallyport(t, "backup", "inspect", archive, "--key", key); !strings.Contains(got, "decrypted, 0 corrupt") {
		t.Errorf("the backup does not open:\n%s", got)
	}
	vault("kv", "delete", "kv/crm")
	n.end(t, syscall.SIGTERM)
	n.restart(t, "--key", key)
	n.awaitCondition(t, health.KMS, health.OK, "")
	n.await(t, "the withdrawal of the secret", func() error {
		if printed := n.sallyport(t, "audit", "search", "--kind", "admin", "-o", "json"); !strings.Contains(printed, `"withdraw"`) {
			return fmt.Errorf("the audit log has %s", printed)
		}
		return nil
	})

	// The node renews its Vault token while the token is valid, and reports a problem once it is not.
	n.await(t, "the renewal of the token", func() error {
		var lookup struct {
			Data struct {
				Renewed int64 `json:"last_renewal_time"`
			}
		}
		printed := vault("token", "lookup", "-format=json", token)
		if json.Unmarshal([]byte(printed), &lookup) != nil || lookup.Data.Renewed == 0 {
			return fmt.Errorf("Vault shows %s", printed)
		}
		return nil
	})
	vault("token", "revoke", token)
	wantRefusal("kv/crm2", "invalid token")
	n.awaitCondition(t, health.Vault, health.Failing, "invalid token")
}
