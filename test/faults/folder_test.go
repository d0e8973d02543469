//go:build faults

package faults

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// keptFolders has a line for each failed test. TestMain prints them last, where they are not buried in the output of later tests.
var keptFolders []string

// workFolder makes a folder that stays if the test fails.
func workFolder(t *testing.T) string {
	t.Helper()
	base := os.Getenv("FAULTS_DIR")
	dir, err := os.MkdirTemp(base, "faults-")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the nodes' logs are in %s", dir) // no cleanup runs after a timeout
	t.Cleanup(func() {
		if t.Failed() {
			printLogEnds(t, dir)
			keptFolders = append(keptFolders, fmt.Sprintf("%s failed: the nodes' logs are kept in %s", t.Name(), dir))
		} else if base == "" {
			if err := os.RemoveAll(dir); err != nil {
				t.Error(err)
			}
		}
	})
	return dir
}

// printLogEnds serves machines, such as those of CI, of which only the output outlasts the run.
func printLogEnds(t *testing.T, dir string) {
	const shown = 30
	names, _ := fs.Glob(os.DirFS(dir), "*.log") // the pattern is valid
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
