package export

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// inbox is a text buffer that is safe for concurrent use. It captures log output and the records that a fake server receives.
type inbox struct {
	mu   sync.Mutex
	text strings.Builder
}

func (in *inbox) Write(p []byte) (int, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.text.Write(p)
}

func (in *inbox) String() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.text.String()
}

// fixture is an audit log with an export configuration. Most tests trigger each export attempt by calling exporter.deliver,
// instead of waiting for a timer.
type fixture struct {
	*testing.T
	Config
	log inbox
	env map[string]string
}

func newFixture(t *testing.T) *fixture {
	l, err := audit.Open(audit.Config{Dir: t.TempDir(), Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	f := &fixture{T: t}
	logger := slog.New(slog.NewTextHandler(&f.log, nil))
	f.Config = Config{Audit: l, Health: health.New(logger), Logger: logger, Getenv: func(name string) string { return f.env[name] }}
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) write(ids ...string) {
	f.Helper()
	for _, id := range ids {
		f.must(f.Audit.Append(f.Context(), audit.Record{ID: id, Kind: auditrecord.KindUse, Agent: "A"}))
	}
}

// exporter returns the exporter of the first destination in the list.
func (f *fixture) exporter(list string) *exporter {
	f.Helper()
	all, err := parseDestinations(list)
	f.must(err)
	s, err := newSink(f.Config, all[0], all)
	f.must(err)
	f.Cleanup(s.close)
	return newExporter(f.Config, all[0], s)
}

var recordID = regexp.MustCompile(`"id":"(\w+)"`)

func (f *fixture) wantIDs(text, want string) {
	f.Helper()
	var got []string
	for _, m := range recordID.FindAllStringSubmatch(text, -1) {
		got = append(got, m[1])
	}
	if strings.Join(got, " ") != want {
		f.Errorf("the receiver has the records %.200q, want %.200q", strings.Join(got, " "), want)
	}
}

func (f *fixture) wantFile(path, want string) {
	f.Helper()
	text, _ := os.ReadFile(path)
	f.wantIDs(string(text), want)
}

// wantWorst checks that the most severe health condition has the given state, and mentions all the given texts.
func (f *fixture) wantWorst(state health.State, texts ...string) {
	f.Helper()
	got := f.Health.Conditions()[0]
	if got.State != state || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got.Message+got.Remedy, text) }) {
		f.Errorf("got the condition %+v, want %s with %q", got, state, texts)
	}
}

func TestExportRetriesFailuresFlushesOnStopAndResumesAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, dir := newFixture(t), filepath.Join(t.TempDir(), "later")
		path := filepath.Join(dir, "copy.jsonl")
		f.Destinations = "file://" + path
		all, err := Start(f.Config)
		f.must(err)
		f.wantWorst(health.Unknown, "no audit record has been sent")
		f.write("a")
		time.Sleep(time.Hour)
		f.wantWorst(health.Failing, "no such file")
		f.must(os.Mkdir(dir, 0o700))
		time.Sleep(maxBackoff + time.Second)
		f.wantWorst(health.OK)
		f.write("b")
		all.Stop(time.Minute)
		f.wantFile(path, "a b")

		all, err = Start(f.Config)
		f.must(err)
		f.Audit.Note(audit.Record{ID: "c"})
		f.must(f.Audit.Close())
		all.Stop(time.Minute)
		f.wantFile(path, "a b c")
	})
}

func TestStopGivesUpOnAFailingDestinationAndLogsUnexportedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, began := newFixture(t), time.Now()
		f.Destinations = "file://" + t.TempDir()
		all, err := Start(f.Config)
		f.must(err)
		f.write("a")
		all.Stop(time.Minute)
		if took := time.Since(began); took > time.Second || !strings.Contains(f.log.String(), "records that are not exported") {
			t.Errorf("Stop took %s and logged %q, want a quick report of the records that are left", took, f.log.String())
		}
	})
}

func TestBacklogOfAuditRecordsIsExportedInOrder(t *testing.T) {
	f, path := newFixture(t), filepath.Join(t.TempDir(), "copy.jsonl")
	var ids []string
	for i := range 2*maxBatchLines + 1 {
		ids = append(ids, fmt.Sprint(i))
	}
	f.write(ids...)
	f.must(f.exporter("file://" + path).deliver(t.Context()))
	f.wantFile(path, strings.Join(ids, " "))
}

func TestExportResumesFromTheStoredPositionOfTheSameDestination(t *testing.T) {
	const address = "otlp+https://user:old@logs.example"
	for name, c := range map[string]struct {
		storedFor, next, content string
		beyond                   int64
		continues                bool
	}{
		"new password":          {storedFor: "otlp+https://user@logs.example", next: "otlp+https://user:new@logs.example", continues: true},
		"new certificate":       {storedFor: "syslog+tls://logs.example", next: "syslog+tls://logs.example?cert=a&key=b", continues: true},
		"file of version 0.1.0": {storedFor: address, next: address, continues: true},
		"log lost its end":      {storedFor: "file:///x", next: "file:///x", beyond: 500, continues: true},
		"another tenant":        {storedFor: "otlp+https://user@logs.example", next: "otlp+https://other:old@logs.example"},
		"corrupt file":          {storedFor: "file:///x", next: "file:///x", content: "{"},
	} {
		f := newFixture(t)
		f.write("a")
		end := f.Audit.End()
		content := cmp.Or(c.content, fmt.Sprintf(`{"segment":%q,"offset":%d}`, end.Segment, end.Offset+c.beyond))
		f.must(os.WriteFile(string(positionFileOf(f.Audit, c.storedFor)), []byte(content), 0o600))
		all, err := parseDestinations(c.next)
		f.must(err)
		want := audit.Position{}
		if c.continues {
			want = end
		}
		if got, err := loadPosition(f.Audit, all[0]); got != want || (err != nil) != (c.content != "") {
			t.Errorf("%s: the export continues at %v (error %v), want %v", name, got, err, want)
		}
	}
}

func TestDeletionOfUnexportedRecordsByRetentionRaisesAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		e := f.exporter("file://" + filepath.Join(t.TempDir(), "copy.jsonl"))
		f.write("a")
		f.must(e.deliver(t.Context()))
		f.write("b", "c", "d")
		// Wait more than a day, so that the next record starts a new log file and the unexported records are in a file that can expire.
		time.Sleep(25 * time.Hour)
		f.write("e")
		f.must(f.Audit.Compress())
		kept := f.Audit.End().Segment
		deletes := func(p audit.Position) bool { return p.Segment < kept }
		e.reportDeletion(t.Context(), deletes)
		f.wantWorst(health.Warning, "deleted 3 audit records", "(id b) to", "(id d)")

		time.Sleep(lossNotice)
		f.must(e.deliver(t.Context()))
		e.reportDeletion(t.Context(), deletes)
		f.wantWorst(health.OK)
	})
}

func TestAuditExportRefusesToStartWithAnInvalidDestination(t *testing.T) {
	for list, want := range map[string]string{
		"otlp+http:///":                   "needs a host",
		"syslog+udp:///":                  "needs a host",
		"file://x":                        "absolute path",
		"http://user:canary@x":            "begin with",
		"otlp+https://user:canary%@x":     "not a URL",
		"syslog+tls://x?cert=/a":          "both a certificate file and a key file",
		"syslog+tls://x?ca=" + os.DevNull: "holds no PEM",
	} {
		f := newFixture(t)
		f.Destinations = list
		if _, err := Start(f.Config); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s: got %v, want %q without the password", list, err, want)
		}
	}
}

func FuzzParseDestinations(f *testing.F) {
	f.Add("otlp+https://user:password@x/p?key=1, file:///x")
	f.Add("otlp+https://token@x")
	f.Fuzz(func(t *testing.T, list string) {
		all, _ := parseDestinations(list)
		for _, d := range all {
			if strings.Contains(d.name, "?") || (d.url.User != nil && strings.Contains(d.name, "//"+d.url.User.String()+"@")) {
				t.Errorf("the name %q of %q may reveal a secret", d.name, d.text)
			}
		}
	})
}
