package admin

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/vaulttest"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/keys/vault"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	crmRef    = `{"valueFrom":{"vault":{"path":"kv/data/crm","key":"token"}}}`
	staticRef = `{"url":"https://crm.example/mcp","credential":{"grant":"static","header":{"name":"X-App","value":"inline"},` +
		`"headers":[{"name":"x-key","value":` + crmRef + `}]}}`
	clientRef = `{"url":"https://crm.example/mcp","credential":{"grant":"client_credentials","tokenURL":"https://login.example/token",` +
		`"clientID":"c","clientSecret":` + crmRef + `}}`
	crmPaths = `{"secretPaths":{"u":["kv/data/crm"],"other":["kv/data/hr"]}}`
)

// refBench is the admin API fixture with a fake Vault server. The upstream "u" is allowed to use the Vault secret at kv/data/crm.
type refBench struct {
	*bench
	vault  *vaulttest.Server
	config Config
}

func newRefBench(t *testing.T) refBench {
	b := refBench{bench: newBench(t), vault: vaulttest.New()}
	t.Cleanup(b.vault.Close)
	env := map[string]string{}
	b.vault.Configure(func(name, value string) { env[name] = value })
	b.config = Config{
		Store: b.store, Control: b.keys.Named(raftfsm.KeyringControl), Data: b.keys, Policies: policy.New(b.store), Audit: b.audit,
		Cluster: b.cluster, Log: slog.New(slog.NewTextHandler(b.log, nil)), Clock: func() time.Time { return b.now },
		Activity: func(context.Context, activity.Query) map[string]*activity.Report { return nil },
		Vault:    vault.New(func(name string) string { return env[name] }),
	}
	b.handler = New(b.config)
	b.inVault("canary-1")
	b.wants(b.putCluster(wire.RoleOwner, crmPaths), 201, "kv/data/crm")
	return b
}

func (b refBench) inVault(token string) {
	b.vault.Put("kv/data/crm", map[string]string{"token": token})
}

func (b refBench) putKind(role wire.Role, kind, name, spec string) answer {
	body := fmt.Sprintf(`{"apiVersion":"sallyport/v1","kind":%q,"metadata":{"name":%q},"spec":%s}`, kind, name, spec)
	return b.do(role, "PUT", "/v1/"+strings.ToLower(kind)+"s/"+name, body)
}

func (b refBench) putCluster(role wire.Role, spec string) answer {
	return b.putKind(role, "Cluster", "default", spec)
}

func (b refBench) putUpstream(role wire.Role, spec string) answer {
	return b.putKind(role, "Upstream", "u", spec)
}

// sealedCopy decrypts the gateway's stored copy of the Vault secret that u refers to.
func (b refBench) sealedCopy(u *raftfsm.Upstream) string {
	b.t.Helper()
	if u.Grant == raftfsm.GrantStatic {
		values := b.storedParts("u:gateway")
		if values.Main != "inline" {
			b.t.Fatalf("the inline value is %q, want \"inline\"", values.Main)
		}
		return values.Headers["X-Key"]
	}
	secret, err := b.config.Control.Open(u.ClientSecret, crypto.ClientSecretBinding(u.Name, u.SecretGeneration))
	if err != nil {
		b.t.Fatal(err)
	}
	return secret.ExposeString()
}

func TestSecretRefTracksChangesInVault(t *testing.T) {
	for _, spec := range []string{staticRef, clientRef} {
		b := newRefBench(t)
		b.wants(b.putUpstream(wire.RoleOwner, spec), 201, crmRef)
		b.wants(b.putUpstream(wire.RoleOperator, spec), 200, "unchanged")
		last, conditions := "canary-1", health.New(slog.New(slog.DiscardHandler))
		var checks map[string]health.Check
		for _, step := range []struct {
			name string
			do   func()
			want string
		}{
			{"nothing", func() {}, "canary-1"},
			{"change", func() { b.inVault("canary-2") }, "canary-2"},
			{"unusable value", func() { b.inVault(strings.Repeat("canary", 20_000)) }, "canary-2"},
			{"outage", func() { b.vault.Fail("", 503) }, "canary-2"},
			{"expired token", func() { b.vault.Fail("", 403) }, "canary-2"},
			{"deletion", func() { b.vault.Fail("", 0); b.vault.Put("kv/data/crm", nil) }, "withdrawn"},
			{"outage after deletion", func() { b.vault.Fail("", 503) }, "withdrawn"},
			{"return", func() { b.vault.Fail("", 0); b.inVault("canary-3") }, "canary-3"},
			{"unlisted in an outage", func() { b.vault.Fail("", 503); b.putCluster(wire.RoleOwner, `{}`) }, "withdrawn"},
			{"listed again", func() { b.vault.Fail("", 0); b.putCluster(wire.RoleOwner, crmPaths) }, "canary-3"},
			{"key removed", func() { b.vault.Put("kv/data/crm", map[string]string{"other": "x"}) }, "withdrawn"},
		} {
			step.do()
			before := b.store.Applied()
			checks = resources.ReportRenewals(conditions, checks, b.config.resources().RenewSecrets(t.Context()))
			stale := slices.Contains([]string{"unusable value", "outage", "expired token", "outage after deletion"}, step.name)
			if all := conditions.Conditions(); len(all) != 1 || all[0].NeedsAttention() != stale || strings.Contains(all[0].Message, "canary") {
				t.Errorf("%s: got the conditions %v, want one with a warning: %t", step.name, all, stale)
			}
			u, _ := b.store.Read().Upstream("u")
			got, wrote := b.sealedCopy(u), b.store.Applied() != before
			if got != step.want || u.SecretWithdrawn() != (got == "withdrawn") || wrote != (got != last) {
				t.Fatalf("%s, %s: copy = %.20q, withdrawn = %t, written = %t; want the copy %.20q\n%s",
					u.Grant, step.name, got, u.SecretWithdrawn(), wrote, step.want, b.log)
			}
			last = got
		}
		b.wants(b.do(wire.RoleOwner, "GET", "/v1/audit", ""), 200, `"withdraw"`)
		b.wantsHidden("canary")
	}
}

func TestRereadingAVaultSecretDoesNotRestoreARevokedCredential(t *testing.T) {
	b := newRefBench(t)
	b.wants(b.putUpstream(wire.RoleOwner, staticRef), 201, "")
	// Simulate a race: the credential is revoked after the gateway has read its new value from Vault, but before that value is stored.
	b.store.before = func() {
		b.apply(&raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: "rv", Kind: raftfsm.RevokeCredential, Subject: "u:gateway"}})
	}
	for _, token := range []string{"canary-2", "canary-3"} {
		b.inVault(token)
		b.config.resources().RenewSecrets(t.Context())
		if !b.isCredentialRevoked() {
			t.Fatalf("renewing the secret to %s undid the revocation", token)
		}
	}
	b.wants(b.putUpstream(wire.RoleOwner, staticRef), 200, `"changed"`)
}

func TestOnlyOwnersChangeWhereAVaultSecretIsSent(t *testing.T) {
	b := newRefBench(t)
	b.wants(b.putCluster(wire.RoleSecurity, `{"secretPaths":{"u":["kv"]}}`), 403, "spec.secretPaths")
	b.wants(b.do(wire.RoleSecurity, "DELETE", "/v1/clusters/default", ""), 403, "spec.secretPaths")
	b.wants(b.putUpstream(wire.RoleOperator, clientRef), 403, "only owners")
	b.wants(b.putUpstream(wire.RoleOperator, strings.Replace(clientRef, crmRef, `"own"`, 1)), 201, "")
	b.wants(b.putUpstream(wire.RoleOperator, clientRef), 403, "only owners")
	b.wants(b.putUpstream(wire.RoleOwner, clientRef), 200, crmRef)
	for _, c := range []struct {
		old, next string
		status    int
	}{
		{"crm.example", "other.example", 403},
		{"/mcp", "/other", 403},
		{"/mcp", "/mcp?to=other", 403},
		{"login.example", "other.example", 403},
		{`{"url"`, `{"insecure":true,"url"`, 403},
		{`{"url"`, `{"caCert":` + newCACert(t) + `,"url"`, 403},
		{clientRef, staticRef, 403},
		{crmRef, `{"set":true}`, 422},
		{`{"url"`, `{"timeout":"5s","url"`, 200},
	} {
		if got := b.putUpstream(wire.RoleSecurity, strings.Replace(clientRef, c.old, c.next, 1)); got.StatusCode != c.status {
			t.Errorf("%s: got %d %s, want %d", c.next, got.StatusCode, got.body, c.status)
		}
	}
}

func TestOperatorCannotEditACredentialThatUsesAVaultSecret(t *testing.T) {
	b := newRefBench(t)
	b.wants(b.putUpstream(wire.RoleOwner, staticRef), 201, "")
	for _, c := range []struct {
		old, next string
		status    int
	}{
		{`"headers"`, `"query":[{"name":"to","value":"other"}],"headers"`, 403},
		{"X-App", "X-Route", 403},
		{"inline", "other", 403},
		{`{"url"`, `{"timeout":"5s","url"`, 200},
	} {
		if got := b.putUpstream(wire.RoleOperator, strings.Replace(staticRef, c.old, c.next, 1)); got.StatusCode != c.status {
			t.Errorf("%s: got %d %s, want %d", c.next, got.StatusCode, got.body, c.status)
		}
	}
}

func TestSecretDeletedInVaultIsReportedAsNeedingAnOperator(t *testing.T) {
	for _, spec := range []string{staticRef, clientRef} {
		b := newRefBench(t)
		b.wants(b.putUpstream(wire.RoleOwner, spec), 201, "")
		b.vault.Put("kv/data/crm", nil)
		b.config.resources().RenewSecrets(t.Context())
		var o wire.Overview
		b.read("/v1/overview", &o)
		if o.NeedOperator != 1 {
			t.Errorf("%d credentials need an operator, want 1", o.NeedOperator)
		}
		b.wants(b.do(wire.RoleViewer, "GET", "/v1/credentials?needs=operator", ""), 200, "deleted in Vault")
	}
}

func TestDryRunAcceptsVaultPathsThatTheSameRequestAllows(t *testing.T) {
	const body = `{"documents":[{"apiVersion":"sallyport/v1","kind":"Cluster","metadata":{"name":"default"},"spec":` + crmPaths + `},` +
		`{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"u"},"spec":` + staticRef + `}]}`
	b := newRefBench(t)
	b.wants(b.putCluster(wire.RoleOwner, `{}`), 200, "")
	for role, want := range map[wire.Role]string{
		wire.RoleOperator: "not listed", wire.RoleSecurity: "not listed", wire.RoleViewer: "created", wire.RoleOwner: "created",
	} {
		before := b.vault.Requests()
		b.wants(b.do(role, "POST", wire.PathApply+"?dryRun=true", body), 200, want)
		if asked := b.vault.Requests() > before; asked != (role == wire.RoleOwner) {
			t.Errorf("%s: Vault was queried = %t, want true only for owners", role, asked)
		}
	}
}

func TestSecretRefErrorsDoNotRevealVaultPaths(t *testing.T) {
	b := newRefBench(t)
	b.vault.Put("kv/data/hr", map[string]string{"token": "canary"})
	b.vault.Put("kv/data/crm/otherkey", map[string]string{"other": "canary"})
	b.vault.Fail("kv/data/crm/denied", 403)
	alike := func(want string, paths ...string) {
		t.Helper()
		answers := map[string]bool{}
		for _, path := range paths {
			got := b.putUpstream(wire.RoleOwner, strings.Replace(staticRef, "kv/data/crm", path, 1))
			b.wants(got, 422, want)
			answers[got.body] = true
		}
		if len(answers) != 1 {
			t.Errorf("the responses differ and so reveal which paths exist: %v", answers)
		}
	}
	alike("not listed", "kv/data/hr", "kv/data/crm2", "kv/data")
	if n := b.vault.Requests(); n != 0 {
		t.Errorf("Vault got %d requests for paths that are not listed", n)
	}
	alike("cannot be read", "kv/data/crm/missing", "kv/data/crm/otherkey")
	alike("Vault answered 403: Forbidden", "kv/data/crm/denied")
	b.inVault("two\nlines")
	b.wants(b.putUpstream(wire.RoleOwner, staticRef), 422, "a header cannot carry")
	b.vault.Fail("", 503)
	b.wants(b.putUpstream(wire.RoleOwner, staticRef), 502, "Vault answered 503")
}
