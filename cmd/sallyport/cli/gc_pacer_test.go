package cli

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
)

func TestGCPercentageFollowsTheLiveHeap(t *testing.T) {
	for name, c := range map[string]struct {
		current int
		used    uint64
		want    int
	}{
		"an empty heap":                {current: 100, used: 0, want: 800},
		"a small heap":                 {current: 800, used: 8 << 20, want: 400},
		"a small change is skipped":    {current: 420, used: 8 << 20, want: 420},
		"never below the default":      {current: 400, used: 64 << 20, want: 100},
		"a heap that has grown slowly": {current: 110, used: 1 << 30, want: 100},
	} {
		if got := nextPercent(c.current, c.used); got != c.want {
			t.Errorf("%s: got %d%%, want %d%%", name, got, c.want)
		}
	}
}

func TestGCPacerMakesCollectionsLessFrequentOnASmallHeap(t *testing.T) {
	room := func() uint64 {
		s := []metrics.Sample{{Name: "/gc/heap/goal:bytes"}, {Name: "/gc/heap/live:bytes"}}
		metrics.Read(s)
		return s[0].Value.Uint64() - s[1].Value.Uint64()
	}
	// Use Go's default percentage for this test, because the pacer turns itself off if GOGC has set another value.
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	stop := paceCollector()
	for room() < minGCInterval*8/10 {
		runtime.GC()
	}
	kept := make([]byte, 5*minGCInterval)
	for room() < 4*minGCInterval {
		runtime.GC() // Collect until the pacer has adapted to the larger live heap.
	}
	runtime.KeepAlive(kept)
	stop()
}
