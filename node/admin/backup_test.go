package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/restore"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/backups"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Backups implements Cluster.
func (c *fixedCluster) Backups() backups.Cluster { return fixedBackups{c} }

// fixedBackups is a fake that archives the state with dummy keys. Its restores change nothing.
type fixedBackups struct{ *fixedCluster }

func (f fixedBackups) Backup(ctx context.Context) (*backup.Writer, error) {
	if err := f.ask("save"); err != nil {
		return nil, err
	}
	control, err := crypto.NewKeyring(raftfsm.KeyringControl)
	if err != nil {
		return nil, err
	}
	kek, err := crypto.OpenKEK(ctx, f.kekFile())
	if err != nil {
		return nil, err
	}
	return backup.NewWriter(ctx, backup.Content{
		Snapshot: f.store.State.Snapshot(), View: f.store.Read(), Keyrings: []*crypto.Keyring{control}, KEK: kek, Node: "n1", Version: "test",
		Time: time.Unix(1_800_000_000, 0),
	})
}

func (f fixedBackups) Restore(_ context.Context, archive io.Reader, o cluster.RestoreOptions) (cluster.Restored, error) {
	got, err := io.ReadAll(archive)
	if err != nil {
		return cluster.Restored{}, err
	}
	if o.DryRun {
		foreseen := &restore.Preview{Ends: restore.TokenCounts{Agents: 2, Gateway: 3}, Keepable: restore.TokenCounts{Agents: 1, Gateway: 1}}
		return cluster.Restored{Preview: foreseen}, f.ask("foresee %q with %q, keep tokens %v", got, o.Keyrings, o.KeepTokens)
	}
	return cluster.Restored{Index: 7, GatewayTokensRefused: 3}, f.ask("restore %q with %q, keep tokens %v", got, o.Keyrings, o.KeepTokens)
}

func (f fixedBackups) RestoreTarget() (cluster.RestoreTarget, error) {
	return cluster.RestoreTarget{Leader: "n2", URL: "https://n2.example", WrapKey: []byte("key")}, nil
}

func (f fixedBackups) RecordBackup(context.Context) error { return f.ask("record the backup") }

// kekFile returns the path of the key-encryption key's file. Tests supply it by setting f.asked[0] to "kek " followed by the path.
func (f fixedBackups) kekFile() string {
	if len(f.asked) == 0 {
		return ""
	}
	return strings.TrimPrefix(f.asked[0], "kek ")
}

func TestBackupEndpointStreamsTheArchive(t *testing.T) {
	b := newBench(t)
	path := filepath.Join(t.TempDir(), "kek")
	if err := crypto.CreateKEKFile(path); err != nil {
		t.Fatal(err)
	}
	b.cluster.asked = []string{"kek " + path}
	got := b.do(wire.RoleOwner, "GET", "/v1/backup", "")
	b.wants(got, http.StatusOK, "\x1f\x8b")
	if kind := got.Header.Get("Content-Type"); kind != "application/gzip" {
		t.Errorf("Content-Type %s, want application/gzip", kind)
	}
	source := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(got.body)), nil }
	found, err := InspectBackup(source, nil)
	if err != nil || found.Cluster != "c1" || found.Records.AdminTokens != len(b.tokens) || found.Authentic || found.Values != nil {
		t.Errorf("InspectBackup without a key = %+v, %v, want cluster c1 with all admin tokens, not authenticated", found.BackupMeta, err)
	}
	kek, err := crypto.OpenKEK(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	if found, err = InspectBackup(source, kek); err != nil || !found.Authentic || found.Values == nil {
		t.Errorf("InspectBackup with the key = %+v, %v, want it authenticated with its values checked", found, err)
	}
	var list wire.AuditList
	b.read("/v1/audit?limit=1", &list)
	if r := list.Records[0]; r.Change != "save" || r.Subject != "backup/state" || r.Token != "at-owner" {
		t.Errorf("audit record = %+v, want a save of backup/state by at-owner", r)
	}

	for _, role := range []wire.Role{wire.RoleViewer, wire.RoleOperator, wire.RoleSecurity} {
		b.wants(b.do(role, "GET", "/v1/backup", ""), http.StatusForbidden, "owner")
		b.wants(b.do(role, "POST", "/v1/restore", ""), http.StatusForbidden, "owner")
	}
	b.cluster.fail = cluster.ErrEdge
	b.wants(b.do(wire.RoleOwner, "GET", "/v1/backup", ""), http.StatusMisdirectedRequest, "ask a voter")
	b.audit.broken = true
	b.wants(b.do(wire.RoleOwner, "GET", "/v1/backup", ""), http.StatusServiceUnavailable, "audit log cannot be written")
}

// form builds the multipart body of a restore request. parts alternates between field names and contents.
func form(t *testing.T, parts ...string) (body, contentType string) {
	t.Helper()
	var out bytes.Buffer
	w := multipart.NewWriter(&out)
	for i := 0; i < len(parts); i += 2 {
		part, err := w.CreateFormField(parts[i])
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(part, parts[i+1]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.String(), w.FormDataContentType()
}

func TestRestoreEndpointPassesItsOptionsAndKeyringsToTheCluster(t *testing.T) {
	b := newBench(t)
	keyrings, err := json.Marshal(map[string][]byte{"control": []byte("wrapped")})
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		query  string
		parts  []string
		status int
		asks   string
		says   string
	}{
		{"", []string{"archive", "bytes"}, 200, `restore "bytes" with map[], keep tokens false`, `"gatewayTokensRefused":3`},
		{
			"?keepTokens=true",
			[]string{"keyrings", string(keyrings), "archive", "bytes"},
			200,
			`restore "bytes" with map["control":"wrapped"], keep tokens true`, `"lost":[]`,
		},
		{"?dryRun=true", []string{"archive", "bytes"}, 200, `foresee "bytes" with map[], keep tokens false`, `"ends":{"agents":2,"gateway":3,`},
		{"", nil, 422, "", "no part archive"},
		{"", []string{"keyrings", string(keyrings)}, 422, "", "no part archive"},
		{"", []string{"keyrings", string(keyrings), "keyrings", string(keyrings)}, 422, "", `unexpected part \"keyrings\"`},
		{"", []string{"keyrings", "{}", "archive", "bytes"}, 422, "", "must be a JSON object"},
		{"", []string{"keyrings", `{"control":5}`, "archive", "bytes"}, 422, "", "must be a JSON object"},
		{"", []string{"keyrings", `{"control":"QQ==","control":"QQ=="}`, "archive", "bytes"}, 422, "", "must be a JSON object"},
		{"", []string{"other", "x"}, 422, "", `unexpected part \"other\"`},
		{"?keeptokens=true", []string{"archive", "bytes"}, 422, "", "keeptokens"},
	} {
		b.cluster.asked = nil
		body, kind := form(t, test.parts...)
		b.wants(b.do(wire.RoleOwner, "POST", "/v1/restore"+test.query, body, "Content-Type", kind), test.status, test.says)
		if got := strings.Join(b.cluster.asked, ", "); got != test.asks {
			t.Errorf("%q: the cluster received %q, want %q", test.parts, got, test.asks)
		}
	}
	b.wants(b.do(wire.RoleOwner, "POST", "/v1/restore", "{}"), http.StatusUnsupportedMediaType, "multipart/form-data")
	body, kind := form(t, "archive", "bytes")
	b.wants(b.do(wire.RoleOwner, "POST", "/v1/restore", body[:len(body)-30], "Content-Type", kind), http.StatusBadRequest, "is truncated")
	b.wants(b.do(wire.RoleOwner, "GET", "/v1/restore", ""), http.StatusOK, `"leader":"n2"`)
	b.wants(b.do(wire.RoleOwner, "GET", "/v1/openapi.json", ""), http.StatusOK, "multipart/form-data")
}

func TestBackupRestoreErrorsMapToHTTPStatusCodes(t *testing.T) {
	b := newBench(t)
	body, kind := form(t, "archive", "canary")
	for _, test := range []struct {
		err    error
		status int
		says   string
	}{
		{fmt.Errorf("%w: it is cut short in state.snap", backup.ErrDamaged), 422, "state.snap"},
		{fmt.Errorf("%w: it has format 2", backup.ErrNoBackup), 422, "format 2"},
		{backup.ErrForged, 422, "without the keys"},
		{crypto.ErrWrongKEK, 422, "another key-encryption key"},
		{cluster.ErrNotLeader, 421, "send it to n2 at https://n2.example"},
		{cluster.ErrDiskFull, 507, ""},
		{cluster.ErrUnknownOutcome, 503, "may or may not take effect"},
		{errors.New("inside"), 500, "see the node's log"},
	} {
		b.cluster.fail = test.err
		b.wants(b.do(wire.RoleOwner, "POST", "/v1/restore", body, "Content-Type", kind), test.status, test.says)
	}
	if strings.Contains(b.log.String(), "canary") {
		t.Error("the log contains the archive's content")
	}
}
