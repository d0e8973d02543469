package cluster

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// hangingDisk returns two functions: hang makes the next write to a Raft log block, and release unblocks it.
func hangingDisk(s *sim) (hang, release func()) {
	var hangs atomic.Bool
	released := make(chan struct{})
	s.change = func(c *Config) {
		c.beforeLogWrite = func([]*raft.Log) {
			if hangs.CompareAndSwap(true, false) {
				<-released
			}
		}
	}
	return func() { hangs.Store(true) }, sync.OnceFunc(func() { close(released) })
}

// A leader with a hanging disk still sends heartbeats, so Raft alone would never replace it.
func TestLeaderWithAStuckDiskIsReplaced(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		hang, release := hangingDisk(s)
		defer release()
		s.form(3, 0)
		old := s.leader()
		hang()
		go func() { _ = old.put("lost") }()
		next := s.newLeader(old)
		if err := next.put("after"); err != nil {
			t.Error(err)
		}
		release()
		s.until("the old leader follows", time.Minute, func() bool { return old.has("after") && old.Freshness().Check() == nil })
	})
}

// If the first log write of a term stalls, the cluster must not be left with a leader that never becomes ready.
func TestLeaderBecomesReadyAfterTheFirstWriteOfItsTermStalls_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		var hangs atomic.Bool
		s.change = func(c *Config) {
			c.beforeLogWrite = func(logs []*raft.Log) {
				if logs[0].Type == raft.LogNoop && hangs.CompareAndSwap(true, false) {
					// Stall the write for 12 s, so that the new leader's attempt to add its own first entry to the Raft log times out.
					time.Sleep(12 * time.Second)
				}
			}
		}
		s.form(3, 0)
		old := s.leader()
		hangs.Store(true)
		to := "v2"
		if old.id == to {
			to = "v3"
		}
		if err := old.Transfer(to); err != nil {
			t.Fatal(err)
		}
		s.until("a new leader is elected", time.Minute, func() bool {
			n := s.currentLeader()
			return !hangs.Load() && n != nil && n.put("after") == nil
		})
	})
}

// A leader whose disk hangs normally gives way to another voter. The only voter must stay leader, so that the edges keep serving calls.
func TestSoleVoterRemainsLeaderWhileItsDiskHangs(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		hang, release := hangingDisk(s)
		defer release()
		_, edges := s.form(1, 1)
		voter := s.leader()
		hang()
		go func() { _ = voter.put("late") }()
		// Read 100 times while the disk hangs. If each read queued a leadership check in Raft, that queue would fill up and block.
		for i := range 100 {
			if _, err := edges[0].ReadIndex(testContext(t)); err != nil {
				t.Fatalf("read %d during the write: %v", i, err)
			}
		}
		time.Sleep(2 * edges[0].Freshness().Bound())
		if err := edges[0].Freshness().Check(); err != nil {
			t.Errorf("the edge is stale: %v", err)
		}
		release()
		s.until("the write arrives", time.Minute, func() bool { return edges[0].has("late") })
	})
}

func TestCatchUpSucceedsDespiteASlowLogWriteOnTheFollower(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		var isSlow atomic.Bool
		s.change = func(c *Config) {
			id := c.DataDir.Node
			c.beforeLogWrite = func([]*raft.Log) {
				if id == "v3" && isSlow.CompareAndSwap(true, false) {
					time.Sleep(2 * time.Second)
				}
			}
		}
		voters, _ := s.form(3, 0)
		isSlow.Store(true)
		if err := s.leader().put("new"); err != nil {
			t.Fatal(err)
		}
		if err := voters[2].CatchUpBriefly(t.Context()); err != nil || !voters[2].has("new") {
			t.Errorf("CatchUpBriefly returned %v, want the follower to have the write", err)
		}
	})
}

func TestLeaderWithASlowDiskHandsOverToAFasterVoter_Long(t *testing.T) {
	for name, allSlow := range map[string]bool{"only the leader is slow": false, "all voters are slow": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				var isSlow atomic.Bool
				defer isSlow.Store(false)
				s.change = func(c *Config) {
					id := c.DataDir.Node
					c.beforeLogWrite = func([]*raft.Log) {
						if isSlow.Load() && (allSlow || id == "v1") {
							time.Sleep(1500 * time.Millisecond)
						}
					}
				}
				voters, _ := s.form(3, 0)
				isSlow.Store(true)
				for i := range 12 {
					// The error is ignored because a write may fail while leadership moves to another voter.
					_ = s.leader().put(fmt.Sprint("A", i))
					time.Sleep(200 * time.Millisecond)
					for _, n := range voters[1:] {
						if err := n.Freshness().Check(); err != nil {
							t.Fatalf("%s is stale after write %d: %v", n.id, i, err)
						}
					}
				}
				if got := s.leader().id; (got == "v1") != allSlow {
					t.Errorf("%s leads, want v1 to keep leading: %t", got, allSlow)
				}
			})
		})
	}
}
