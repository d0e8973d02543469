//go:build interop

package interop

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// check is the result of one assertion of the MCP conformance suite, as stored in the suite's result files.
type check struct {
	ID      string `json:"id"`
	Status  string `json:"status"` // SUCCESS, FAILURE, WARNING, INFO or SKIPPED
	Message string `json:"errorMessage"`
	Details struct {
		ClientID string `json:"actualClientId"`
	} `json:"details"`
}

// report holds the results of a run of the MCP conformance suite, by scenario.
type report struct {
	checks map[string][]check
	// conforms is set if the conformance suite exited with 0, which means that no required scenario failed.
	conforms bool
}

var resultFolder = regexp.MustCompile(`^server-(.+)-\d{4}-\d\d-\d\dT[0-9-]+Z$`)

// suite tests the server at url with the conformance scenarios that the given MCP revision requires.
func suite(t *testing.T, revision era, url string) report {
	t.Helper()
	return serverSuite(t, url, "--requirements", string(revision))
}

// serverSuite runs the MCP conformance suite against the server at url. choice holds the flags that select the scenarios.
func serverSuite(t *testing.T, url string, choice ...string) report {
	t.Helper()
	out := t.TempDir()
	args := append([]string{"server", "--url", url, "-o", out}, choice...)
	printed, err := run(t, nil, nodeModules(t, ".bin/conformance"), args...)
	folders, readErr := os.ReadDir(out)
	if readErr != nil || len(folders) == 0 {
		t.Fatalf("the conformance suite left no results (%v); it printed:\n%s", readErr, tail(printed, 40))
	}
	r := report{checks: map[string][]check{}, conforms: err == nil}
	for _, folder := range folders {
		name := resultFolder.FindStringSubmatch(folder.Name())
		if name == nil {
			t.Fatalf("result folder %q has no scenario in its name", folder.Name())
		}
		data, err := os.ReadFile(filepath.Join(out, folder.Name(), "checks.json"))
		if err != nil {
			t.Fatal(err)
		}
		var checks []check
		if err := json.Unmarshal(data, &checks); err != nil {
			t.Fatalf("decode the results in %s: %v", folder.Name(), err)
		}
		r.checks[name[1]] = checks
	}
	return r
}

// scored lists the conformance scenarios that a server must pass for the given MCP revision.
func scored(t *testing.T, revision era) []string {
	t.Helper()
	data, err := os.ReadFile(nodeModules(t, filepath.Join("@modelcontextprotocol/conformance/requirements", string(revision)+".yaml")))
	if err != nil {
		t.Fatal(err)
	}
	var requirements struct {
		Server []string `yaml:"server"`
	}
	if err := yaml.Unmarshal(data, &requirements); err != nil {
		t.Fatal(err)
	}
	if len(requirements.Server) == 0 {
		t.Fatalf("the requirements of %s list no server scenario", revision)
	}
	return requirements.Server
}

// with returns those checks of a conformance scenario that have the given status, such as "FAILURE".
func (r report) with(scenario, status string) []check {
	return slices.DeleteFunc(slices.Clone(r.checks[scenario]), func(c check) bool { return c.Status != status })
}

// hasPassed reports whether a scenario has at least one successful check and no failed one.
func (r report) hasPassed(scenario string) bool {
	return len(r.with(scenario, "SUCCESS")) > 0 && len(r.with(scenario, "FAILURE")) == 0
}

func (r report) totals() (passed, failed int) {
	for scenario := range r.checks {
		passed += len(r.with(scenario, "SUCCESS"))
		failed += len(r.with(scenario, "FAILURE"))
	}
	return passed, failed
}

// lost lists the conformance checks that passed in this report but not in the other report.
func (r report) lost(other report) []string {
	var lost []string
	for _, scenario := range slices.Sorted(maps.Keys(r.checks)) {
		remaining := map[string]int{}
		for _, c := range other.with(scenario, "SUCCESS") {
			remaining[c.ID]++
		}
		for _, c := range r.with(scenario, "SUCCESS") {
			remaining[c.ID]--
			if remaining[c.ID] < 0 {
				lost = append(lost, fmt.Sprintf("%s: %s%s", scenario, c.ID, other.message(scenario, c.ID)))
			}
		}
	}
	return lost
}

// about returns the part of the report for the scenarios whose names begin with prefix.
func (r report) about(prefix string) report {
	part := maps.Clone(r.checks)
	maps.DeleteFunc(part, func(scenario string, _ []check) bool { return !strings.HasPrefix(scenario, prefix) })
	return report{checks: part}
}

// settle fails the test if a conformance check passes without the gateway, but not through it.
func settle(t *testing.T, direct, through report) {
	t.Helper()
	passed, failed := direct.totals()
	if passed == 0 {
		t.Fatal("no check passes without the gateway, so the comparison proves nothing")
	}
	t.Logf("direct: %d checks passed, %d failed", passed, failed)
	passed, failed = through.totals()
	t.Logf("through: %d checks passed, %d failed", passed, failed)
	if lost := direct.lost(through); len(lost) > 0 {
		t.Errorf("these checks pass without the gateway but fail through it:\n%s", strings.Join(lost, "\n"))
	}
}

func (r report) message(scenario, id string) string {
	for _, c := range r.checks[scenario] {
		if c.ID == id && c.Message != "" {
			return ": " + c.Message
		}
	}
	return ""
}

// failures describes what failed in a scenario.
func (r report) failures(scenario string) string {
	var text []string
	for _, c := range r.with(scenario, "FAILURE") {
		text = append(text, c.ID+": "+c.Message)
	}
	if len(r.checks[scenario]) == 0 {
		text = append(text, "not run")
	}
	return strings.Join(text, "; ")
}

func TestReportFindsConformanceChecksThatPassDirectlyButNotThroughTheGateway(t *testing.T) {
	t.Parallel()
	ok, bad, info := check{ID: "a", Status: "SUCCESS"}, check{ID: "a", Status: "FAILURE", Message: "broken"}, check{ID: "a", Status: "INFO"}
	direct := report{checks: map[string][]check{"s": {ok, ok, info}}}
	tests := map[string]struct {
		through []check
		passed  bool
		lost    []string
	}{
		"the same":             {[]check{ok, ok, info}, true, nil},
		"more than directly":   {[]check{ok, ok, ok}, true, nil},
		"one check fails":      {[]check{ok, bad}, false, []string{"s: a: broken"}},
		"one check not made":   {[]check{ok}, true, []string{"s: a"}},
		"scenario not run":     {nil, false, []string{"s: a", "s: a"}},
		"nothing was verified": {[]check{info}, false, []string{"s: a", "s: a"}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			through := report{checks: map[string][]check{"s": test.through}}
			if got := through.hasPassed("s"); got != test.passed {
				t.Errorf("hasPassed is %v, want %v", got, test.passed)
			}
			if got := direct.lost(through); !slices.Equal(got, test.lost) {
				t.Errorf("lost %q, want %q", got, test.lost)
			}
		})
	}
}
