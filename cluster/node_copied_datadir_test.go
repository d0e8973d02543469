package cluster

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// cloneOf returns a new, stopped node that has the ID of n and a copy of its data directory, as if its machine had been cloned.
func (s *sim) cloneOf(n *simNode) *simNode {
	s.t.Helper()
	clone := s.add(n.id+"-clone", "eu")
	copyDir(s.t, n.path, clone.path)
	clone.id = n.id
	clone.self.URL = n.self.URL
	clone.doomed = true
	return clone
}

func TestCloneOfARunningNodeDoesNotStart_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		all := slices.Concat(voters, edges)
		for _, n := range all {
			if err := s.cloneOf(n).open(false); !errors.Is(err, ErrClone) {
				t.Errorf("starting a clone of %s returned %v, want %v", n.id, err, ErrClone)
			}
		}
		s.remains("all originals are fresh", 15*time.Second, func() bool {
			return !slices.ContainsFunc(all, func(n *simNode) bool { return !n.fresh() })
		})
	})
}

func TestClonedNodeStopsEvenIfItCannotReachTheOriginal_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		_, edges := s.form(3, 1)
		n := edges[0]
		// Let the edge receive the whole Raft log before it is cloned. Otherwise the clone would be refused as outdated instead of as a clone.
		time.Sleep(5 * time.Second)
		s.wires.block(n.id, n.id)
		clone := s.cloneOf(n)
		clone.start()
		s.until("the clone stops", time.Minute, func() bool {
			if !n.fresh() {
				t.Fatal("the original is stale, want it fresh while its clone runs")
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			return errors.Is(clone.failure, ErrClone)
		})
	})
}

func TestLeaderKeepsTheOlderOfTwoProcessesWithTheSameNodeID(t *testing.T) {
	type report struct {
		// These times are in seconds: `at` is when the leader receives a node's status report, and `started` is when the node's process started.
		at, started    time.Duration
		process        string
		began, applied uint64
		want           error
	}
	original := func(at time.Duration, applied uint64) report { return report{at, 0, "original", 5, applied, nil} }
	for name, reports := range map[string][]report{
		"restart":               {original(100, 50), {103, 102, "next", 50, 60, nil}},
		"old copy":              {original(100, 50), {103, 102, "copy", 40, 50, ErrOldData}, original(104, 50)},
		"clone":                 {original(100, 50), {101, 99, "clone", 50, 50, ErrClone}, original(102, 50)},
		"clone between reports": {original(100, 50), {102, 101, "clone", 50, 60, nil}, original(103, 60), {104, 101, "clone", 50, 60, ErrClone}},
		"clone is heard first":  {{102, 101, "clone", 50, 60, nil}, original(103, 60), {104, 101, "clone", 50, 60, ErrClone}},
		"late report of a dead process": {
			original(100, 50),
			{102, 101, "next", 50, 60, nil},
			original(103, 50),
			{104, 101, "next", 50, 60, ErrClone},
			{110, 101, "next", 50, 60, nil},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var known process
			for _, r := range reports {
				in := Report{Process: r.process, Began: r.began, Applied: r.applied, Uptime: (r.at - r.started) * time.Second}
				var err error
				if known, err = known.verifyReport("n", in, r.at*time.Second, 5*time.Second); !errors.Is(err, r.want) {
					t.Errorf("report %+v: got %v, want %v", r, err, r.want)
				}
			}
		})
	}
}
