package report

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/load"
)

func sample(t *testing.T) *Report {
	t.Helper()
	o := &load.Outcome{
		Requests: 100, Took: 2 * time.Second, Latency: load.NewHistogram(), Failures: map[string]int64{"status 503": 10},
		Seconds: []load.Second{{At: time.Second, Requests: 50}, {At: 2 * time.Second, Requests: 50, Failures: 10}},
	}
	for i := range 90 {
		if err := o.Latency.RecordValue(int64(1000 + 10*i)); err != nil {
			t.Fatal(err)
		}
	}
	r := NewRun("calls", "a <gateway>", o)
	r.CPU, r.Events = 200*time.Microsecond, []Event{{time.Second, "leader killed"}}
	return &Report{
		Machine: Machine{System: "linux/amd64", Cores: 2, Go: "go"}, Runs: []*Run{r, r},
		Tables: []*Table{{Title: "T", Columns: []string{"A"}, Rows: [][]string{{"cell"}}}},
		Goals:  []Goal{{Name: "fast", Want: "1x", Figure: "2x", Because: "garbage"}}, Notes: []string{"a warning"},
	}
}

func TestReportIsWrittenAsJSONBenchstatAndHTML(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	if err := Prepare(dir); err != nil {
		t.Fatal(err)
	}
	r := sample(t)
	if err := r.Write(dir); err != nil {
		t.Fatal(err)
	}
	for name, wants := range map[string][]string{
		"report.json":   {`"perSecond": 45`, `"leader killed"`},
		"benchstat.txt": {"BenchmarkCalls/target=a-<gateway>\t100\t", "200000 cpu-ns/request"},
		"report.html":   {"a &lt;gateway&gt;", "<polyline", "leader killed", "not met: garbage", "a warning", "cell"},
	} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range wants {
			if !strings.Contains(string(text), want) {
				t.Errorf("%s has no %q:\n%s", name, want, text)
			}
		}
		if strings.Contains(string(text), "ZgotmplZ") || strings.Contains(string(text), "NaN") {
			t.Errorf("%s contains NaN or a value that the template refused", name)
		}
	}
	var out bytes.Buffer
	if err := r.Print(&out); err != nil || !strings.Contains(out.String(), "not met: garbage") {
		t.Errorf("Print = %v, want output that explains the missed goal:\n%s", err, out.String())
	}
	var again Report
	text, err := os.ReadFile(filepath.Join(dir, "report.json"))
	if err != nil || json.Unmarshal(text, &again) != nil || len(again.Runs) != 2 {
		t.Errorf("read report.json: error %v, content %+v; want two runs", err, again)
	}
}

func TestUnwritableReportPathIsAnError(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Prepare(filepath.Join(file, "x")); err == nil || !strings.Contains(err.Error(), "report") {
		t.Errorf("Prepare = %v, want an error about the report", err)
	}
	if err := sample(t).Write(file); err == nil {
		t.Error("Write succeeded although its directory is a file")
	}
}

func TestMedianReturnsTheMiddleValue(t *testing.T) {
	runs := []*Run{{PerSecond: 9}, {PerSecond: 1}, {PerSecond: 4}, {PerSecond: 2}}
	if got := Median(runs, PerSecond); got != 3 {
		t.Errorf("the median of four runs is %v, want 3", got)
	}
	if got := Median(runs[:3], PerSecond); got != 4 {
		t.Errorf("the median of three runs is %v, want 4", got)
	}
	if Median(nil, PerSecond) != 0 {
		t.Error("Median of no runs is not 0")
	}
}

func TestRatioOfTwoBenchmarkTargetsIsUnaffectedWhenTheMachineSlowsDown(t *testing.T) {
	r := &Report{}
	for _, slow := range []float64{1, 10, 100} {
		r.Runs = append(r.Runs, &Run{Scenario: "s", Target: "a", PerSecond: 3 * slow}, &Run{Scenario: "s", Target: "b", PerSecond: 2 * slow})
	}
	// This last round measured only the target "a", as if the benchmark had been interrupted. The ratio of "a" to "b" must ignore it.
	r.Runs = append(r.Runs, &Run{Scenario: "s", Target: "a", PerSecond: 1000})
	if got := r.Ratio("s", "a", "b", PerSecond); got != 1.5 {
		t.Errorf("Ratio = %v, want 1.5", got)
	}
	if got := r.Ratio("s", "a", "c", PerSecond); got != 0 {
		t.Errorf("Ratio to a missing subject = %v, want 0", got)
	}
}

func TestBenchmarkReportCanIncludeTheResultsOfAnotherProcess(t *testing.T) {
	dir, theirs := t.TempDir(), sample(t)
	theirs.Tables = []*Table{{Title: "latency"}}
	theirs.Goals = []Goal{{Name: "upload"}}
	theirs.Notes = []string{"theirs"}
	ours := &Report{Notes: []string{"ours"}}
	if err := ours.Include(dir); err == nil {
		t.Error("Include of a folder without a report succeeded, want an error")
	}
	if err := theirs.Write(dir); err != nil {
		t.Fatal(err)
	}
	if err := ours.Include(dir); err != nil {
		t.Fatal(err)
	}
	if len(ours.Runs) != len(theirs.Runs) || len(ours.Tables) != 1 || len(ours.Goals) != 1 || strings.Join(ours.Notes, " ") != "ours theirs" {
		t.Errorf("got %+v, want the runs, table, goal and note of %+v after its own", ours, theirs)
	}
}
