package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
)

func TestPackagedProgramLoadTestsTheDemo(t *testing.T) {
	if !isolated(t) {
		return
	}
	r := root(t.TempDir())
	_, data := openDeb(t, built(t, "sallyport_*_linux_"+runtime.GOARCH+".deb"))
	r.unpack(t, data)
	program := r.path("/usr/bin/sallyport")
	t.Setenv("HOME", t.TempDir())
	t.Chdir(startDemo(t, program))
	bench := func(args string) *exec.Cmd {
		return exec.Command(program, strings.Fields("bench --data-dir node --token-file finance.token --calls 20 "+args)...)
	}
	for _, era := range []string{"modern", "legacy"} {
		for _, protocol := range []string{"h1", "h2", "h3"} {
			out := run(t, bench("accounting/query_ledger account=travel limit=5 --era "+era+" --protocol "+protocol))
			wantText(t, out, "The tool really runs", " 20, or ", "P99", "The gateway took")
		}
	}
	out, err := bench("accounting/write_transaction account=travel amount=-1 memo=test").CombinedOutput()
	if err == nil {
		t.Error("a load of denied calls exited with 0, want 1")
	}
	wantText(t, string(out), "20 failed: denied (1001)")
}

// startDemo runs the demo until the test ends. It returns the demo's directory once the tour is over.
func startDemo(t *testing.T, program string) string {
	demo := exec.Command(program, "demo")
	demo.Stderr = os.Stderr
	stdout, err := demo.StdoutPipe()
	check(t, err)
	check(t, demo.Start())
	t.Cleanup(func() {
		check(t, demo.Process.Signal(os.Interrupt))
		check(t, demo.Wait())
	})
	var printed strings.Builder
	for lines := bufio.NewScanner(io.TeeReader(stdout, &printed)); lines.Scan(); {
		if dir, ok := strings.CutPrefix(strings.TrimSpace(lines.Text()), "cd "); ok {
			go io.Copy(io.Discard, stdout)
			return dir
		}
	}
	t.Fatalf("the demo did not name its directory:\n%s", &printed)
	return ""
}
