package cli

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

const (
	// minGCInterval is the number of bytes that may always be allocated between two garbage collections.
	minGCInterval = 32 << 20
	// defaultGCPercent is Go's default for GOGC.
	defaultGCPercent = 100
)

// paceCollector raises the GC percentage while the live heap is smaller than minGCInterval. With Go's default, a busy node with a small
// heap collects dozens of times per second. A GOGC other than the default is respected. stop restores the default.
func paceCollector() (stop func()) {
	if before := debug.SetGCPercent(defaultGCPercent); before != defaultGCPercent {
		debug.SetGCPercent(before)
		return func() {}
	}
	p := &pacer{percent: defaultGCPercent, used: []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"},
	}}
	p.afterGC()
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.stopped = true
		debug.SetGCPercent(defaultGCPercent)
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
	if percent := nextPercent(p.percent, used); percent != p.percent {
		p.percent = percent
		debug.SetGCPercent(percent)
	}
	type garbage struct{ _ *garbage } // the pointer field avoids Go's tiny allocator, which could delay the cleanup
	runtime.AddCleanup(new(garbage), (*pacer).afterGC, p)
}

// nextPercent returns the GC percentage for this many live bytes. SetGCPercent briefly stops the world, so a change of up to a tenth is
// skipped. The return to the default is never skipped, because the excess would then grow with the heap.
func nextPercent(current int, used uint64) int {
	if used >= minGCInterval {
		return defaultGCPercent
	}
	percent := int(minGCInterval * 100 / max(used, 4<<20)) // Go treats a heap below 4 MiB as 4 MiB
	if percent < current*9/10 || percent > current*11/10 {
		return percent
	}
	return current
}
