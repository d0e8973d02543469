package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/load"
)

// During an upgrade, only some of the nodes behind a load balancer report their timing.
func TestBenchReportsTheGatewaysShareOnlyIfEveryCallHasATiming(t *testing.T) {
	for timed, want := range []float64{0, 0, 0.25} {
		outcome := &load.Outcome{Requests: 2, Took: time.Second, Latency: load.NewHistogram()}
		_ = outcome.Latency.RecordValues(1000, 2)
		timings := load.NewTimings()
		_ = timings.Gateway.RecordValues(250, int64(timed))
		var report benchReport
		report.summarize(outcome, timings)
		if report.GatewayShare != want || (report.Gateway == nil) != (want == 0) {
			t.Errorf("with %d of 2 timings, got the share %v and %v, want the share %v", timed, report.GatewayShare, report.Gateway, want)
		}
	}
}

func TestBenchFailsUnlessTheWholeLoadWasSent(t *testing.T) {
	for want, report := range map[string]benchReport{
		"rate was not reached": {Calls: 1, Unsent: 1}, "interrupted": {Calls: 1, Interrupted: true}, "no call": {},
	} {
		if err := report.verdict(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestBenchLogsItsProgressEveryFiveSeconds(t *testing.T) {
	var log strings.Builder
	progress := benchProgress{out: &log}
	for at := time.Second; at < 8*time.Second; at += time.Second {
		progress.show(load.Second{At: at, Requests: 10, Failures: 1})
	}
	const want = "1s: 10 calls, 1 failed, now 9 successful per second\n6s: 60 calls, 6 failed, now 9 successful per second\n"
	if log.String() != want {
		t.Errorf("got %q, want %q", &log, want)
	}
}
