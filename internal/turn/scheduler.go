package turn

import (
	"runtime"
	"runtime/metrics"
	"sync"
)

// busyRunnable is how many goroutines may wait for each processor while turns are still free.
const busyRunnable = 8

// Scheduler is what a Queue needs of Go's scheduler. Tests replace it.
type Scheduler interface {
	// IsBusy reports whether many goroutines are waiting for a processor.
	IsBusy() bool
	// Yield lets those goroutines run.
	Yield()
}

// Runtime is the Scheduler of this process. Its zero value is ready for use.
type Runtime struct {
	mu      sync.Mutex // protects samples, which would otherwise be allocated for each reading
	samples [2]metrics.Sample
}

// IsBusy implements Scheduler.
func (r *Runtime) IsBusy() bool {
	// Goroutines that waited for this lock would not count as runnable, so a burst could hide behind it. A needless turn costs microseconds.
	if !r.mu.TryLock() {
		return true
	}
	defer r.mu.Unlock()
	runnable, processors := &r.samples[0], &r.samples[1]
	runnable.Name, processors.Name = "/sched/goroutines/runnable:goroutines", "/sched/gomaxprocs:threads"
	metrics.Read(r.samples[:])
	return runnable.Value.Uint64() > busyRunnable*processors.Value.Uint64()
}

// Yield implements Scheduler.
func (*Runtime) Yield() { runtime.Gosched() }
