package export

import (
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

func TestExportSkipsAndReportsDamagedRecords(t *testing.T) {
	const record = `{"id":"old"}` + "\n"
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	if _, err := w.Write([]byte(record)); errors.Join(err, w.Close()) != nil {
		t.Fatal("cannot compress a record")
	}
	for name, c := range map[string]struct{ suffix, content, want string }{
		"cut short":    {".jsonl.gz", packed.String()[:packed.Len()-2], "old new"},
		"empty":        {".jsonl.gz", "", "new"},
		"garbled line": {".jsonl", "\x00}\n" + record, "old new"},
	} {
		t.Run(name, func(t *testing.T) {
			f, path := newFixture(t), filepath.Join(t.TempDir(), "copy")
			f.must(os.WriteFile(filepath.Join(f.Audit.Dir, "19991231"+c.suffix), []byte(c.content), 0o600))
			f.write("new")
			f.must(f.exporter("file://" + path).deliver(t.Context()))
			f.wantFile(path, c.want)
			f.wantWorst(health.Warning, "skipped", "19991231")
		})
	}
}

func TestExportSendsAnUncleanStopRecordAfterACrashHasLostAuditRecords(t *testing.T) {
	f, path := newFixture(t), filepath.Join(t.TempDir(), "copy")
	f.write("lost")
	f.must(f.exporter("file://" + path).deliver(t.Context()))
	f.must(os.Truncate(filepath.Join(f.Audit.Dir, f.Audit.End().Segment+".jsonl"), 0))
	restarted, err := audit.Open(f.Audit.Config)
	f.must(err)
	defer restarted.Close()
	f.Audit = restarted
	f.must(f.exporter("file://" + path).deliver(t.Context()))
	if text, _ := os.ReadFile(path); !strings.Contains(string(text), audit.ChangeUncleanStop) {
		t.Errorf("the receiver has %s, want the record of the unclean stop", text)
	}
}

func TestFileExportTerminatesAnIncompleteLastLineBeforeAppending(t *testing.T) {
	for before, want := range map[string]string{"": "{}\n", "{}\n": "{}\n{}\n", `{"ti`: "{\"ti\n{}\n"} {
		path := filepath.Join(t.TempDir(), "copy")
		if err := os.WriteFile(path, []byte(before), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := file{path: path}.send(t.Context(), [][]byte{[]byte("{}")})
		if got, _ := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("after %q, the file holds %q (err %v), want %q", before, got, err, want)
		}
	}
}
