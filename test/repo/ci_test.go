package repo

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestCIScriptRunsTheChosenSectionsAndReportsTheirFailures(t *testing.T) {
	for _, test := range []struct {
		args, failingTargets string
		status               int
		results, says        string
	}{
		{"quick", "", 0, "format passed, test passed, long passed, check passed", "release: not chosen"},
		{"quick", "test check", 1, "format passed, test FAILED", "long: not reached"},
		{"quick", "test", 1, "format passed, test FAILED", ".ci/run --keep-going test long check\n"},
		{"--keep-going quick", "test check", 1, "format passed, test FAILED, long passed, check FAILED", ".ci/run --keep-going test check\n"},
		{"race format --keep-going", "", 0, "format passed, race passed", "race: a gap in test-race"},
		{"release", "check-modules", 1, "release FAILED", ".ci/run --keep-going release\n"},
		{"--list", "", 0, "", "format test long vulncheck faults interop check race dist upgrade\n"},
		{"format quik", "", 2, "", `there is no section "quik"`},
	} {
		out, status := runCIScript(t, test.args, test.failingTargets)
		_, summary, _ := strings.Cut(out, "=== results")
		var results []string
		for _, row := range regexp.MustCompile(`(?m)^(\w+) +(passed|FAILED) `).FindAllStringSubmatch(summary, -1) {
			results = append(results, row[1]+" "+row[2])
		}
		if status != test.status || strings.Join(results, ", ") != test.results || !strings.Contains(out, test.says) {
			t.Errorf("%s: got status %d, want %d, the results %q and %q in:\n%s", test.args, status, test.status, test.results, test.says, out)
		}
	}
}

// runCIScript runs a copy of .ci/run with stand-ins for the programs that it calls. make fails if its first target is among failingTargets.
func runCIScript(t *testing.T, args, failingTargets string) (output string, status int) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip(".ci/run needs bash")
	}
	script, err := os.ReadFile(filepath.Join(root, ".ci/run"))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, text := range map[string]string{
		"run":     string(script),
		"apt-get": "#!/bin/sh\n",
		"git":     "#!/bin/sh\n",
		"make":    "#!/bin/sh\necho \"NOT TESTED: a gap in $1\"\ncase ' " + failingTargets + " ' in *\" $1 \"*) exit 2;; esac\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	run := exec.CommandContext(t.Context(), "bash", append([]string{filepath.Join(dir, "run")}, strings.Fields(args)...)...)
	run.Env = append(run.Environ(), "PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	out, err := run.CombinedOutput()
	if run.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), run.ProcessState.ExitCode()
}
