package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/sallyport-gateway/sallyport/internal/load"
)

// benchReport is the output of `sallyport bench`. PerSecond and the latencies cover only the calls that succeeded.
type benchReport struct {
	Tool        string  `json:"tool"`
	URL         string  `json:"url"`
	Era         string  `json:"era"`
	Protocol    string  `json:"protocol"`
	Clients     int     `json:"clients"`
	Concurrency int     `json:"concurrency"`
	Rate        float64 `json:"rate,omitzero"`

	Interrupted bool    `json:"interrupted"`
	Seconds     float64 `json:"seconds"`
	Calls       int64   `json:"calls"`
	Succeeded   int64   `json:"succeeded"`
	Failed      int64   `json:"failed"`
	Late        int64   `json:"late"`
	Unsent      int64   `json:"unsent"`
	PerSecond   float64 `json:"perSecond"`

	Latency *latencies `json:"latencyMillis,omitzero"`
	// Gateway, Server and GatewayShare are known only if every successful call has reported its timing.
	Gateway      *latencies     `json:"gatewayMillis,omitzero"`
	Server       *latencies     `json:"serverMillis,omitzero"`
	GatewayShare float64        `json:"gatewayShare,omitzero"`
	Failures     []benchFailure `json:"failures"`
}

type benchFailure struct {
	Cause   string `json:"cause"`
	Calls   int64  `json:"calls"`
	Example string `json:"example"`
}

// latencies summarizes a distribution, in milliseconds.
type latencies struct {
	Mean float64 `json:"mean"`
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P95  float64 `json:"p95"`
	P99  float64 `json:"p99"`
	Max  float64 `json:"max"`
}

func summarizeLatencies(micros *hdrhistogram.Histogram) *latencies {
	at := func(percent float64) float64 { return float64(micros.ValueAtQuantile(percent)) / 1e3 }
	return &latencies{Mean: math.Round(micros.Mean()) / 1e3, P50: at(50), P90: at(90), P95: at(95), P99: at(99), Max: at(100)}
}

func (l *latencies) writeRow(t *table, name string) {
	cells := []string{name}
	for _, millis := range []float64{l.Mean, l.P50, l.P90, l.P95, l.P99, l.Max} {
		cells = append(cells, fmt.Sprintf("%.2f", millis))
	}
	t.row(cells...)
}

func (r *benchReport) summarize(o *load.Outcome, timings *load.Timings) {
	r.Seconds = o.Took.Seconds()
	r.Calls = o.Requests
	r.Failed = o.Failed()
	r.Succeeded = r.Calls - r.Failed
	r.Late = o.Late
	r.Unsent = o.Unsent
	r.Failures = []benchFailure{}
	for cause, calls := range o.Failures {
		r.Failures = append(r.Failures, benchFailure{Cause: cause, Calls: calls, Example: o.Examples[cause]})
	}
	slices.SortFunc(r.Failures, func(a, b benchFailure) int {
		return cmp.Or(cmp.Compare(b.Calls, a.Calls), cmp.Compare(a.Cause, b.Cause))
	})
	if r.Succeeded == 0 {
		return
	}
	r.PerSecond = float64(r.Succeeded) / max(o.Took, time.Microsecond).Seconds() // the clock of Windows may not have advanced
	r.Latency = summarizeLatencies(o.Latency)
	if timings.Gateway.TotalCount() == r.Succeeded {
		r.Gateway = summarizeLatencies(timings.Gateway)
		r.Server = summarizeLatencies(timings.Server)
		r.GatewayShare = r.Gateway.Mean / r.Latency.Mean
	}
}

func (r *benchReport) write(t *table) {
	t.row("calls", fmt.Sprintf("%d in %.1fs (%s, %s)", r.Calls, r.Seconds, r.Era, r.Protocol))
	t.row("succeeded", fmt.Sprintf("%d, or %.1f per second", r.Succeeded, r.PerSecond))
	t.row("failed", fmt.Sprint(r.Failed))
	if r.Late > 0 || r.Unsent > 0 {
		t.row("backlog", fmt.Sprintf("%d started late, %d not at all", r.Late, r.Unsent))
	}
	if r.Latency != nil {
		r.writeLatencies(t)
	}
	for _, failure := range r.Failures {
		t.section(fmt.Sprintf("%d failed: %s", failure.Calls, failure.Cause))
		if failure.Example != failure.Cause {
			t.line("  " + strings.TrimPrefix(failure.Example, failure.Cause+": "))
		}
	}
}

func (r *benchReport) writeLatencies(t *table) {
	t.line("")
	t.row("MILLISECONDS", "MEAN", "P50", "P90", "P95", "P99", "MAX")
	r.Latency.writeRow(t, "whole call")
	if r.Gateway == nil {
		t.section("The gateway's share of the time is unknown. To measure it, give --addr an upgraded node")
		t.line("in the server's region, without a proxy in between.")
		return
	}
	r.Gateway.writeRow(t, "gateway")
	r.Server.writeRow(t, "server")
	t.section(fmt.Sprintf("The gateway took %.1f%% of the time, and the server %.1f%%.", 100*r.GatewayShare, 100*r.Server.Mean/r.Latency.Mean))
	t.line("The rest passed in the backlog, on the network, or waiting for a processor at either end.")
}

// verdict returns an error unless the whole load was sent and succeeded.
func (r *benchReport) verdict() error {
	switch {
	case r.Failed > 0:
		return fmt.Errorf("%d of %d calls failed, most often with: %s", r.Failed, r.Calls, r.Failures[0].Cause)
	case r.Unsent > 0:
		return fmt.Errorf("the rate was not reached, and %d calls were not sent: lower --rate, or raise --concurrency", r.Unsent)
	case r.Interrupted:
		return errors.New("interrupted")
	case r.Calls == 0:
		return errors.New("no call was made: raise --duration")
	}
	return nil
}

// benchProgress shows a running load. A terminal gets one line that changes every second, and a log gets a line every five seconds.
type benchProgress struct {
	out           io.Writer
	isTerminal    bool
	calls, failed int64
}

// progressWidth is the width that the line overwrites with spaces, which needs no escape sequences and so works in every Windows console.
const progressWidth = 72

func (p *benchProgress) show(s load.Second) {
	p.calls += s.Requests
	p.failed += s.Failures
	line := fmt.Sprintf("%s: %d calls, %d failed, now %d successful per second", s.At, p.calls, p.failed, s.Requests-s.Failures)
	if p.isTerminal {
		fmt.Fprintf(p.out, "\r%-*s", progressWidth, line)
	} else if s.At%(5*time.Second) == time.Second {
		fmt.Fprintln(p.out, line)
	}
}

func (p *benchProgress) clear() {
	if p.isTerminal {
		fmt.Fprintf(p.out, "\r%*s\n", progressWidth+len("^C"), "")
	}
}
