package main

import (
	"io"
	"strings"
	"testing"
)

func TestOnlySmallCallsInSessionsMustBeCheaperThanInTheLastRelease(t *testing.T) {
	missed := ""
	for _, w := range workloads() {
		s := newSuite(io.Discard)
		s.reportComparison(w.scenario(0), "user", []float64{0.94, 0.96})
		goal := s.Goals[0]
		if want := "0.950x ± 0.010"; goal.Figure != want {
			t.Errorf("%s: the goal has the figure %q, want %q", w.name, goal.Figure, want)
		}
		if !goal.Met {
			missed += strings.Join(s.comparison.Rows[0][:2], " ") + "; "
		}
	}
	if want := "400B-session-h2 legacy; 400B-session-h1 legacy; "; missed != want {
		t.Errorf("a ratio of 0.95 misses the goals of %q, want %q", missed, want)
	}
}
