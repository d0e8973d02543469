package main

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// heapSamples is small because a detailed heap profile costs a node seconds of CPU.
const heapSamples = 24

// heapSample is a node's live heap at some time after the start of a run.
type heapSample struct{ minutes, bytes float64 }

// watchHeaps samples every node until the run is over, and reports how fast its heap grew.
func (p *population) watchHeaps(ctx context.Context) error {
	heaps := make([][]heapSample, len(p.cluster.nodes))
	began := time.Now()
	for range retry.ExactTicks(ctx, p.options.length/heapSamples) {
		elapsed := time.Since(began)
		var figures []string
		for i, n := range p.cluster.nodes {
			heap, metrics, err := collectGarbage(ctx, n)
			if dir := p.callOptions.report; err == nil && dir != "" {
				err = writeProfile(filepath.Join(dir, fmt.Sprintf("sample%02d.node%d.heap.pprof", len(heaps[i])+1, i+1)), heap)
			}
			if err != nil {
				return fmt.Errorf("inspect %s: %w", n.Name, err)
			}
			live := liveBytes(heap)
			heaps[i] = append(heaps[i], heapSample{minutes: elapsed.Minutes(), bytes: live})
			figures = append(figures, fmt.Sprintf("%.2f MB, %.0f goroutines", live/megabyte, metrics["go_goroutines"]))
		}
		fmt.Fprintf(p.out, "%s: %s\n", elapsed.Round(time.Second), strings.Join(figures, " / "))
		if len(heaps[0]) == heapSamples {
			p.Tables = append(p.Tables, growthTable(heaps))
			return nil
		}
	}
	return context.Cause(ctx)
}

// liveBytes returns the size of the heap at the last garbage collection. A busy node's metrics would include the garbage since then.
func liveBytes(heap *profile.Profile) (sum float64) {
	inUse := slices.IndexFunc(heap.SampleType, func(t *profile.ValueType) bool { return t.Type == "inuse_space" })
	for _, s := range heap.Sample {
		sum += float64(s.Value[inUse])
	}
	return sum
}

func growthTable(heaps [][]heapSample) *report.Table {
	t := &report.Table{
		Title:   "Growth of the live heap in kB a minute, with its standard error",
		Columns: []string{"NODE", "FIRST THIRD", "SECOND THIRD", "LAST THIRD", "HEAP AT THE END"},
	}
	for i, samples := range heaps {
		row := []string{fmt.Sprint(i + 1)}
		for third := range slices.Chunk(samples, heapSamples/3) {
			perMinute, standardError := heapSlope(third)
			row = append(row, fmt.Sprintf("%.0f ± %.0f", perMinute/1000, standardError/1000))
		}
		t.Rows = append(t.Rows, append(row, fmt.Sprintf("%.1f MB", samples[len(samples)-1].bytes/megabyte)))
	}
	return t
}

// heapSlope fits a line to the samples by least squares. Single samples vary too much with the editors that a node has just then.
func heapSlope(samples []heapSample) (bytesPerMinute, standardError float64) {
	n := float64(len(samples))
	var mean heapSample
	for _, s := range samples {
		mean.minutes += s.minutes / n
		mean.bytes += s.bytes / n
	}
	var xx, xy, yy float64
	for _, s := range samples {
		x, y := s.minutes-mean.minutes, s.bytes-mean.bytes
		xx += x * x
		xy += x * y
		yy += y * y
	}
	slope := xy / xx
	return slope, math.Sqrt(max(0, yy-slope*xy) / (n - 2) / xx)
}
