//go:build faults

package faults

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

var allKinds = []Kind{Kill, Pause, Power, Slow, Split, Leader, Deaf, Mute, Unplug}

func TestFaultPlanIsReproducibleFromItsSeed(t *testing.T) {
	const length = 5 * time.Minute
	for seed := range uint64(200) {
		s := shape{voters: 3, edges: 2, kinds: allKinds}
		faults := plan(seed, s, length)
		if len(faults) < 100 {
			t.Errorf("seed %d: %d faults in %s, fewer than 100", seed, len(faults), length)
		}
		count := map[Kind]int{}
		for i, f := range faults {
			count[f.Kind]++
			if f.For < shortestFor || f.end() > length || (i > 0 && f.At <= faults[i-1].At) {
				t.Errorf("seed %d: fault %s after %s is too short, out of order or past the end", seed, f, faults[max(0, i-1)])
			}
			for _, g := range faults[:i] {
				if f.onProcess() && g.onProcess() && overlap(f.Nodes, g.Nodes) && g.end() > f.At {
					t.Errorf("seed %d: the faults %s and %s overlap on one process", seed, f, g)
				}
			}
		}
		for _, k := range allKinds {
			if count[k] == 0 {
				t.Errorf("seed %d: no fault of kind %s among %d", seed, k, len(faults))
			}
		}
		if again := plan(seed, s, length); fmt.Sprint(again) != fmt.Sprint(faults) {
			t.Errorf("seed %d gives a different plan the second time", seed)
		}
	}
}

// Each cycle of the fault schedule ends with a calm period. In that period, a majority of the voters must be healthy and connected, so that
// the cluster can make progress.
func TestFaultPlanRegularlyLeavesAMajorityOfVotersHealthy(t *testing.T) {
	for _, s := range []shape{{3, 2, allKinds}, {5, 3, allKinds}, {1, 0, allKinds}, {3, 0, allKinds}} {
		for seed := range uint64(50) {
			faults := plan(seed, s, 3*time.Minute)
			if len(faults) == 0 {
				t.Errorf("%+v, seed %d: the plan has no faults", s, seed)
			}
			for begin := time.Duration(0); begin < 3*time.Minute; begin += cycle {
				leaders, ok := 0, make([]bool, s.voters)
				for i := range ok {
					ok[i] = true
				}
				for _, f := range faults {
					if f.At >= begin+cycle || f.end() <= begin+cycle-calm {
						continue
					}
					if f.Kind == Leader {
						leaders++
						continue
					}
					out := f.Nodes
					if rest := others(f.Nodes, s.nodes()); f.Kind == Split && voters(rest, s) < voters(out, s) {
						out = rest
					}
					for _, n := range out {
						if n < s.voters {
							ok[n] = false
						}
					}
				}
				healthy := -leaders
				for _, h := range ok {
					if h {
						healthy++
					}
				}
				if 2*healthy <= s.voters {
					t.Errorf("%+v, seed %d: %d healthy voters from %s on, want a majority", s, seed, healthy, begin+cycle-calm)
				}
			}
		}
	}
}

func voters(nodes []int, s shape) (n int) {
	for _, i := range nodes {
		if i < s.voters {
			n++
		}
	}
	return n
}

func TestFaultPlanUsesOnlyTheRequestedKindsOfFault(t *testing.T) {
	for _, f := range plan(1, shape{voters: 1, kinds: []Kind{Pause, Split, Leader}}, time.Minute) {
		if f.Kind != Pause || f.Nodes[0] != 0 {
			t.Errorf("the plan has %s, want only pauses of node 0", f)
		}
	}
	if f := plan(1, shape{voters: 1, kinds: []Kind{Split}}, time.Minute); len(f) > 0 {
		t.Errorf("the plan for a single node has the splits %s, want none", f)
	}
}

func TestLogUniformRandomDurationsStayWithinTheirBounds(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	short := 0
	const n = 10000
	for range n {
		d := logUniform(r, 100*time.Millisecond, 10*time.Second)
		if d < 100*time.Millisecond || d > 10*time.Second {
			t.Fatalf("duration = %s, want 100ms to 10s", d)
		}
		if d < time.Second {
			short++
		}
	}
	if short < n*45/100 || short > n*55/100 {
		t.Errorf("%d of %d are shorter than the geometric mean, want about half", short, n)
	}
}
