package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/bench/report"
)

// earlierSuffix marks the targets of the program that -against names.
const earlierSuffix = " (earlier)"

func (s *suite) againstFlag(f *flag.FlagSet) {
	f.StringVar(&s.earlier, "against", "", "path of another sallyport binary, such as the last release, to measure in the same rounds")
}

func asEarlier(subjects ...server) (marked []server) {
	for _, one := range subjects {
		one.name += earlierSuffix
		marked = append(marked, one)
	}
	return marked
}

// startEarlier starts a node of the program that -against names. Without that flag, it returns no node.
func (s *suite) startEarlier(ctx context.Context) (nodes []server, stop func() error, err error) {
	if s.earlier == "" {
		return nil, func() error { return nil }, nil
	}
	o := s.callOptions
	o.program = s.earlier
	nodes, stop, err = o.start(ctx, s.bench, []string{"sallyport"})
	return asEarlier(nodes...), stop, err
}

// compareWithEarlier adds a table of all figures that were measured with both programs.
func (s *suite) compareWithEarlier() {
	table := &report.Table{Title: "CPU per call, relative to " + s.earlier, Columns: []string{"CALL", "WAY", "RATIO"}}
	for _, run := range s.Runs {
		target, isEarlier := strings.CutSuffix(run.Target, earlierSuffix)
		isListed := slices.ContainsFunc(table.Rows, func(row []string) bool { return row[0] == run.Scenario && row[1] == target })
		if !isEarlier || isListed {
			continue
		}
		if ratio := s.Ratio(run.Scenario, target, run.Target, report.CPU); ratio > 0 {
			table.Rows = append(table.Rows, []string{run.Scenario, target, fmt.Sprintf(times, ratio)})
		}
	}
	if len(table.Rows) > 0 {
		s.Tables = append(s.Tables, table)
	}
}
