package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestWebhookURLIsEncryptedAndNeverShown(t *testing.T) {
	t.Run("of the cluster", func(t *testing.T) {
		const path = "/v1/clusters/default"
		b := newBench(t)
		b.wants(b.put(path, `{"approvalWebhook":"https://hooks.example"}`), http.StatusUnprocessableEntity, "needs publicURL")
		testWebhook(t, b, path, "approvalWebhook", raftfsm.ApprovalWebhookSecret, `"publicURL":"https://gateway.example"`, `"registration":true`)
	})
	t.Run("for events", func(t *testing.T) {
		testWebhook(t, newBench(t), "/v1/clusters/default", "eventWebhook", raftfsm.EventWebhookSecret,
			`"protectedUsers":true`, `"registration":true`)
	})
	t.Run("of a role", func(t *testing.T) {
		testWebhook(t, newBench(t), "/v1/roles/leads", "approvalWebhook", raftfsm.RoleWebhookSecret("leads"),
			`"users":["corp#lee"]`, `"protected":true`)
	})
}

// testWebhook checks that a webhook URL of the resource at path is stored encrypted and never shown. The parameters base and
// other are JSON fields for the resource's spec: base is in every write, and other is added to test an unrelated edit.
func testWebhook(t *testing.T, b *bench, path, field, secretID, base, other string) {
	const first, second = "https://hooks.example/canary-1", "https://hooks.example/canary-2"
	spec := func(webhook string) string { return `{` + base + `,"` + field + `":` + webhook + `}` }
	wantStored := func(want string) {
		t.Helper()
		got := ""
		if s, ok := b.store.Read().Secret(secretID); ok {
			text, err := b.keys.Named(raftfsm.KeyringControl).Open(s.Sealed, secretBinding(s.ID, s.Generation))
			if err != nil {
				t.Fatal(err)
			}
			got = text.ExposeString()
		}
		if got != want {
			t.Fatalf("the stored webhook is %q, want %q", got, want)
		}
	}
	b.wants(b.put(path, spec(`{"set":true}`)), http.StatusUnprocessableEntity, "none is stored")
	b.wants(b.put(path, spec(`"http://hooks.example/canary"`)), http.StatusUnprocessableEntity, "is not an https URL")

	b.wants(b.put(path, spec(`"`+first+`"`)), http.StatusCreated, `"`+field+`":{"set":true}`)
	b.wants(b.put(path, spec(`"`+first+`"`)), http.StatusOK, "unchanged")
	b.wants(b.put(path, spec(`{"set":true},`+other)), http.StatusOK, `"outcome":"changed"`)
	wantStored(first)
	b.wants(b.put(path, spec(`"`+second+`",`+other)), http.StatusOK, `"secretChanged":true`)
	wantStored(second)

	guess := document(path, spec(`"`+first+`",`+other))
	b.wants(b.do(wire.RoleOperator, "PUT", path, guess), http.StatusForbidden, "security")
	// The webhook URL is a secret. An operator's dry run must report "unchanged" even for a wrong URL, or it could be used to test guesses.
	b.wants(b.do(wire.RoleOperator, "PUT", path+"?dryRun=true", guess), http.StatusOK, "unchanged")
	for _, path := range []string{path, "/v1/audit", wire.PathRevisions} {
		if got := b.do(wire.RoleOwner, "GET", path, ""); strings.Contains(got.body+b.log.String(), "canary") {
			t.Errorf("%s or the log shows the webhook: %s", path, got.body)
		}
	}

	b.wants(b.put(path, `{`+base+`}`), http.StatusOK, `"outcome":"changed"`)
	wantStored("")
	b.wants(b.put(path, spec(`"`+first+`"`)), http.StatusOK, `"secretChanged":true`)
	b.do(wire.RoleOwner, "DELETE", path, "")
	wantStored("")
}

func TestEventWebhookIsRefusedUntilTheUpgradeFinishes(t *testing.T) {
	b := newBenchAt(t, raftfsm.Level14-1)
	b.wants(b.put("/v1/clusters/default", `{"eventWebhook":"https://hooks.example"}`), http.StatusConflict, "eventWebhook needs the upgrade")
}
