package main

import (
	"io"
	"testing"
	"time"
)

func TestSearchWithoutAMatchIsJudgedWithoutTheRestOfTheCall(t *testing.T) {
	current := []time.Duration{unredacted: 100, withMatches: 300, withoutMatches: 200}
	earlier := []time.Duration{unredacted: 200, withMatches: 400, withoutMatches: 600}
	if call, search := redactionRatiosOf(current, earlier); call != 0.75 || search != 0.25 {
		t.Errorf("got %v for the call and %v for the search, want 0.75 and 0.25", call, search)
	}
}

func TestRatioGoalJudgesTheMeanOfTheRounds(t *testing.T) {
	s := newSuite(io.Discard)
	s.ratioGoal("met", []float64{0.5, 0.68}, 0.6)
	s.ratioGoal("missed", []float64{0.52, 0.7}, 0.6)
	if got := s.Goals; !got[0].Met || got[1].Met || got[0].Figure != "0.590x ± 0.090" {
		t.Errorf("got the goals %+v, want only the first met, with 0.590x ± 0.090", got)
	}
}
