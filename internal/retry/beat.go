package retry

import (
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// beatOrigin is a moment of the process's beat, or nil if it has none.
var beatOrigin atomic.Pointer[time.Time]

// StartBeat gives the process a beat of one second, on which its periodic loops wake together. Waking the process costs an idle node far
// more than the loops' work does.
//
// The beat follows the monotonic clock, and its phase is random, so that nodes which start together do not poll the leader together.
// Without a beat, as in virtual time, every loop keeps the phase with which it began.
func StartBeat() {
	beatOrigin.CompareAndSwap(nil, new(time.Now().Add(-rand.N(time.Second))))
}

// UntilBeat returns how long a loop with this interval should sleep. That is the interval, shortened by less than a second so that it ends
// on the beat, or on a fraction of it such as a quarter. Do not use it for a pause that has a minimum.
func UntilBeat(interval time.Duration) time.Duration {
	origin := beatOrigin.Load()
	if origin == nil || time.Now().Before(*origin) { // the virtual time of tests lies in the past
		return interval
	}
	return interval - time.Since(*origin)%greatestCommonDivisor(interval, time.Second)
}

func greatestCommonDivisor(a, b time.Duration) time.Duration {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
