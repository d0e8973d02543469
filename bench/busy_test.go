package main

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/watch"
)

func TestBurstBenchmarkPassesOrFailsByItsWorstRun(t *testing.T) {
	result := func(seconds time.Duration, elections int, failed error) burstResult {
		times := []time.Duration{seconds * time.Second, 0}
		return burstResult{Result: watch.Result{Staleness: times[0], Ready: times, Revoke: times}, elections: elections, failed: failed}
	}
	calm, deposed := result(2, 0, nil), result(8, 1, errFailures)
	for _, test := range []struct {
		current, other []burstResult
		figures        string
		err            error
	}{
		{[]burstResult{calm, calm}, []burstResult{deposed, calm}, "0, 2.0 s, 0.25x, 0.25x", nil},
		{[]burstResult{deposed, calm}, []burstResult{calm, calm}, "1, 8.0 s, 4.00x, 4.00x", errFailures},
	} {
		b := &busy{suite: newSuite(io.Discard), current: test.current, other: test.other}
		b.earlier = "the last release"
		b.reportBursts()
		var figures []string
		for _, goal := range b.Goals {
			figures = append(figures, goal.Figure)
			if want := test.err == nil; goal.Met != want {
				t.Errorf("got the goal %+v, want it met: %t", goal, want)
			}
		}
		if got, err := strings.Join(figures, ", "), b.verdict(); got != test.figures || !errors.Is(err, test.err) {
			t.Errorf("got the figures %s and error %v, want %s and %v", got, err, test.figures, test.err)
		}
	}
}
