//go:build !cgo

package cli

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestRelaxedTimersApplyToEveryThread(t *testing.T) {
	slack := func() time.Duration {
		nanoseconds, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
		if err != nil {
			t.Error(err)
		}
		return time.Duration(nanoseconds)
	}
	want := slack()
	if want == kernelTimerSlack {
		want = nodeTimerSlack
	}
	relaxTimers()

	const threads = 32 // more than are idle, so some of them start only now
	var locked, done sync.WaitGroup
	locked.Add(threads)
	for range threads {
		done.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			locked.Done()
			locked.Wait()
			if got := slack(); got != want {
				t.Errorf("a thread has a timer slack of %s, want %s", got, want)
			}
		})
	}
	done.Wait()
}
