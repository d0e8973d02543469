package main

import (
	"slices"
	"testing"
)

func TestHeapGrowthTellsAPlateauFromALeak(t *testing.T) {
	var plateau, leak, noisy []heapSample
	for i := range heapSamples {
		minutes := float64(5 * i)
		plateau = append(plateau, heapSample{minutes: minutes, bytes: 100_000 * min(minutes, 40)})
		leak = append(leak, heapSample{minutes: minutes, bytes: 80_000 * minutes})
		noisy = append(noisy, heapSample{minutes: minutes, bytes: float64(megabyte * (1 + i%2))})
	}
	want := [][]string{
		{"1", "100 ± 0", "0 ± 0", "0 ± 0", "4.0 MB"},
		{"2", "80 ± 0", "80 ± 0", "80 ± 0", "9.2 MB"},
		{"3", "10 ± 17", "10 ± 17", "10 ± 17", "2.0 MB"},
	}
	if got := growthTable([][]heapSample{plateau, leak, noisy}).Rows; !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got %q, want %q", got, want)
	}
}
