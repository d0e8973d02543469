//go:build faults

package faults

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// shell returns a process that runs a shell script instead of a node.
func shell(t *testing.T, script string) *process {
	t.Helper()
	network, err := newProxies(0)
	if err != nil {
		t.Fatal(err)
	}
	return &process{
		name: "shell", program: "/bin/sh", first: []string{"-c", script}, again: []string{"-c", "echo again; " + script},
		network: network, logPath: filepath.Join(t.TempDir(), "log"), findings: NewFindings(),
	}
}

func (p *process) waitForLog(t *testing.T, text string) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(5 * time.Millisecond) {
		log, err := os.ReadFile(p.logPath)
		if err == nil && strings.Contains(string(log), text) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %q in the log %q (err %v)", text, log, err)
		}
	}
}

func TestProcessCanBeKilledPausedAndRestarted(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	p := shell(t, "echo up; exec sleep 1000")
	for range 2 { // Starting a process that already runs must have no effect.
		if err := p.start(); err != nil {
			t.Fatal(err)
		}
	}
	p.waitForLog(t, "\nup\n")
	if err := p.pause(); err != nil {
		t.Fatal(err)
	}
	if err := p.resume(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := p.kill(); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.start(); err != nil {
		t.Fatal(err)
	}
	p.waitForLog(t, "again\nup\n")
	if err := p.close(); err != nil {
		t.Fatal(err)
	}
	if lines := p.findings.Lines(); len(lines) > 0 || len(p.findCrashes()) > 0 || p.started != 2 {
		t.Errorf("findings = %q, crashes = %q, %d starts; want none, none and 2", lines, p.findCrashes(), p.started)
	}
}

// The harness must record a failure when a node's process exits by itself, and must restart the process as a supervisor would.
func TestHarnessReportsAndRestartsAProcessThatExitsUnexpectedly(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	p := shell(t, "echo 'panic: oh'; exit 3")
	p.again = []string{"-c", "echo stays; exec sleep 1000"}
	if err := p.start(); err != nil {
		t.Fatal(err)
	}
	p.waitForLog(t, "\nstays\n")
	if err := p.close(); err != nil {
		t.Fatal(err)
	}
	lines := strings.Join(p.findings.Lines(), "\n")
	if !strings.Contains(lines, "exit status 3") || !strings.Contains(lines, "panic: oh") || len(p.findCrashes()) != 1 || p.hasGivenUp() {
		t.Errorf("got the findings %q and the crashes %q, want exit status 3 and one panic", lines, p.findCrashes())
	}
}
