package peer

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"
)

// ExactCPU returns the CPU time of the process's threads. Usage counts in ticks of 10 ms, which is more than most requests take. It fails
// on systems other than Linux.
func (s *Server) ExactCPU() (total time.Duration, err error) {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", s.process.Cmd.Process.Pid))
	if len(threads) == 0 {
		return 0, errors.Join(errors.New("read a process's CPU time: /proc has no schedstat"), err)
	}
	for _, path := range threads {
		nanoseconds, _ := procNumber(path, "")
		total += time.Duration(nanoseconds)
	}
	return total, nil
}
