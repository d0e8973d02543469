//go:build unix

package gossip

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

func TestGossipReportsAPausedNodeAsAliveAgainAfterItResumes(t *testing.T) {
	a := startNode(t, "a")
	child := startPaused(t, a.Addr())
	up := untilState(t, a, "paused", Alive)
	a.set(func() { a.peers = []string{up.Addr} })
	child.signal(t, syscall.SIGSTOP)
	dead := untilState(t, a, "paused", Dead)
	poll(t, "the end of gossip to the dead node", func() bool { return time.Since(dead.Since) > 2*fastTimings().GossipToTheDeadTime })
	child.signal(t, syscall.SIGCONT)
	untilState(t, a, "paused", Alive)
}

type child struct{ *exec.Cmd }

// startPaused runs the test binary in a child process, as a gossip node named "paused" that joins addr. The caller pauses it by a signal.
func startPaused(t *testing.T, addr string) child {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), pausedNodeEnv+"="+addr)
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { end(t, child{cmd}, in, &output) })
	return child{cmd}
}

func end(t *testing.T, c child, in io.Closer, output *bytes.Buffer) {
	t.Helper()
	_ = c.Process.Signal(syscall.SIGCONT)
	_ = in.Close()
	_ = c.Wait() // The error is ignored because the test's context may have killed the process.
	if t.Failed() {
		t.Logf("output of the paused node:\n%s", output)
	}
}

func (c child) signal(t *testing.T, s os.Signal) {
	t.Helper()
	if err := c.Process.Signal(s); err != nil {
		t.Fatal(err)
	}
}
