package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
)

func TestCPUCostOfStartingAnEditorExcludesIdleLoadAndMeasurementOverhead(t *testing.T) {
	// The simulated node uses a quarter of a core even when idle. Measuring the node takes four seconds, and costs it two seconds of CPU.
	// Neither of these may count towards the cost of starting an editor.
	var last populationSample
	last.nodes = make([]nodeSample, 1)
	phase := func(length, work time.Duration, requests int) phaseResult {
		before, began := last, last.ended.Add(length)
		cpu := before.nodes[0].cpuAfterSampling + length/4 + work
		last = populationSample{
			began: began, ended: began.Add(4 * time.Second),
			nodes:     []nodeSample{{use: peer.Usage{CPU: cpu}, cpuAfterSampling: cpu + 2*time.Second}},
			upstreams: peer.UpstreamCounts{Requests: before.upstreams.Requests + requests},
		}
		return phaseResult{before: before, after: last}
	}
	got := costOf(10, phase(8*time.Second, 4*time.Second, 100), phase(32*time.Second, time.Second, 20), phase(4*time.Second, 0, 7))
	if want := (editorCost{startMilliseconds: 500, startRequests: 12, idleCores: 0.25}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestBenchmarkFailsEarlyIfTheBaselineExecutableIsMissing(t *testing.T) {
	args := []string{"-editors", "1", "-against", filepath.Join(t.TempDir(), "missing")}
	if err := benchPopulation(t.Context(), args, io.Discard); err == nil || !strings.HasPrefix(err.Error(), "-against") {
		t.Errorf("got %v, want an error about -against", err)
	}
}
