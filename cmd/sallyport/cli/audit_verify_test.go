package cli

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

func TestAuditVerifyReportsPrematurelyDeletedRecords(t *testing.T) {
	dir := t.TempDir()
	log, err := audit.Open(audit.Config{Dir: dir, Node: "e"})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	chain, err := log.Head()
	if err != nil {
		t.Fatal(err)
	}
	afterAWeek := auditrecord.Deletion{Time: time.Now(), Before: time.Now().Add(-7 * 24 * time.Hour)}
	answerWith(t, wire.List[wire.AuditHead]{Items: []*wire.AuditHead{{Node: "e", Chain: chain.String(), YoungestDeletion: afterAWeek}}})
	for _, c := range []struct {
		flags  string
		status int
		says   string
	}{
		{"", 0, "deleted records at an age of 7.0 days"},
		{"--retention 7d", 0, ""},
		{"--retention 90d", 1, "deleted before their time"},
	} {
		status, _, errOut := sallyport(t, "", append([]string{"audit", "verify", dir}, strings.Fields(c.flags)...)...)
		if status != c.status || !strings.Contains(errOut, c.says) {
			t.Errorf("audit verify %s: exit %d, stderr %q, want %d and %q", c.flags, status, errOut, c.status, c.says)
		}
	}
}

// answerWith starts a fake node that answers every request with body as JSON, and sets the environment so that commands use that node.
func answerWith(t *testing.T, body any) {
	voter := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(body)
	}))
	t.Cleanup(voter.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: voter.Certificate().Raw})
	t.Setenv("SALLYPORT_CACERT", filepath.Join(writeFiles(t, map[string]string{"ca.pem": string(ca)}), "ca.pem"))
	t.Setenv("SALLYPORT_ADDR", voter.URL)
	token, _, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("SALLYPORT_TOKEN", token.ExposeString())
}

func TestAuditVerifyDistinguishesNodesWithTheSameName_Long(t *testing.T) {
	var heads wire.List[wire.AuditHead]
	// The function write adds one record to the audit log in dir. It does not close the log, so to the next audit.Open the
	// node seems to have crashed.
	write := func(dir, node string) string {
		log, err := audit.Open(audit.Config{Dir: dir, Node: node})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = log.Close() })
		err = log.Append(t.Context(), audit.Record{ID: dir, Kind: auditrecord.KindUse})
		chain, failed := log.Head()
		if err := errors.Join(err, failed); err != nil {
			t.Fatal(err)
		}
		return chain.String()
	}
	report := func(node, cluster string) string {
		dir := t.TempDir()
		heads.Items = append(heads.Items, &wire.AuditHead{Node: node, FormerCluster: cluster, Chain: write(dir, node)})
		return dir
	}
	present, former, unique, forged := report("a", ""), report("a", "lost"), report("b", "lost"), t.TempDir()
	unreadable := report("c", "lost")
	if err := os.Mkdir(filepath.Join(unreadable, "0.jsonl"), 0o700); err != nil {
		t.Fatal(err)
	}
	write(present, "a")
	write(forged, "a")
	answerWith(t, heads)
	for _, c := range []struct {
		dir, cluster string
		status       int
		says         string
	}{
		{present, "", 0, "Unclean stop"},
		{present, "lost", 1, "not as it was written"},
		{former, "", 1, "verify it with --former-cluster lost"},
		{former, "lost", 0, "PROVEN"},
		{former, "typo", 1, "no backup of a cluster"},
		{unique, "", 0, "PROVEN"},
		{unreadable, "", 1, "PROVEN"},
		{forged, "", 1, "not as it was written"},
	} {
		args := []string{"audit", "verify", c.dir}
		if c.cluster != "" {
			args = append(args, "--former-cluster", c.cluster)
		}
		if status, out, errOut := sallyport(t, "", args...); status != c.status || !strings.Contains(out+errOut, c.says) {
			t.Errorf("%q: exit %d with %q, want %d and %q", args, status, out+errOut, c.status, c.says)
		}
	}
}

func TestAuditSearchOfADamagedLogPrintsIntactRecordsAndFails(t *testing.T) {
	answerWith(t, wire.AuditList{
		Records: []wire.AuditRecord{{Subject: "agent/newest"}},
		Missing: map[string]string{"a": "skipped old.jsonl.gz"}, Damaged: map[string][]string{"a": {"old.jsonl.gz"}},
	})
	status, out, errOut := sallyport(t, "", "audit", "search")
	if status != 1 || !strings.Contains(out, "newest") || !strings.Contains(errOut, "old.jsonl.gz") {
		t.Errorf("exit %d with %q and %q, want 1, the record, and the name of the file", status, out, errOut)
	}
}
