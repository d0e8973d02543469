package cluster

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestReplacedRecordsAreGarbageCollectedOnAllNodes_Long(t *testing.T) {
	for name, patience := range map[string]time.Duration{"the writer waits": time.Minute, "the writer has given up": 0} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.formWithFollowers(2)
				var replaced []weak.Pointer[raftfsm.Agent]
				for i := range 4 {
					for _, n := range s.all() {
						agent, _ := n.Read().Agent("a")
						replaced = append(replaced, weak.Make(agent))
					}
					// Add a node midway, which wakes the tasks that watch the membership. They must not keep a reference to the state that they then read.
					if i == 1 {
						s.addMember("e5", raftfsm.RoleEdge, "eu")
					}
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					_, _ = s.leader().Apply(ctx, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "a", Description: fmt.Sprint(i)}})
					cancel()
					for _, n := range s.all() {
						s.until(n.id+" has the write", time.Minute, func() bool {
							agent, ok := n.Read().Agent("a")
							return ok && agent.Description == fmt.Sprint(i)
						})
					}
				}
				s.until("the replaced records are freed", 5*time.Second, func() bool {
					time.Sleep(time.Second)
					runtime.GC()
					return !slices.ContainsFunc(replaced, func(p weak.Pointer[raftfsm.Agent]) bool { return p.Value() != nil })
				})
			})
		})
	}
}

func TestCommitHookGetsTheStateBeforeAndAfterEachConcurrentWrite(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		var exact atomic.Int32
		s.change = func(c *Config) {
			c.Committed = func(_ context.Context, commit Commit) {
				if put, ok := commit.Command.(*raftfsm.PutAgent); ok {
					agent, ok := commit.After.Agent(put.Agent.Name)
					if ok && agent.CreateIndex == commit.After.Index() && agent.CreateIndex == commit.Before.Index()+1 {
						exact.Add(1)
					}
				}
			}
		}
		n := s.bootstrap("v1")
		var writers sync.WaitGroup
		for _, name := range names("a", 50) {
			writers.Go(func() { _ = n.put(name) })
		}
		writers.Wait()
		if got := exact.Load(); got != 50 {
			t.Errorf("%d commits had the states around their command, want 50", got)
		}
	})
}
