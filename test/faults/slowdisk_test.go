//go:build faults

package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// slowSync is how long each sync takes on a slow disk.
const slowSync = 3 * time.Second

// tracerKinds returns the faults that need strace, if it is installed.
func tracerKinds() []Kind {
	if _, err := exec.LookPath("strace"); err != nil {
		return nil
	}
	return []Kind{Slow}
}

// delaySyncs delays every fsync of the process until restore is called. It uses strace, because a frozen file system would stay frozen if
// the test were killed.
func (p *process) delaySyncs(delay time.Duration) (restore func(), err error) {
	p.mu.Lock()
	pid := strconv.Itoa(p.latest.Cmd.Process.Pid)
	p.mu.Unlock()
	tracer := exec.Command("strace", "-qq", "-o", os.DevNull, "-f", "-p", pid, "-e", "trace=fsync,fdatasync",
		"-e", fmt.Sprintf("inject=fsync,fdatasync:delay_enter=%d", delay.Microseconds()))
	running, err := testnode.Start(tracer)
	if err != nil {
		return nil, fmt.Errorf("slow disks need strace: %w", err)
	}
	// On SIGTERM strace detaches from the node, which lets the delayed fsync calls continue.
	restore = func() { _ = running.Stop(syscall.SIGTERM) }
	for end := time.Now().Add(patience); !isTraced(pid); time.Sleep(10 * time.Millisecond) {
		if !running.Running() || time.Now().After(end) {
			restore()
			return nil, errors.New("slow disks need permission to attach strace to a node")
		}
	}
	return restore, nil
}

// isTraced reports whether strace has attached to all threads of a process, which it does one by one.
func isTraced(pid string) bool {
	threads, _ := filepath.Glob("/proc/" + pid + "/task/*/status") // Glob fails only for an invalid pattern.
	for _, path := range threads {
		if status, err := os.ReadFile(path); err != nil || strings.Contains(string(status), "TracerPid:\t0\n") {
			return false
		}
	}
	return len(threads) > 0
}

// slowLeaderDisk slows down the leader's disk during writes. The leader must hand over leadership, and the other nodes
// must serve calls throughout.
func (s *scenario) slowLeaderDisk(ctx context.Context) {
	t, slow := s.freshToken(ctx), s.leader(ctx)
	healthy := others([]int{slow}, len(s.Nodes))
	restore, err := s.Nodes[slow].delaySyncs(slowSync)
	if err != nil {
		s.t.Skip(err)
	}
	defer restore()
	writing, stop := context.WithCancel(ctx)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for i := 0; writing.Err() == nil; i++ {
			// These writes only keep the slow disk busy, so it does not matter if they time out.
			_, _ = s.put(writing, healthy[0], "SlowDisk", fmt.Sprint(i))
			wait(writing, 50*time.Millisecond)
		}
	})
	began, calls := time.Now(), 0
	if err := s.await(ctx, "another leader", func(ctx context.Context) error {
		for _, node := range healthy {
			calls++
			if told := s.agents.call(node, t); told != "done" {
				failUnlessStalled(s.t, began, "a call at %s after %s = %s, want done", s.Nodes[node].ID, tenth(time.Since(began)), told)
			}
		}
		if leader, ok := s.Leader(ctx); !ok || leader == slow {
			return errors.New("no other voter leads")
		}
		return nil
	}); err != nil {
		s.t.Error(err)
	}
	s.t.Logf("the leader handed over after %s, during which the other nodes got %d calls", tenth(time.Since(began)), calls)
}
