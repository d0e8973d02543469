//go:build faults

package faults

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestReadAuditReturnsOnlyCallsThatWereForwardedToTheUpstream(t *testing.T) {
	dir := t.TempDir()
	if _, _, err := readAudit(0, dir); err == nil {
		t.Error("readAudit succeeded without an audit log, want an error")
	}
	if err := os.Mkdir(filepath.Join(dir, "audit"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"1.jsonl": `{"time":"2026-11-01T12:00:00Z","id":"a","kind":"use","token":"t","decision":"allowed"}
{"id":"b","kind":"use","token":"t","decision":"allowed"}
{"id":"c","kind":"use","token":"t","decision":"denied"}
{"id":"d","kind":"use","token":"t","decision":"allowed"}
{"id":"e","kind":"use","token":"t","decision":"allow`,
		"2.jsonl": `
{"id":"a","kind":"outcome","status":"ok","stalenessMillis":1500}
{"id":"b","kind":"outcome","status":"refused","stalenessMillis":1}
{"id":"d","kind":"outcome","status":"upstream_error"}
{"id":"f","kind":"use","token":"t","decision":"allowed"}
`,
	} {
		if err := os.WriteFile(filepath.Join(dir, "audit", name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	uses, records, err := readAudit(3, dir)
	if err != nil || records != 8 || len(uses) != 1 {
		t.Fatalf("uses = %v in %d records (err %v), want 1 use in 8", uses, records, err)
	}
	want := Use{Node: 3, Token: "t", ID: "a", Time: time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC), Staleness: 1500 * time.Millisecond}
	if uses[0] != want {
		t.Errorf("use = %+v, want %+v", uses[0], want)
	}
}
