package callmark

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

var readOfHR = []raftfsm.MarkedItem{{Upstream: "hr", Action: "tools/call", Name: "read"}}

// world is a leader with a rule of ten seconds, and a node that never receives the log.
type world struct {
	leader *storetest.Store
	rules  policy.Version
	memory *Memory
	asked  atomic.Int32
}

func newWorld(t *testing.T, delayOfReply func(request int32) time.Duration) *world {
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	w := &world{leader: &storetest.Store{State: state}}
	after := &raftfsm.PolicyAfter{Tools: []string{"hr/*"}, WithinMillis: raftfsm.MinWithin.Milliseconds()}
	rules := []raftfsm.PolicyRule{{Deny: true, Everyone: true, Tools: []string{"mail/*"}, After: after}}
	for _, c := range append(statetest.Founding(raftfsm.Level),
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "hr", URL: "https://hr.example", Grant: raftfsm.GrantNone}},
		&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Rules: rules, Cedar: policy.RulesToCedar(rules)}},
	) {
		if _, err := w.leader.Apply(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	var frozen raftfsm.View
	w.rules, frozen = policy.New(state).Current()
	leader := &Leader{Store: w.leader}
	w.memory = New(Config{
		Read: func() raftfsm.View { return frozen }, Skew: func() time.Duration { return 0 },
		Ask: func(ctx context.Context, r Request) (Reply, error) {
			defer time.Sleep(delayOfReply(w.asked.Add(1)))
			return leader.Mark(ctx, cluster.Peer{Role: string(raftfsm.RoleVoter)}, r)
		},
	})
	return w
}

func TestBusyCallerAtALaggingNodeWritesTenMarksInAWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(int32) time.Duration { return 20 * time.Millisecond })
		end := time.Now().Add(raftfsm.MinWithin)
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				for ; time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
					if err := w.memory.Remember(t.Context(), w.rules, Caller{Agent: "A"}, readOfHR); err != nil {
						t.Error(err)
					}
				}
			})
		}
		callers.Wait()
		if got := w.asked.Load(); got != raftfsm.SpansPerWindow {
			t.Errorf("the node asked the leader %d times, want %d", got, raftfsm.SpansPerWindow)
		}
	})
}

func TestMarkWhoseSpanHasEndedOnTheWayIsWrittenAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(request int32) time.Duration { return map[int32]time.Duration{1: 5 * time.Second}[request] })
		err := w.memory.Remember(t.Context(), w.rules, Caller{Agent: "A"}, readOfHR)
		if marks := w.leader.Read().CallMarks("A", ""); err != nil || marks[0].Time != time.Now().UnixMilli() {
			t.Errorf("the marks are %+v (err %v), want one of the present time", marks, err)
		}
		slow := newWorld(t, func(int32) time.Duration { return 5 * time.Second })
		if err := slow.memory.Remember(t.Context(), slow.rules, Caller{Agent: "A"}, readOfHR); err == nil {
			t.Error("a use counts as marked although every mark has ended before it arrived, want an error")
		}
	})
}

func TestMarksAreRecalledByTheNodesOwnClock(t *testing.T) {
	w := newWorld(t, func(int32) time.Duration { return 0 })
	w.memory.cfg.Read = w.leader.Read
	w.memory.cfg.Skew = func() time.Duration { return -30 * time.Second } // this node's clock is ahead
	marks := []raftfsm.CallMark{{Item: readOfHR[0], Time: 1000}}
	if _, err := w.leader.Apply(t.Context(), &raftfsm.PutCallMarks{Agent: "A", Marks: marks}); err != nil {
		t.Fatal(err)
	}
	if got := w.memory.Recall(&policy.Request{Agent: "A"})[0].Time; got != 31_000 {
		t.Errorf("the mark has the time %d, want 31000", got)
	}
}
