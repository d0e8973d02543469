package main

import (
	"errors"
	"io"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/peer"
)

// costsOf returns rounds with these CPU times in milliseconds, and 400 wakeups each.
func costsOf(milliseconds ...time.Duration) (rounds roundCosts) {
	for _, cpu := range milliseconds {
		rounds = append(rounds, peer.Scheduling{CPU: cpu * time.Millisecond, Wakeups: 400})
	}
	return rounds
}

func TestRatesAreJudgedByTheirTotalCPU(t *testing.T) {
	for name, test := range map[string]struct {
		node        roundCosts
		want        error
		wantsRounds bool
	}{
		"a faster build":                   {costsOf(80, 80, 80), nil, false},
		"an equal build":                   {costsOf(100, 100, 100), errMissedGoal, false},
		"a costly collection in one round": {costsOf(80, 140, 80), errMissedGoal, true},
	} {
		s := newSuite(io.Discard)
		s.earlier = "earlier"
		result := rateResult{rate: fixedRate{20, 0.85}, costs: []roundCosts{costsOf(40, 40, 40), test.node, costsOf(100, 100, 100)}}
		s.reportRates([]rateResult{result})
		if err := s.finishAndJudge(""); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
		if got := result.mayMissByChance(); got != test.wantsRounds {
			t.Errorf("%s: mayMissByChance = %t, want %t", name, got, test.wantsRounds)
		}
	}
}

func TestCostsAreGivenForACallOrAnIdleSecond(t *testing.T) {
	for perSecond, want := range map[int][]string{noLoad: {"32000 us", "200.0"}, 20: {"1600 us", "10.0"}, fullLoad: {"12 us", "0.1"}} {
		if got := costsOf(64, 64).cells(fixedRate{perSecond: perSecond}); !slices.Equal(got, want) {
			t.Errorf("at a rate of %d: got %q, want %q", perSecond, got, want)
		}
	}
}

func TestRatesMeasureANodeAndTheProxy_Long(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux counts wakeups")
	}
	s := newSuite(io.Discard)
	s.program = os.Args[0]
	s.rounds = 1
	results, err := s.measureRates(t.Context(), rateWorkloads(true)[1], []fixedRate{{perSecond: 20}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	for _, server := range []int{ofProxy, ofNode} {
		if got := results[0].costs[server].total(); got.CPU <= 0 || got.Wakeups <= 0 {
			t.Errorf("server %d used %+v, want CPU time and wakeups", server, got)
		}
	}
}
