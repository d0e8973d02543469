package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
)

// maxSilence is the time without output after which the report says what is running.
const maxSilence = 15 * time.Second

// event is a line of go test -json. See go doc cmd/test2json.
type event struct {
	Action, Package, Test, Output string
}

// packageRun is a package whose tests are running.
type packageRun struct {
	output   []event
	harmless map[string]bool // the tests that were skipped or passed
	failed   map[string]bool // with -count, a test can be in both sets
}

// report prints each package's result as soon as it is known, in the form of go test.
type report struct {
	out      io.Writer
	verbose  bool
	began    time.Time
	silence  *time.Timer
	running  map[string]*packageRun
	passed   int // packages
	failures []string
	skips    []string
}

func newReport(out io.Writer, args []string) *report {
	return &report{
		out: out, verbose: slices.Contains(args, "-v"),
		began: time.Now(), silence: time.NewTimer(maxSilence), running: map[string]*packageRun{},
	}
}

// follow reports on the output of go test -json until that ends.
func (r *report) follow(events io.Reader) {
	lines := make(chan string)
	go func() {
		defer close(lines)
		for reader := bufio.NewReader(events); ; {
			line, err := reader.ReadString('\n')
			lines <- line
			if err != nil {
				return
			}
		}
	}()
	for {
		select {
		case line, open := <-lines:
			if !open {
				r.printSummary()
				return
			}
			r.handleLine(line)
		case <-r.silence.C:
			r.printProgress()
		}
	}
}

func (r *report) handleLine(line string) {
	var e event
	if err := json.Unmarshal([]byte(line), &e); err != nil {
		r.print(line) // a message of the go command
		return
	}
	if e.Package == "" {
		r.print(e.Output) // a message of the compiler
		return
	}
	if r.running[e.Package] == nil {
		r.running[e.Package] = &packageRun{harmless: map[string]bool{}, failed: map[string]bool{}}
	}
	switch p := r.running[e.Package]; e.Action {
	case "output":
		p.output = append(p.output, e)
		if r.verbose {
			r.print(e.Output)
		}
	case "run":
		delete(p.harmless, e.Test)
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.endPackage(p, e)
		} else {
			r.endTest(p, e)
		}
	}
}

func (r *report) endTest(p *packageRun, e event) {
	if e.Action == "fail" {
		p.failed[e.Test] = true
		return
	}
	p.harmless[e.Test] = true
	if e.Action == "skip" && !strings.HasPrefix(e.Test, "Fuzz") { // a fuzz target skips the inputs that do not apply
		r.skips = append(r.skips, fmt.Sprintf("NOT TESTED: %s %s: %s\n", path.Base(e.Package), e.Test, p.lastMessage(e.Test)))
	}
}

func (r *report) endPackage(p *packageRun, e event) {
	delete(r.running, e.Package)
	var text string
	switch e.Action {
	case "pass":
		r.passed++
		if len(p.output) > 0 {
			text = p.output[len(p.output)-1].Output // the line "ok"
		}
	case "fail":
		names := append([]string{e.Package}, slices.Sorted(maps.Keys(p.failed))...)
		r.failures = append(r.failures, "FAILED: "+strings.Join(names, "\n    ")+"\n")
		text = p.failureText()
	}
	if !r.verbose {
		r.print(text)
	}
}

var (
	schedulingLine = regexp.MustCompile(`^=== (RUN|PAUSE|CONT|NAME) `)
	logLine        = regexp.MustCompile(`^\s+\S+\.go:\d+: (.+)`)
)

// failureText returns the output of each test that failed or never ended, and then the package's own. If the process crashed, the report
// of that may count as the output of any test that was running.
func (p *packageRun) failureText() string {
	byTest := map[string][]string{}
	for _, e := range p.output {
		switch {
		case p.harmless[e.Test] && !p.failed[e.Test], schedulingLine.MatchString(e.Output):
		case strings.HasPrefix(e.Output, "--- FAIL: "):
			byTest[e.Test] = slices.Insert(byTest[e.Test], 0, e.Output)
		default:
			byTest[e.Test] = append(byTest[e.Test], e.Output)
		}
	}
	var lines []string
	for _, test := range slices.Sorted(maps.Keys(byTest)) {
		if test == "" {
			continue
		}
		if !p.failed[test] {
			lines = append(lines, "--- UNFINISHED: "+test+"\n")
		}
		lines = append(lines, byTest[test]...)
	}
	return strings.Join(append(lines, byTest[""]...), "")
}

// lastMessage returns the first line of a test's last message. For a skipped test, that is the reason.
func (p *packageRun) lastMessage(test string) string {
	for _, e := range slices.Backward(p.output) {
		if match := logLine.FindStringSubmatch(e.Output); e.Test == test && match != nil {
			return match[1]
		}
	}
	return "skipped"
}

func (r *report) printProgress() {
	var running []string
	for _, name := range slices.Sorted(maps.Keys(r.running)) {
		p := r.running[name]
		running = append(running, fmt.Sprintf("%s (tests done: %d)", path.Base(name), len(p.harmless)+len(p.failed)))
	}
	r.print(fmt.Sprintf("... \t%s: %s\n", r.elapsed(), cmp.Or(strings.Join(running, ", "), "compiling")))
}

func (r *report) printSummary() {
	for _, name := range slices.Sorted(maps.Keys(r.running)) { // go test was interrupted
		r.endPackage(r.running[name], event{Action: "fail", Package: name})
	}
	r.print(strings.Join(slices.Concat(r.skips, r.failures), ""))
	r.print(fmt.Sprintf("Packages: %d passed, %d failed, in %s\n", r.passed, len(r.failures), r.elapsed()))
}

func (r *report) elapsed() time.Duration { return time.Since(r.began).Round(time.Second) }

func (r *report) print(text string) {
	if text != "" {
		fmt.Fprint(r.out, text)
		r.silence.Reset(maxSilence)
	}
}
