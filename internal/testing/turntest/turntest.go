// Package turntest lets tests decide when a turn.Queue is busy, and when it advances.
package turntest

import "sync/atomic"

// Scheduler is a turn.Scheduler. Its zero value is idle, so that turns are free.
type Scheduler struct {
	// Busy makes every turn pass through the queue, which counts it.
	Busy atomic.Bool

	resumed atomic.Pointer[chan struct{}] // nil unless stalled
}

// Stall makes all work wait for its turn until Resume.
func (s *Scheduler) Stall() { s.resumed.CompareAndSwap(nil, new(make(chan struct{}))) }

// Step lets a stalled queue serve one slice. The queue must have a waiter.
func (s *Scheduler) Step() { *s.resumed.Load() <- struct{}{} }

// Resume ends a stall, if there is one.
func (s *Scheduler) Resume() {
	if resumed := s.resumed.Swap(nil); resumed != nil {
		close(*resumed)
	}
}

// IsBusy implements turn.Scheduler.
func (s *Scheduler) IsBusy() bool { return s.Busy.Load() || s.resumed.Load() != nil }

// Yield implements turn.Scheduler.
func (s *Scheduler) Yield() {
	if resumed := s.resumed.Load(); resumed != nil {
		<-*resumed
	}
}
