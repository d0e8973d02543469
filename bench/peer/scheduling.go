package peer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// Scheduling is what the kernel's scheduler has counted for the threads of a process. Its CPU time is exact, whereas that of Usage has
// steps of 10 ms, which is more than an idle node uses in a second.
type Scheduling struct {
	CPU time.Duration
	// Wakeups counts how often a thread has slept. It does not count preemptions, which depend on the machine's other work.
	Wakeups int
}

// Plus returns the sum of two readings.
func (s Scheduling) Plus(other Scheduling) Scheduling {
	return Scheduling{CPU: s.CPU + other.CPU, Wakeups: s.Wakeups + other.Wakeups}
}

// Since returns what was counted after an earlier reading.
func (s Scheduling) Since(earlier Scheduling) Scheduling {
	return Scheduling{CPU: s.CPU - earlier.CPU, Wakeups: s.Wakeups - earlier.Wakeups}
}

// Scheduling reads the process's counters from /proc. It fails on systems other than Linux.
func (s *Server) Scheduling() (Scheduling, error) { return schedulingOf(s.process.Cmd.Process.Pid) }

// schedulingOf adds up the living threads. A Go program ends a thread only if a goroutine has locked it.
func schedulingOf(pid int) (sum Scheduling, err error) {
	dir := filepath.Join("/proc", strconv.Itoa(pid), "task")
	threads, err := os.ReadDir(dir)
	if err != nil {
		return sum, fmt.Errorf("list a process's threads: %w", err)
	}
	for _, thread := range threads {
		nanoseconds, _ := procNumber(filepath.Join(dir, thread.Name(), "schedstat"), "")
		sleeps, _ := procNumber(filepath.Join(dir, thread.Name(), "status"), "\nvoluntary_ctxt_switches:")
		sum = sum.Plus(Scheduling{CPU: time.Duration(nanoseconds), Wakeups: sleeps})
	}
	if sum.CPU == 0 {
		return sum, errors.New("read a process's CPU time: this kernel has no /proc/PID/schedstat")
	}
	return sum, nil
}
