//go:build faults

package faults

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

const (
	// shortestStall is the shortest pause of the whole machine that makes nodes miss heartbeats.
	shortestStall = time.Second
	// stallAftermath is how long after a stall of the whole machine slow or failed requests are still excused. It covers
	// an election and the longest request.
	stallAftermath = 30 * time.Second
)

// stalls notices when this process, and so presumably every node, gets no CPU. Such a stall is a fault that no test has planned.
type stalls struct {
	mu              sync.Mutex // mu protects the fields below.
	lastTick, ended time.Time
	length          time.Duration
}

var machine = stalls{lastTick: time.Now()}

func (s *stalls) watch() {
	for range time.Tick(shortestStall / 10) {
		s.tick()
	}
}

// tick notes the current time, and treats a long gap since the previous tick as a stall of the machine. It returns the
// end and length of the latest stall.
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

// reportUntested prints what could not be tested, in the format that .ci/run collects for its summary.
func reportUntested(format string, args ...any) {
	fmt.Println("NOT TESTED:", fmt.Sprintf(format, args...))
}

// failUnlessStalled fails the test for a slow or failed request, unless the whole machine has stalled after, or shortly before, the given
// time. Do not use it for violations of safety, which a stall does not excuse.
func failUnlessStalled(t *testing.T, since time.Time, format string, args ...any) {
	t.Helper()
	if ended, length := machine.tick(); ended.Add(stallAftermath).After(since) {
		reportUntested("%s, because the machine stalled for %s: %s", t.Name(), tenth(length), fmt.Sprintf(format, args...))
		return
	}
	t.Errorf(format, args...)
}
