package cluster

import (
	"errors"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// formOld forms a cluster of three voters and an edge that all run 0.7.0.
func (s *sim) formOld() (voters []*simNode, edge *simNode) {
	s.level = raftfsm.Level14
	s.change = func(c *Config) { c.Self.Level = raftfsm.Level14 }
	voters, edges := s.form(3, 1)
	s.reportConditions()
	return voters, edges[0]
}

// openAt restarts the node as the release with the given level. An old release starts beside voters of its own level.
func (n *simNode) openAt(level uint16) error {
	n.stop()
	n.self.Level = level
	n.s.level = 0
	if level < raftfsm.ReleasedLevel {
		n.s.level = level
	}
	return n.open(false)
}

// upgradeAllButOne stops an old cluster, and starts it with this version, one node after another, except for the voter that it returns.
func (s *sim) upgradeAllButOne() (missing *simNode) {
	voters, edge := s.formOld()
	s.gatewayToken("t")
	crashAll(s.all()...)
	for _, n := range []*simNode{voters[0], edge, voters[1]} {
		checkErr(s.t, n.openAt(raftfsm.Level), "")
	}
	s.until("the upgraded nodes are recorded and serve", time.Minute, func() bool {
		for _, n := range s.running() {
			if s.recordedLevel(n.id) != raftfsm.Level || !n.fresh() {
				return false
			}
		}
		return true
	})
	return voters[2]
}

// files returns the content of each file in the node's data directory.
func (n *simNode) files() map[string]string {
	files := map[string]string{}
	checkErr(n.s.t, filepath.WalkDir(n.path, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	}), "")
	return files
}

func TestNodeRefusesToStartBesideAnOutdatedVoterAndKeepsItsData(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edge := s.formOld()
		voters[1].stop() // an unreachable voter must not hide the outdated one
		for _, n := range []*simNode{voters[2], edge} {
			n.stop()
			before := n.files()
			checkErr(t, n.openAt(raftfsm.Level), "runs 0.7.0 or is held at it, and a rolling upgrade must start from 0.8.0: "+
				"finish the upgrade under 0.8.0 first, or stop every node and then upgrade them all")
			if !maps.Equal(before, n.files()) {
				t.Errorf("the refused start has changed the data directory of %s", n.id)
			}
			checkErr(t, n.openAt(raftfsm.Level14), "")
		}
		s.mustPut("after")
		s.waitForAgents(s.running(), "after")
	})
}

func TestNewNodeRefusesToStartBesideAnOutdatedVoter(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.level = raftfsm.Level14
		first := s.bootstrap("v1")
		s.level = 0
		for _, role := range []raftfsm.NodeRole{raftfsm.RoleEdge, raftfsm.RoleVoter} {
			n := s.add(string(role), "eu")
			err := n.join(s.token(role), first)
			checkErr(t, err, "voter v1 runs 0.7.0")
			checkErr(t, err, "sallyport node remove "+n.id)
		}
		s.remains("the refused voter gets no vote", 2*stableFor, func() bool {
			voting, _ := configuration(first.Node)
			return len(voting) == 1
		})
		s.mustPut("after")
	})
}

func TestOnlyAVoterBeforeThePreviousReleaseIsOutdated(t *testing.T) {
	claimLevel := func(level uint16) func(*simNode) {
		return func(n *simNode) {
			self := *n.Node.self.Load()
			self.Level = level
			n.Node.self.Store(&self)
		}
	}
	// Answer with 404, like an old release. A pattern with a host takes precedence over the node's real handler.
	dropRoute := func(n *simNode) {
		for _, method := range []string{"GET ", "POST "} {
			n.peerNet.members.mux.HandleFunc(method+n.id+pathLevel, http.NotFound)
		}
	}
	for name, test := range map[string]struct {
		imitate func(*simNode)
		want    string
	}{
		"0.8.0": {claimLevel(raftfsm.ReleasedLevel), ""},
		"0.4.0": {claimLevel(raftfsm.OldestLevel), "voter v2 runs 0.4.0 or is held at it"},
		"0.3.0": {claimLevel(raftfsm.OldestLevel - 1), "voter v2 runs a release before 0.4.0"},
		"0.2.0": {dropRoute, "voter v2 runs a release before 0.4.0"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				voters, edges := s.form(2, 1)
				test.imitate(edges[0])
				checkErr(t, voters[0].checkVoterReleases(0), "")
				test.imitate(voters[1])
				checkErr(t, voters[0].checkVoterReleases(0), test.want)
			})
		})
	}
}

func TestUnreachableVoterDoesNotDelayAnOrdinaryRestart(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.level = raftfsm.ReleasedLevel
		voters, _ := s.form(3, 0)
		n := voters[1]
		s.until("the level is saved", time.Minute, func() bool {
			known, err := directory.ReadLastKnown(n.data)
			return err == nil && known.Level == raftfsm.ReleasedLevel
		})
		voters[2].crash()
		checkErr(t, n.openAt(raftfsm.Level), "")
		began := time.Now()
		checkErr(t, n.checkVoterReleases(n.lastKnown.Level), "")
		if took := time.Since(began); took != 0 {
			t.Errorf("the check took %s, want no request to another node", took)
		}
	})
}

func TestStoppedOldClusterRunsAtItsLevelUntilTheLastVoterStartsOrIsRemoved(t *testing.T) {
	for name, finish := range map[string]func(*sim, *simNode) error{
		"starts": func(_ *sim, n *simNode) error { return n.openAt(raftfsm.Level) },
		"is removed": func(s *sim, n *simNode) error {
			_, err := s.leader().RemoveNode(testContext(s.t), Removal{ID: n.id})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				missing := s.upgradeAllButOne()
				s.mustPut("meanwhile")
				s.waitForAgents(s.running(), "meanwhile")
				if !s.leader().acceptsToken("t") {
					t.Error("a token of the old release is refused")
				}
				if _, err := s.leader().revoke("t", true, time.Minute); err != nil {
					t.Errorf("revoke a token: %v", err)
				}
				for _, n := range s.running() {
					if n.acceptsToken("t") {
						t.Errorf("%s accepts the revoked token", n.id)
					}
				}
				rule := raftfsm.PolicyRule{Deny: true, After: &raftfsm.PolicyAfter{Tools: []string{"hr/salary"}, WithinMillis: 60_000}}
				_, err := s.leader().Apply(testContext(t), &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Rules: []raftfsm.PolicyRule{rule}}})
				if !errors.Is(err, ErrOldNode) || !strings.Contains(err.Error(), missing.id) {
					t.Errorf("write a rule that 0.7.0 lacks = %v, want ErrOldNode that names %s", err, missing.id)
				}
				if got := s.leader().Read().LevelInUse(); got != raftfsm.Level14 {
					t.Errorf("the cluster uses level %d, want %d", got, raftfsm.Level14)
				}

				checkErr(t, finish(s, missing), "")
				s.until("the upgrade is finished", time.Minute, s.isUpgraded)
			})
		})
	}
}

func TestVoterThatReturnsWithTheOldReleaseIsReportedAndKeepsTheLevelDown(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		old := s.upgradeAllButOne()
		if _, err := s.leader().revoke("t", false, time.Minute); err != nil {
			t.Fatal(err)
		}
		upgraded := s.nodes["v1"]
		isReported := func() bool { return upgraded.warnsOf(old.id + "/release") }
		s.remains("an unreachable voter is not reported", 2*outdatedVoterInterval, func() bool { return !isReported() })

		checkErr(t, old.openAt(raftfsm.Level14), "")
		s.until("the voter is reported, and serves", time.Minute, func() bool { return isReported() && old.fresh() })
		s.remains("the level stays", 3*recordUpdateInterval, func() bool {
			return isReported() && upgraded.Read().LevelInUse() == raftfsm.Level14 && !old.acceptsToken("t")
		})

		checkErr(t, old.openAt(raftfsm.Level), "")
		s.until("the upgrade is finished, and the warning is gone", time.Minute, func() bool { return s.isUpgraded() && !isReported() })
	})
}
