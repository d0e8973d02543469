package demo

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A script that prints its arguments stands in for the program.
func TestMakeDemoExitsAfterTheTourWithoutATerminal(t *testing.T) {
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "bin"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "bin/sallyport"), []byte("#!/bin/sh\necho \"$@\"\nexit $STATUS\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	run := func(status string) (string, error) {
		c := exec.CommandContext(t.Context(), "make", "-f", filepath.Join(root, "Makefile"), "-I", root, "--old-file=build", "demo")
		c.Dir = dir
		c.Env = []string{"PATH=" + os.Getenv("PATH"), "STATUS=" + status}
		out, err := c.Output()
		return string(out), err
	}
	if out, err := run("0"); err != nil || !strings.HasPrefix(out, "demo --exit\n") || !strings.HasSuffix(out, ": bin/sallyport demo\n") {
		t.Errorf("make demo printed %q (err %v), want a run with --exit, and then the command that keeps running", out, err)
	}
	if _, err := run("1"); err == nil {
		t.Error("make demo succeeded although the tour failed")
	}
}
