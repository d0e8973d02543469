package cli

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// minGCInterval is the number of bytes that may always be allocated between two garbage collections.
const minGCInterval = 32 << 20

// paceCollector raises the GC percentage while the live heap is smaller than minGCInterval. With Go's default, a busy node with a small
// heap collects dozens of times per second. A GOGC other than the default is respected. stop restores the default.
func paceCollector() (stop func()) {
	const goDefault = 100
	if before := debug.SetGCPercent(goDefault); before != goDefault {
		debug.SetGCPercent(before)
		return func() {}
	}
	p := &pacer{percent: goDefault, used: []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"},
	}}
	p.afterGC()
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.stopped = true
		debug.SetGCPercent(goDefault)
	}
}

type pacer struct {
	mu      sync.Mutex // protects the following
	percent int        // the current GC percentage
	used    []metrics.Sample
	stopped bool
}

// afterGC is called after each collection.
func (p *pacer) afterGC() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return
	}
	metrics.Read(p.used)
	used := uint64(0)
	for _, s := range p.used {
		used += s.Value.Uint64()
	}
	// SetGCPercent briefly stops the world, so ignore changes of up to 10%.
	if percent := percentFor(used); percent < p.percent*9/10 || percent > p.percent*11/10 {
		p.percent = percent
		debug.SetGCPercent(percent)
	}
	type garbage struct{ _ *garbage } // the pointer field avoids Go's tiny allocator, which could delay the cleanup
	runtime.AddCleanup(new(garbage), (*pacer).afterGC, p)
}

// percentFor returns the GC percentage for this many live bytes. Go treats a heap below 4 MiB as 4 MiB.
func percentFor(used uint64) int {
	used = max(used, 4<<20)
	return int(max(minGCInterval, used) * 100 / used)
}
