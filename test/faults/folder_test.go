//go:build faults

package faults

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const findingsFile = "findings.txt"

// epilogue collects the log folder and the violations of each failed test. TestMain prints it last, so that it is easy
// to find in long output.
var epilogue = NewFindings()

// workFolder creates a temporary folder for the nodes' data and logs. The folder is kept if the test fails or FAULTS_DIR is set.
func workFolder(t *testing.T) string {
	t.Helper()
	base := os.Getenv("FAULTS_DIR")
	dir, err := os.MkdirTemp(base, "faults-")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the nodes' logs are in %s", dir) // The path is logged now, because no cleanup runs after a timeout.
	t.Cleanup(func() {
		if t.Failed() {
			printLogEnds(t, dir)
			// The error is ignored, because only tests that started a cluster have this file.
			findings, _ := os.ReadFile(filepath.Join(dir, findingsFile))
			epilogue.Add("failed tests", "%s: the nodes' logs are kept in %s\n%s", t.Name(), dir, findings)
		} else if base == "" {
			if err := os.RemoveAll(dir); err != nil {
				t.Error(err)
			}
		}
	})
	return dir
}

// printLogEnds prints the last lines of each node's log, because CI machines keep only the test's output.
func printLogEnds(t *testing.T, dir string) {
	const shown = 30
	names, _ := fs.Glob(os.DirFS(dir), "*.log") // Glob fails only for an invalid pattern.
	for _, name := range names {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Log(err)
			continue
		}
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		t.Logf("the end of %s:\n%s", name, strings.Join(lines[max(0, len(lines)-shown):], "\n"))
	}
}
