package main

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/report"
)

func TestComparisonHasOneRowForEachFigureOfBothPrograms(t *testing.T) {
	s := newSuite(io.Discard)
	for _, cpu := range []time.Duration{900, 1100, 5000} {
		s.Runs = append(s.Runs,
			&report.Run{Scenario: "call", Target: "mcp", CPU: cpu},
			&report.Run{Scenario: "call", Target: "mcp" + earlierSuffix, CPU: 1000},
			&report.Run{Scenario: "soak", Target: "mcp", CPU: cpu},
		)
	}
	s.compareWithEarlier()
	if got, want := fmt.Sprint(s.Tables[0].Rows), "[[call mcp 1.10x]]"; got != want {
		t.Errorf("the rows are %s, want %s", got, want)
	}
}
