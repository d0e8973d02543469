//go:build faults

package faults

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// op builds an operation whose start and end are given in seconds.
func op(action Action, value string, call, end float64, outcome Outcome) Op {
	at := func(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
	return Op{Action: action, Key: "k", Value: value, Call: at(call), Return: at(end), Outcome: outcome}
}

func expecting(o Op, expect string) Op {
	o.Expect = expect
	return o
}

func TestCheckerRejectsNonLinearizableHistories(t *testing.T) {
	for name, c := range map[string]struct {
		ops  []Op
		want porcupine.CheckResult
	}{
		"reads follow writes": {
			[]Op{op(Read, "", 0, 1, Done), op(Write, "a", 2, 3, Done), op(Read, "a", 4, 5, Done)}, porcupine.Ok,
		},
		"a read of what was before": {
			[]Op{op(Write, "a", 0, 1, Done), op(Write, "b", 2, 3, Done), op(Read, "a", 4, 5, Done)}, porcupine.Illegal,
		},
		"an acknowledged write is lost": {[]Op{op(Write, "a", 0, 1, Done), op(Read, "", 4, 5, Done)}, porcupine.Illegal},
		"a read during a write, either way": {
			[]Op{op(Write, "a", 0, 9, Done), op(Read, "", 1, 2, Done), op(Read, "a", 3, 4, Done)}, porcupine.Ok,
		},
		"and back": {
			[]Op{op(Write, "a", 0, 9, Done), op(Read, "a", 1, 2, Done), op(Read, "", 3, 4, Done)}, porcupine.Illegal,
		},
		"unknown, much later": {
			[]Op{op(Write, "a", 0, 1, Unknown), op(Write, "b", 2, 3, Done), op(Read, "b", 4, 5, Done), op(Read, "a", 6, 7, Done)}, porcupine.Ok,
		},
		"unknown, twice": {
			[]Op{
				op(Write, "a", 0, 1, Unknown), op(Read, "a", 1, 2, Done), op(Write, "b", 2, 3, Done), op(Read, "b", 4, 5, Done),
				op(Read, "a", 6, 7, Done),
			},
			porcupine.Illegal,
		},
		"unknown, never": {
			[]Op{op(Write, "a", 0, 1, Unknown), op(Write, "b", 2, 3, Done), op(Read, "b", 4, 5, Done)}, porcupine.Ok,
		},
		"refused writes do not count": {[]Op{op(Write, "a", 0, 1, Refused), op(Read, "", 2, 3, Done)}, porcupine.Ok},
		"local reads do not count":    {[]Op{op(Write, "a", 0, 1, Done), op(LocalRead, "", 2, 3, Done)}, porcupine.Ok},
		"a swap": {
			[]Op{op(Write, "a", 0, 1, Done), expecting(op(Swap, "b", 2, 3, Done), "a"), op(Read, "b", 4, 5, Done)}, porcupine.Ok,
		},
		"a swap of something else": {[]Op{op(Write, "a", 0, 1, Done), expecting(op(Swap, "b", 2, 3, Done), "c")}, porcupine.Illegal},
		"two swaps of the same": {
			[]Op{expecting(op(Swap, "a", 0, 3, Done), ""), expecting(op(Swap, "b", 1, 4, Done), "")}, porcupine.Illegal,
		},
		"an unknown swap that found another": {
			[]Op{op(Write, "a", 0, 1, Done), expecting(op(Swap, "b", 2, 3, Unknown), "c"), op(Read, "a", 4, 5, Done)}, porcupine.Ok,
		},
		"an unknown swap that was seen": {
			[]Op{op(Write, "a", 0, 1, Done), expecting(op(Swap, "b", 2, 3, Unknown), "a"), op(Read, "b", 4, 5, Done)}, porcupine.Ok,
		},
		"an unknown write that a swap found": {
			[]Op{op(Write, "a", 0, 1, Unknown), expecting(op(Swap, "b", 2, 3, Done), "a"), op(Read, "b", 4, 5, Done)}, porcupine.Ok,
		},
		"an unknown swap of what never was": {
			[]Op{op(Write, "a", 0, 1, Done), expecting(op(Swap, "b", 2, 3, Unknown), "c"), op(Read, "b", 4, 5, Done)}, porcupine.Illegal,
		},
		"an unknown write before its own call": {[]Op{op(Read, "a", 0, 1, Done), op(Write, "a", 2, 3, Unknown)}, porcupine.Illegal},
	} {
		if got, _ := Linearizable(c.ops, time.Minute); got != c.want {
			t.Errorf("%s: Linearizable = %s, want %s", name, got, c.want)
		}
	}
}

// A write with an unknown outcome may take effect at any later time, which multiplies the orders that the checker has to try.
func TestLinearizabilityCheckIsFastDespiteUnknownOutcomes(t *testing.T) {
	var ops []Op
	value := ""
	for i := range 600 {
		next := fmt.Sprint(i)
		at := float64(i)
		switch {
		case i%7 == 0:
			ops = append(ops, op(Write, next, at, at+1, Unknown))
			if i%14 == 0 {
				value = next
			}
		case i%3 == 0:
			ops = append(ops, op(Write, next, at, at+0.5, Done))
			value = next
		default:
			ops = append(ops, op(Read, value, at, at+0.9, Done))
		}
	}
	began := time.Now()
	if got, _ := Linearizable(ops, time.Minute); got != porcupine.Ok {
		t.Errorf("Linearizable = %s after %s, want Ok", got, time.Since(began))
	}
}

func TestCheckerRejectsReadsThatAreTooStale(t *testing.T) {
	const bound = 10 * time.Second
	asking := func(o Op, after time.Duration) Op {
		o.After = after
		return o
	}
	seeing := func(o Op, value string) Op {
		o.Sees = value
		return o
	}
	writes := []Op{op(Write, "a", 0, 1, Done), op(Write, "b", 20, 21, Done), op(Write, "c", 40, 41, Done)}
	for name, c := range map[string]struct {
		ops  []Op
		want string // want is a substring of the expected violation, or empty if none is expected.
	}{
		"current":                        {[]Op{op(LocalRead, "c", 50, 51, Done)}, ""},
		"as old as may be":               {[]Op{op(LocalRead, "b", 51, 52, Done)}, ""},
		"too old":                        {[]Op{op(LocalRead, "b", 51.1, 52, Done)}, `"c" had replaced that by 41.000s`},
		"older still":                    {[]Op{op(LocalRead, "a", 45, 46, Done)}, `"b" had replaced that by 21.000s`},
		"as if nothing had been written": {[]Op{op(LocalRead, "", 45, 46, Done)}, `"a" had replaced that by 1.000s`},
		"the index asked for":            {[]Op{asking(op(LocalRead, "c", 42, 43, Done), 41500*time.Millisecond)}, ""},
		"older than the index asked for": {
			[]Op{asking(op(LocalRead, "b", 42, 43, Done), 41500*time.Millisecond)}, "may show what was current from 41.500s",
		},
		"the write asked for":            {[]Op{seeing(op(LocalRead, "b", 20.5, 22, Done), "b")}, ""},
		"older than the write asked for": {[]Op{seeing(op(LocalRead, "a", 20.5, 22, Done), "b")}, "asked for the index"},
		"newer than the write asked for": {[]Op{seeing(op(LocalRead, "c", 40, 42, Done), "b")}, ""},
		"nobody wrote it":                {[]Op{op(LocalRead, "x", 42, 43, Done)}, "nobody wrote that"},
		"refused":                        {[]Op{op(Write, "x", 30, 31, Refused), op(LocalRead, "x", 32, 33, Done)}, "was refused"},
		"from the future":                {[]Op{op(Read, "c", 30, 31, Done)}, "at 40.000s only"},
		"unknown writes can come late":   {[]Op{op(Write, "x", 5, 6, Unknown), op(LocalRead, "x", 60, 61, Done)}, ""},
		"unless they were seen early": {
			[]Op{op(Write, "x", 5, 6, Unknown), op(Read, "x", 8, 9, Done), op(LocalRead, "x", 60, 61, Done)}, `"b" had replaced that`,
		},
		"unknown writes that nobody saw": {[]Op{op(Write, "x", 42, 43, Unknown), op(LocalRead, "c", 60, 61, Done)}, ""},
		"unknown writes replace once seen": {
			[]Op{op(Write, "x", 42, 43, Unknown), op(Read, "x", 44, 45, Done), op(LocalRead, "c", 60, 61, Done)}, `"x" had replaced that by 45.000s`,
		},
		"a swap shows what was there": {
			[]Op{op(Write, "x", 42, 43, Unknown), expecting(op(Swap, "y", 44, 45, Done), "x"), op(LocalRead, "x", 60, 61, Done)},
			`"y" had replaced that by 45.000s`,
		},
		"concurrent writes replace each other": {
			[]Op{op(Write, "d", 40, 41, Done), op(LocalRead, "c", 60, 61, Done), op(LocalRead, "d", 60, 61, Done)}, "",
		},
		"reads that failed say nothing": {[]Op{op(LocalRead, "x", 60, 61, Unknown)}, ""},
	} {
		got := StaleReads(append(append([]Op{}, writes...), c.ops...), bound)
		if (c.want == "" && len(got) > 0) || (c.want != "" && (len(got) != 1 || !strings.Contains(got[0], c.want))) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestHistoryVisualizationGivesOverlappingOperationsDifferentClientIDs(t *testing.T) {
	var history []porcupine.Operation
	for i, until := range []int64{100, 3, 9, 8} {
		history = append(history, porcupine.Operation{Call: int64(2 * i), Return: until})
	}
	lanes := ""
	for _, o := range separate(history) {
		lanes += fmt.Sprint(o.ClientId)
	}
	if lanes != "0112" {
		t.Errorf("got the clients %s, want 0112", lanes)
	}
}

func TestCheckerRejectsRefusedWritesThatTookEffect(t *testing.T) {
	denied := op(Write, "a", 0, 1, Unknown)
	denied.Denied = true
	if got := RefusedButApplied([]Op{denied, op(Read, "", 2, 3, Done)}); len(got) > 0 {
		t.Errorf("findings for a refused write that was never read = %q, want none", got)
	}
	if got := RefusedButApplied([]Op{denied, op(Read, "a", 2, 3, Done)}); len(got) != 1 || !strings.Contains(got[0], "there by 3.000s") {
		t.Errorf("findings for a refused write that was read = %q, want one with the time of the read", got)
	}
}
