//go:build faults

package faults

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

const (
	// shortestStall is the pause of the whole machine from which nodes miss heartbeats.
	shortestStall = time.Second
	// stallAftermath covers the election after a stall, and the longest request that may have suffered from it.
	stallAftermath = 30 * time.Second
)

// stalls notices when this process, and so presumably every node, gets no CPU. Such a stall is a fault that no test has planned.
type stalls struct {
	mu              sync.Mutex // protects the following
	lastTick, ended time.Time
	length          time.Duration
}

var machine = stalls{lastTick: time.Now()}

func (s *stalls) watch() {
	for range time.Tick(shortestStall / 10) {
		s.tick()
	}
}

// tick records that the process runs, and returns the latest stall.
func (s *stalls) tick() (ended time.Time, length time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if gap := now.Sub(s.lastTick); gap >= shortestStall {
		s.ended, s.length = now, gap
	}
	s.lastTick = now
	return s.ended, s.length
}

// reportUntested prints a gap in the form that .ci/run lists at its end.
func reportUntested(format string, args ...any) {
	fmt.Println("NOT TESTED:", fmt.Sprintf(format, args...))
}

// failUnlessStalled reports a broken promise of speed or availability, which holds only on a machine that runs. since is when the
// observation began. Promises of safety hold through a stall, and must not be reported with it.
func failUnlessStalled(t *testing.T, since time.Time, format string, args ...any) {
	t.Helper()
	if ended, length := machine.tick(); ended.Add(stallAftermath).After(since) {
		reportUntested("%s, because the machine stalled for %s: %s", t.Name(), tenth(length), fmt.Sprintf(format, args...))
		return
	}
	t.Errorf(format, args...)
}
