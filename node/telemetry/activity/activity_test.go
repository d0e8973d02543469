package activity

import (
	"testing"
	"time"
)

func TestAddedLatencyQuantilesExcludeRetries(t *testing.T) {
	var r Recorder
	now := time.Now()
	for i := range time.Duration(100) {
		at := now.Add(i * time.Second)
		ctx := r.Arrived(t.Context(), at)
		r.Forwarded(ctx, at.Add((i+1)*time.Millisecond))
		// Forwarding the request a second time simulates a retry, which must not count towards the latency that the gateway adds.
		r.Forwarded(ctx, at.Add(time.Second))
	}
	added := r.Report(now.Add(2 * time.Minute)).Added
	for q, want := range map[float64]time.Duration{.5: 50 * time.Millisecond, .99: 99 * time.Millisecond} {
		if got := added.Quantile(q); got < want || got > want*126/100 {
			t.Errorf("quantile %v is %s, want about %s", q, got, want)
		}
	}
}
