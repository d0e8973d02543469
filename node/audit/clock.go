package audit

import "time"

const (
	// stableClockAge is how long the wall clock must run without a jump before retention may delete records. Someone should notice a clock
	// that is years ahead within this time, and a node that restarts daily still reaches it.
	stableClockAge = 12 * time.Hour
	// maxStep is the largest change of the wall clock against monotonic time that counts as NTP slewing and not as a jump.
	maxStep = time.Minute
)

// clock holds the log's time sources, so that tests can replace them.
type clock struct {
	now    func() time.Time     // the wall clock, which may be wrong or jump
	uptime func() time.Duration // monotonic time, which is unaffected by changes to the wall clock
}

func systemClock() clock {
	began := time.Now()
	return clock{
		now:    func() time.Time { return time.Now().Round(0) }, // Round drops the monotonic reading, which would hide jumps
		uptime: func() time.Duration { return time.Since(began) },
	}
}

// clockJumps tracks jumps of the wall clock.
type clockJumps struct {
	origin   time.Time     // wall time minus uptime at the last check
	lastJump time.Duration // the uptime at which the last jump was detected
}

// IsClockStable reports whether the wall clock has been stable for long enough to delete records by age.
func (l *Log) IsClockStable() bool { return l.checkClockStable(l.now()) }

// checkClockStable checks for a jump of the wall clock, and reports whether the clock has been stable for long enough to delete records by
// age.
func (l *Log) checkClockStable(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	uptime := l.uptime()
	origin := now.Add(-uptime)
	if origin.Sub(l.jumps.origin).Abs() > maxStep {
		l.jumps.lastJump = uptime
	}
	l.jumps.origin = origin
	return uptime-l.jumps.lastJump >= stableClockAge
}
