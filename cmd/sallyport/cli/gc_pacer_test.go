package cli

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
)

func TestGCPacerRaisesThePercentage(t *testing.T) {
	for used, want := range map[uint64]int{0: 800, 8 << 20: 400, 32 << 20: 100, 64 << 20: 100, 1 << 40: 100} {
		if got := percentFor(used); got != want {
			t.Errorf("%d%% of %d bytes, want %d%%", got, used, want)
		}
	}

	room := func() uint64 {
		s := []metrics.Sample{{Name: "/gc/heap/goal:bytes"}, {Name: "/gc/heap/live:bytes"}}
		metrics.Read(s)
		return s[0].Value.Uint64() - s[1].Value.Uint64()
	}
	defer debug.SetGCPercent(debug.SetGCPercent(100)) // the pacer does nothing if the environment sets GOGC
	stop := paceCollector()
	for room() < minGCInterval*8/10 {
		runtime.GC()
	}
	kept := make([]byte, 5*minGCInterval)
	for room() < 4*minGCInterval {
		runtime.GC() // what is in use counts once it is more
	}
	runtime.KeepAlive(kept)
	stop()
}
