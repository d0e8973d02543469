// Package report collects benchmark results, and writes them as text, HTML, JSON and benchstat input.
package report

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/load"
)

// Report holds all results of one invocation.
type Report struct {
	Began   time.Time `json:"began"`
	Machine Machine   `json:"machine"`
	Runs    []*Run    `json:"runs"`
	Tables  []*Table  `json:"tables,omitempty"`
	Goals   []Goal    `json:"goals,omitempty"`
	// Notes are warnings, and explanations of skipped measurements.
	Notes []string `json:"notes,omitempty"`
}

// Machine describes the hardware and software that ran the benchmark.
type Machine struct {
	System string `json:"system"`
	Cores  int    `json:"cores"`
	CPU    string `json:"cpu,omitempty"`
	Go     string `json:"go"`
}

// Run is one measurement of one target.
type Run struct {
	Scenario string        `json:"scenario"` // the name of the load
	Target   string        `json:"target"`
	Took     time.Duration `json:"took"` // in nanoseconds, like all durations in the report
	Requests int64         `json:"requests"`
	// PerSecond counts the requests that succeeded.
	PerSecond float64 `json:"perSecond"`
	// Latency has the percentiles of the requests that succeeded.
	Latency  []Percentile     `json:"latency"`
	Failures map[string]int64 `json:"failures,omitempty"`
	Late     int64            `json:"late,omitempty"` // requests that started behind schedule
	// CPU is the target's CPU time per successful request, or 0 if it is unknown.
	CPU time.Duration `json:"cpu,omitempty"`
	// Memory is the target's peak resident memory, and MemoryBefore its memory when the load started, in bytes.
	Memory       int64         `json:"memory,omitempty"`
	MemoryBefore int64         `json:"memoryBefore,omitempty"`
	Seconds      []load.Second `json:"seconds"`
	Events       []Event       `json:"events,omitempty"`
}

// Percentile is one point of a latency distribution.
type Percentile struct {
	Percent float64       `json:"percent"`
	Took    time.Duration `json:"took"`
}

// Event marks a moment in a run, such as a leader's failure.
type Event struct {
	At   time.Duration `json:"at"`
	What string        `json:"what"`
}

// Table holds results that are not request measurements.
type Table struct {
	Title   string     `json:"title"`
	Columns []string   `json:"columns"`
	Rows    [][]string `json:"rows"`
}

// Goal is a performance target with its measured result.
type Goal struct {
	Name   string `json:"name"`
	Want   string `json:"want"`
	Figure string `json:"figure"`
	Met    bool   `json:"met"`
	// Because explains why the goal was missed.
	Because string `json:"because,omitempty"`
}

var percents = []float64{0, 10, 25, 50, 75, 90, 95, 99, 99.9, 99.99, 100}

// NewRun summarizes the outcome of a load.
func NewRun(scenario, target string, o *load.Outcome) *Run {
	r := &Run{Scenario: scenario, Target: target, Took: o.Took, Requests: o.Requests, Failures: o.Failures, Late: o.Late, Seconds: o.Seconds}
	r.PerSecond = float64(o.Requests-o.Failed()) / o.Took.Seconds()
	for _, p := range percents {
		r.Latency = append(r.Latency, Percentile{p, time.Duration(o.Latency.ValueAtQuantile(p)) * time.Microsecond})
	}
	return r
}

// Failed returns the total number of failed requests.
func (r *Run) Failed() (n int64) {
	for _, some := range r.Failures {
		n += some
	}
	return n
}

// At returns the latency at a recorded percentile, or 0 for any other.
func (r *Run) At(percent float64) time.Duration {
	for _, p := range r.Latency {
		if p.Percent == percent {
			return p.Took
		}
	}
	return 0
}

// Of returns a target's runs of a scenario, in order.
func (r *Report) Of(scenario, target string) (runs []*Run) {
	for _, one := range r.Runs {
		if one.Scenario == scenario && one.Target == target {
			runs = append(runs, one)
		}
	}
	return runs
}

// Median returns the median of a figure over runs, or 0 if there are none.
func Median(runs []*Run, figure func(*Run) float64) float64 {
	var all []float64
	for _, r := range runs {
		all = append(all, figure(r))
	}
	return middle(all)
}

// Median returns the median of a figure over a target's runs in a scenario.
func (r *Report) Median(scenario, target string, figure func(*Run) float64) float64 {
	var all []float64
	for _, run := range r.Of(scenario, target) {
		all = append(all, figure(run))
	}
	return middle(all)
}

// Ratio compares a figure, such as CPU, between two targets: it divides the value for `of` by the value for `to`, or returns 0 without
// data. It takes the median of the ratios within each round, because the load on a shared machine changes between rounds.
func (r *Report) Ratio(scenario, of, to string, figure func(*Run) float64) float64 {
	ours, theirs := r.Of(scenario, of), r.Of(scenario, to)
	var all []float64
	for i := range min(len(ours), len(theirs)) {
		if other := figure(theirs[i]); other > 0 {
			all = append(all, figure(ours[i])/other)
		}
	}
	return middle(all)
}

func middle(all []float64) float64 {
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2
}

// PerSecond returns a run's throughput. Like CPU and Latency, it can be passed to Median and Ratio.
func PerSecond(r *Run) float64 { return r.PerSecond }

// CPU returns the target's CPU time per request, in microseconds.
func CPU(r *Run) float64 { return float64(r.CPU) / 1e3 }

// Latency returns the figure for a latency percentile, in microseconds.
func Latency(percent float64) func(*Run) float64 {
	return func(r *Run) float64 { return float64(r.At(percent)) / 1e3 }
}

// groups groups the runs by scenario and target, in order of first appearance.
func (r *Report) groups() (groups [][]*Run) {
	seen := map[[2]string]int{}
	for _, one := range r.Runs {
		key := [2]string{one.Scenario, one.Target}
		i, ok := seen[key]
		if !ok {
			i = len(groups)
			seen[key], groups = i, append(groups, nil)
		}
		groups[i] = append(groups[i], one)
	}
	return groups
}

// Print writes the medians of the runs, the tables and the goals as text.
func (r *Report) Print(out io.Writer) error {
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	if groups := r.groups(); len(groups) > 0 {
		fmt.Fprintln(t, "SCENARIO\tTARGET\tROUNDS\tREQUESTS/s\tp50\tp99\tCPU/REQUEST\tFAILED")
		for _, g := range groups {
			failed := int64(0)
			for _, one := range g {
				failed += one.Failed()
			}
			cpu := "-"
			if c := Median(g, CPU); c > 0 {
				cpu = fmt.Sprintf("%.0f us", c)
			}
			fmt.Fprintf(
				t, "%s\t%s\t%d\t%.0f\t%s\t%s\t%s\t%d\n", g[0].Scenario, g[0].Target, len(g), Median(g, PerSecond), millis(Median(g, Latency(50))),
				millis(Median(g, Latency(99))), cpu, failed,
			)
		}
	}
	for _, table := range r.Tables {
		fmt.Fprintf(t, "\n%s\n%s\n", table.Title, strings.Join(table.Columns, "\t"))
		for _, row := range table.Rows {
			fmt.Fprintln(t, strings.Join(row, "\t"))
		}
	}
	if len(r.Goals) > 0 {
		fmt.Fprintln(t, "\nGOAL\tWANTED\tFIGURE\t")
		for _, g := range r.Goals {
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", g.Name, g.Want, g.Figure, g.verdict())
		}
	}
	for _, n := range r.Notes {
		fmt.Fprintf(t, "\n%s\n", n)
	}
	return t.Flush()
}

func (g *Goal) verdict() string {
	switch {
	case g.Met:
		return "met"
	case g.Because != "":
		return "not met: " + g.Because
	}
	return "not met"
}

func millis(micros float64) string { return fmt.Sprintf("%.2f ms", micros/1000) }

// Failures sums the failures of all runs by class.
func (r *Report) Failures() map[string]int64 {
	all := map[string]int64{}
	for _, one := range r.Runs {
		for class, n := range one.Failures {
			all[class] += n
		}
	}
	return all
}

// Benchstat writes the runs as benchmark results, which golang.org/x/perf/cmd/benchstat compares.
func (r *Report) Benchstat(out io.Writer) error {
	word := strings.NewReplacer(" ", "-", "/", "-", ",", "")
	if _, err := fmt.Fprintf(out, "goos: %s\ncpu: %s\n", r.Machine.System, r.Machine.CPU); err != nil {
		return err
	}
	for _, one := range r.Runs {
		_, err := fmt.Fprintf(out, "Benchmark%s/target=%s\t%d\t%.0f p50-ns\t%.0f p99-ns\t%.1f requests/s\t%d cpu-ns/request\n",
			word.Replace(strings.ToUpper(one.Scenario[:1])+one.Scenario[1:]), word.Replace(one.Target), max(one.Requests, 1), float64(one.At(50)),
			float64(one.At(99)), one.PerSecond, one.CPU.Nanoseconds())
		if err != nil {
			return err
		}
	}
	return nil
}

// Files are the names of the files that Write creates.
var Files = []string{"report.json", "benchstat.txt", "report.html"}

// Prepare creates the report's directory and checks that it has space, so that a run of hours does not fail at the end.
func Prepare(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create the folder for the report: %w", err)
	}
	const room = 1 << 20
	probe := filepath.Join(dir, ".room")
	err := os.WriteFile(probe, make([]byte, room), 0o600)
	if err = errors.Join(err, os.Remove(probe)); err != nil {
		return fmt.Errorf("the report cannot be written to %s: %w", dir, err)
	}
	return nil
}

// Write writes the report files to dir. Each is replaced atomically, so a failure keeps the earlier file.
func (r *Report) Write(dir string) error {
	writers := []func(io.Writer) error{
		func(w io.Writer) error {
			e := json.NewEncoder(w)
			e.SetIndent("", "  ")
			return e.Encode(r)
		},
		r.Benchstat, r.HTML,
	}
	for i, name := range Files {
		write := func(f *os.File) error { return errors.Join(writers[i](f), f.Chmod(0o644)) }
		if err := durable.Replace(filepath.Join(dir, name), write); err != nil {
			return fmt.Errorf("write the report: %w", err)
		}
	}
	return nil
}

// Include adds the results of the report that another process has written to dir.
func (r *Report) Include(dir string) error {
	text, err := os.ReadFile(filepath.Join(dir, Files[0]))
	if err != nil {
		return fmt.Errorf("read a report: %w", err)
	}
	var other Report
	if err := json.Unmarshal(text, &other); err != nil {
		return fmt.Errorf("read the report in %s: %w", dir, err)
	}
	r.Runs, r.Tables = append(r.Runs, other.Runs...), append(r.Tables, other.Tables...)
	r.Goals, r.Notes = append(r.Goals, other.Goals...), append(r.Notes, other.Notes...)
	return nil
}
