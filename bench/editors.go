package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/bench/staff"
)

// benchEditors runs the scenario "editors".
func benchEditors(ctx context.Context, args []string, out io.Writer) error {
	s := newSuite(out)
	// Long-lived tokens and slow heartbeats keep the background work small, and with it the error of subtracting it.
	o := populationOptions{
		upstreams: 40, accounts: 4, parallel: 4, memoryMB: defaultMemoryMB, preset: "many-regions", tokenLifetime: 24 * time.Hour,
		sizes: staff.Company, isGenerated: true,
	}
	f := flag.NewFlagSet("sallyport-bench editors", flag.ContinueOnError)
	perRound := f.Int("editors", 120, "number of editors that start in each round; the half with sessions also return")
	f.IntVar(&s.rounds, "rounds", 5, "number of rounds, each of which takes about 90 seconds")
	f.BoolVar(&o.isCapable, "capable", false, "editors declare roots and elicitation")
	f.StringVar(&s.callOptions.report, "report", "", "folder for the report, and for each node's profiles of the last round")
	s.againstFlag(f)
	if err := s.parse(f, args); err != nil {
		return err
	}
	if s.earlier == "" || *perRound < 2 {
		return errors.New("editors needs a program in -against, and -editors of at least 2")
	}
	o.editors = (1 + s.rounds) * *perRound
	current, earlier := &population{suite: s, options: o}, &population{suite: newSuite(out), options: o}
	earlier.program = s.earlier
	if s.callOptions.report != "" { // profiles cost CPU, so both programs must write them
		earlier.callOptions.report = filepath.Join(s.callOptions.report, "against")
	}
	if err := prepare(earlier.callOptions.report); err != nil {
		return err
	}
	err := current.run(ctx, func(ctx context.Context) error {
		return earlier.run(ctx, func(ctx context.Context) error {
			return s.compareEditors(ctx, rivals{current, earlier}, *perRound)
		})
	})
	return errors.Join(err, s.finish(s.callOptions.report), current.crowd.verdict(), earlier.crowd.verdict())
}

func (s *suite) compareEditors(ctx context.Context, both rivals, editors int) error {
	if err := both.warmUp(ctx); err != nil {
		return err
	}
	// The first round does not count. During it the nodes record the upstreams' tools, and free the memory of their own start.
	if _, err := both.round(ctx, editors); err != nil {
		return err
	}
	var rounds [][2]roundCost
	for i := range s.rounds {
		costs, err := both.round(ctx, editors)
		if err != nil {
			return err
		}
		fmt.Fprintf(s.out, "round %d: %v; the other: %v\n", i+1, costs[0], costs[1])
		rounds = append(rounds, costs)
	}
	s.reportEditorRounds(rounds)
	return nil
}

func (s *suite) reportEditorRounds(rounds [][2]roundCost) {
	t := &report.Table{
		Title:   "An editor's cost, relative to " + s.earlier,
		Columns: []string{"FIGURE", "THIS PROGRAM", "THE OTHER", "RATIO", "STANDARD ERROR"},
	}
	for _, figure := range []struct {
		name, format string
		of           func(roundCost) float64
	}{
		{"CPU of an editor's start", "%.1f ms", func(c roundCost) float64 { return c.startMilliseconds }},
		{"CPU of an editor's return in a session", "%.1f ms", func(c roundCost) float64 { return c.returnMilliseconds }},
		{"heap and stacks of an idle editor", "%.0f kB", func(c roundCost) float64 { return c.idleKilobytes }},
	} {
		var current, earlier float64
		var ratios []float64
		isMeasurable := true
		for _, r := range rounds {
			current += figure.of(r[0]) / float64(len(rounds))
			earlier += figure.of(r[1]) / float64(len(rounds))
			isMeasurable = isMeasurable && figure.of(r[0]) > 0 && figure.of(r[1]) > 0
			ratios = append(ratios, figure.of(r[0])/figure.of(r[1]))
		}
		ratio, standardError := meanAndError(ratios)
		t.Rows = append(t.Rows, []string{
			figure.name, fmt.Sprintf(figure.format, current), fmt.Sprintf(figure.format, earlier),
			fmt.Sprintf("%.3fx", ratio), fmt.Sprintf("%.3f", standardError),
		})
		if !isMeasurable {
			s.note("No verdict on the %s: background work outweighed it in a round. Use more -editors, or an idle machine.", figure.name)
			continue
		}
		s.goal(figure.name+", relative to "+s.earlier, "%.3fx", ratio, maxRatio, false)
	}
	s.Tables = append(s.Tables, t)
}
