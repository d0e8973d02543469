package main

import (
	"errors"
	"fmt"
	"math"

	"github.com/sallyport-gateway/sallyport/bench/report"
)

// A missed goal of the suite must be news. Its only goals are therefore the comparison with the last release, and the limits that the
// manual promises. Any other measurement is a figure, which has no verdict.

var errMissedGoal = errors.New("missed a goal")

// goal adds a goal to the report. A figure of 0 means that it was not measured.
func (s *suite) goal(name, format string, figure, limit float64, atLeast bool) {
	want := "at most "
	met := figure <= limit
	if atLeast {
		want, met = "at least ", figure >= limit
	}
	g := report.Goal{Name: name, Want: want + fmt.Sprintf(format, limit), Figure: fmt.Sprintf(format, figure), Met: met && figure != 0}
	if figure == 0 {
		g.Figure, g.Because = "-", "not measured"
	}
	s.Goals = append(s.Goals, g)
}

// ratioGoal adds a goal for the mean of the rounds' ratios to the program that -against names.
func (s *suite) ratioGoal(name string, ratios []float64, limit float64) {
	mean, standardError := meanAndError(ratios)
	s.goal(name+" relative to "+s.earlier, "%.3fx", mean, limit, false)
	if len(ratios) > 1 {
		s.Goals[len(s.Goals)-1].Figure += fmt.Sprintf(" ± %.3f", standardError)
	}
}

// ceiling adds a goal for a figure that may be zero. The figure is rounded first, because the nodes' own work adds a little to each.
func (s *suite) ceiling(name string, figure, limit float64, decimals int, unit string) {
	scale := math.Pow10(decimals)
	figure = max(0, math.Round(figure*scale)/scale)
	s.Goals = append(s.Goals, report.Goal{
		Name: name, Want: fmt.Sprintf("at most %g%s", limit, unit), Figure: fmt.Sprintf("%.*f%s", decimals, figure, unit), Met: figure <= limit,
	})
}

// figure adds a measurement without a goal to the report. A value of 0 means that it was not measured.
func (s *suite) figure(name, format string, value float64) {
	if s.figures == nil {
		s.figures = &report.Table{Title: "Other figures", Columns: []string{"FIGURE", "VALUE"}}
		s.Tables = append(s.Tables, s.figures)
	}
	text := "-"
	if value != 0 {
		text = fmt.Sprintf(format, value)
	}
	s.figures.Rows = append(s.figures.Rows, []string{name, text})
}

// finishAndJudge is like finish, but also fails if a goal is missed.
func (s *suite) finishAndJudge(dir string) error {
	s.judgeAllCalls()
	for _, g := range s.Goals {
		if !g.Met {
			s.problems = append(s.problems, fmt.Errorf("%w: %s: got %s, want %s", errMissedGoal, g.Name, g.Figure, g.Want))
		}
	}
	return s.finish(dir)
}
