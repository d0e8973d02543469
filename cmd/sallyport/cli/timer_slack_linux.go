package cli

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	kernelTimerSlack = 50 * time.Microsecond
	nodeTimerSlack   = time.Millisecond
)

// relaxTimers lets the kernel end the sleeps of the process's threads up to nodeTimerSlack late. While any goroutine runs, Go's monitor
// thread sleeps for only 20 µs at a time, and at low load those wakeups are a large part of a call's CPU. A packet or another thread still
// wakes a thread at once.
//
// A slack that the operator has set, for example with systemd's TimerSlackNSec, stays.
func relaxTimers() {
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(slack) != kernelTimerSlack {
		return
	}
	// Later threads inherit the slack. In a build with cgo the call fails, which costs only CPU.
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(nodeTimerSlack), 0)
}
