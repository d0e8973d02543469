package retry

import (
	"math/rand/v2"
	"time"
)

// beatOrigin is a moment of the process's beat of one second, on which its periodic loops wake together. Waking the process costs an idle
// node far more than the loops' work does. It is never modified.
//
// The beat follows the monotonic clock, and its phase is random, so that nodes which start together do not poll the leader together.
var beatOrigin = newBeatOrigin()

func newBeatOrigin() time.Time { return time.Now().Add(-rand.N(time.Second)) }

// UntilBeat returns how long a loop with this interval should sleep. That is the interval, shortened by less than a second so that it ends
// on the beat, or on a fraction of it such as a quarter. Do not use it for a pause that has a minimum.
func UntilBeat(interval time.Duration) time.Duration {
	if time.Now().Before(beatOrigin) { // the virtual time of tests lies in the past, and must stay deterministic
		return interval
	}
	return interval - time.Since(beatOrigin)%greatestCommonDivisor(interval, time.Second)
}

func greatestCommonDivisor(a, b time.Duration) time.Duration {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
