package dailycap

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// world is the fixture for daily call limits: a leader with a real state machine, in virtual time that begins at midnight. For simplicity,
// an agent's bearer token is its name.
type world struct {
	store            *storetest.Store
	leader           Leader
	requests, writes atomic.Int32
	// The hooks before and after run around each request to the leader. They sleep to simulate latency, or return an error to simulate a
	// lost request or a lost reply.
	before, after func(Request) error
}

func withWorld(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) { test(t, newWorld(t)) })
}

func newWorld(t testing.TB) *world {
	pass := func(Request) error { return nil }
	w := &world{store: storetest.New(t), before: pass, after: pass}
	w.leader = Leader{
		Store: w, MayUse: func(c identity.Caller, _ *raftfsm.Upstream, _ *Call) bool { return c.Agent.Name != "outsider" },
		Authenticate: func(_ context.Context, h http.Header, _ string) (identity.Caller, error) {
			if agent, ok := w.Read().Agent(h.Get("Authorization")); ok {
				return identity.Caller{Agent: agent}, nil
			}
			return identity.Caller{}, identity.ErrUnknown
		},
	}
	return w
}

func (w *world) Read() raftfsm.View { return w.store.Read() }

func (w *world) Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	w.writes.Add(1)
	return w.store.Apply(ctx, c)
}

func (w *world) must(c raftfsm.Command) raftfsm.Result {
	result, err := w.store.Apply(context.Background(), c)
	if err != nil {
		panic(err)
	}
	return result
}

func (w *world) agent(name string, perDay uint32) {
	w.must(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: name, Limits: raftfsm.Limits{PerDay: perDay}}})
}

func (w *world) upstream(perDay uint32) {
	w.must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "u", URL: "https://u.example", Grant: raftfsm.GrantNone, Limits: raftfsm.Limits{PerDay: perDay},
	}})
}

func (w *world) node(id string) *Blocks {
	return New(w.Read, func(ctx context.Context, r Request) (Reply, error) {
		w.requests.Add(1)
		if err := w.before(r); err != nil {
			return Reply{}, err
		}
		reply, err := w.leader.Reserve(ctx, cluster.Peer{ID: id, Role: string(raftfsm.RoleVoter)}, r)
		return reply, errors.Join(err, w.after(r))
	})
}

func callOf(agent string) *Call {
	return &Call{ForwardedCall: identity.ForwardedCall{Upstream: "u", Header: http.Header{"Authorization": {agent}}}}
}

func take(node *Blocks, agent string) (*Charge, error) {
	keys := []raftfsm.CapKey{{Kind: raftfsm.CapAgent, Name: agent}, {Kind: raftfsm.CapUpstream, Name: "u"}}
	return node.Take(context.Background(), keys, callOf(agent))
}

// calls makes n calls as the given agent, and returns how many of them the daily limits allowed.
func calls(node *Blocks, agent string, n int) (made int) {
	for range n {
		if charge, err := take(node, agent); err == nil && charge.Spend() {
			made++
			charge.Close()
		}
	}
	return made
}

func want[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestDailyCapIsEnforcedAcrossNodesWithFewRequestsToTheLeader(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 1000)
		w.before = func(Request) error { time.Sleep(time.Millisecond); return nil }
		var made atomic.Int32
		var callers sync.WaitGroup
		for _, node := range []*Blocks{w.node("a"), w.node("b"), w.node("c")} {
			for range 20 {
				callers.Go(func() { made.Add(int32(calls(node, "A", 50))) })
			}
		}
		callers.Wait()
		want(t, "calls", made.Load(), 1000)
		if requests := w.requests.Load(); requests > 103 {
			t.Errorf("the leader got %d requests, want one for each block and at most one more for each node", requests)
		}
		writes, requests := w.writes.Load(), w.requests.Load()
		want(t, "calls at a restarted node", calls(w.node("a"), "A", 100), 0)
		want(t, "requests of the restarted node", w.requests.Load()-requests, 1)
		want(t, "writes for the restarted node", w.writes.Load()-writes, 0)
	})
}

func TestDailyCapResetsAndReservedQuotaExpiresAtMidnight(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 500)
		a, b := w.node("a"), w.node("b")
		time.Sleep(24*time.Hour - time.Minute)
		held, _ := take(b, "A")
		want(t, "calls beside another node's block", calls(a, "A", 600), 495)
		_, err := take(a, "A")
		want(t, "error", fmt.Sprint(err), "agent A has reached its cap of 500 calls a day, which resets at 2000-01-02T00:00:00Z")
		time.Sleep(time.Minute)
		made := calls(b, "A", 1)
		held.Close()
		want(t, "calls on the next day", made+calls(a, "A", 600)+calls(b, "A", 600), 500)
		a.Sweep(time.Now().Add(24 * time.Hour))
		want(t, "blocks after a sweep", len(a.blocks), 0)
	})
}

func TestLeadersClockDecidesWhenADailyCapResets(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 10)
		reply := Reply{Calls: 1, Day: 20_000, ValidFor: time.Minute, PerDay: 10, Reserved: 10, Index: 99}
		node := New(w.Read, func(context.Context, Request) (Reply, error) { w.requests.Add(1); return reply, nil })
		keys := []raftfsm.CapKey{{Kind: raftfsm.CapAgent, Name: "A"}}
		for range 2 {
			_, first := node.Take(t.Context(), keys, callOf("A"))
			_, second := node.Take(t.Context(), keys, callOf("A"))
			if spent, ok := errors.AsType[*SpentError](second); first != nil || !ok || !spent.Resets.Equal(reply.Day.End()) {
				t.Fatalf("two calls got %v and %v, want one call and then a refusal until %s", first, second, reply.Day.End())
			}
			time.Sleep(time.Minute)
			reply.Day++
		}
		want(t, "requests of a node whose state lags", w.requests.Load(), 2)
	})
}

func TestLostReplyFromTheLeaderWastesNoDailyQuota(t *testing.T) {
	for _, lost := range []error{cluster.ErrUnknownOutcome, cluster.ErrNoLeader} {
		withWorld(t, func(t *testing.T, w *world) {
			w.agent("A", 5)
			w.after = func(Request) error {
				if w.requests.Load()%2 == 1 {
					return lost
				}
				return nil
			}
			want(t, "calls", calls(w.node("a"), "A", 20), 5)
			want(t, "writes", w.writes.Load(), 5)
		})
	}
}

func TestCallThatNeedsDailyQuotaWaitsForALeaderElection(t *testing.T) {
	for _, failure := range []error{cluster.ErrNotLeader, cluster.ErrUnknownOutcome, cluster.ErrStale} {
		withWorld(t, func(t *testing.T, w *world) {
			w.agent("A", 10)
			elected := time.Now().Add(leaderTimeout / 2)
			w.before = func(Request) error {
				if time.Now().Before(elected) {
					return failure
				}
				return nil
			}
			want(t, "calls after "+failure.Error(), calls(w.node("a"), "A", 1), 1)
		})
	}
}

func TestCancelledCallStopsWaitingAndLeavesItsDailyQuotaToTheNextCall(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 1)
		w.before = func(Request) error { time.Sleep(2 * time.Second); return nil }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		node := w.node("a")
		_, err := node.Take(ctx, []raftfsm.CapKey{{Kind: raftfsm.CapAgent, Name: "A"}}, callOf("A"))
		want(t, "error of the cancelled call", err, context.DeadlineExceeded)
		want(t, "later calls", calls(node, "A", 2), 1)
		want(t, "requests", w.requests.Load(), 1)
	})
}

func TestLeaderWithStaleStateGrantsNoDailyQuota(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 10)
		request := Request{Call: callOf("A"), Want: Want{Kind: raftfsm.CapAgent, Name: "A", ID: 1}, Index: w.Read().Index() + 1}
		_, err := w.node("a").ask(t.Context(), request)
		want(t, "the error is ErrStale", errors.Is(err, cluster.ErrStale), true)
		want(t, "writes", w.writes.Load(), 0)
	})
}

func TestNodeWithoutALeaderUsesItsReservedDailyQuotaAndThenRefusesCalls(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 1000)
		node := w.node("a")
		calls(node, "A", 1)
		w.before = func(Request) error { return cluster.ErrNotLeader }
		want(t, "calls", calls(node, "A", 20), 9)
	})
}

func TestChangedDailyCapAppliesAtOnceAndKeepsTodaysCallCount(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 100_000)
		a, b := w.node("a"), w.node("b")
		calls(a, "A", 3)
		calls(b, "A", 2)
		w.agent("A", 20)
		want(t, "calls under the lowered cap", calls(a, "A", 1)+calls(b, "A", 50)+calls(a, "A", 50), 15)
		w.agent("A", 30)
		want(t, "calls under the raised cap", calls(a, "A", 50), 10)
		w.must(&raftfsm.DeleteAgent{Name: "A", RevocationID: "r"})
		w.agent("A", 30)
		want(t, "calls of an agent that was created again", calls(a, "A", 50), 0)
		w.agent("A", 0)
		want(t, "calls without a cap", calls(a, "A", 50), 50)
	})
}

func TestIdleNodeReturnsItsReservedQuotaWhenTheDailyCapIsLowered(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 100_000)
		idle := w.node("idle")
		calls(idle, "A", 3)
		w.agent("A", 20)
		for _, lost := range []error{cluster.ErrNoLeader, nil, nil} {
			w.before = func(Request) error { return lost }
			idle.Sweep(time.Now())
			synctest.Wait()
		}
		want(t, "requests", w.requests.Load(), 3)
		want(t, "calls at another node", calls(w.node("b"), "A", 50), 17)
		want(t, "calls at the idle node", calls(idle, "A", 50), 0)
	})
}

func TestRequestForDailyQuotaWithoutARequestIDIsRefused(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 10)
		_, err := w.node("a").ask(t.Context(), Request{Call: callOf("A"), Want: Want{Kind: raftfsm.CapAgent, Name: "A"}})
		want(t, "the error is ErrInvalid", errors.Is(err, raftfsm.ErrInvalid), true)
		want(t, "writes", w.writes.Load(), 0)
	})
}

func TestRequestForDailyQuotaWithoutTheCallersTokenReservesNothing(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 1000)
		calls(w.node("a"), "A", 1)
		reply, err := w.node("edge").ask(t.Context(), Request{Want: Want{Kind: raftfsm.CapAgent, Name: "A", ID: 1, Unused: 10}})
		if err != nil || reply.Calls != 0 || reply.Reserved != 10 || w.writes.Load() != 1 {
			t.Errorf("got %+v and %v after %d writes, want no calls and no change", reply, err, w.writes.Load())
		}
	})
}

func TestCallCountsTowardsAllOfItsDailyCapsOrTowardsNone(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 2)
		w.agent("B", 10)
		w.upstream(5)
		node := w.node("a")
		unsent, _ := take(node, "A")
		unsent.Close()
		unsent.Close()
		want(t, "a returned charge can be spent", unsent.Spend(), false)
		want(t, "calls of A", calls(node, "A", 9), 2)
		want(t, "calls of B", calls(node, "B", 9), 3)
		w.upstream(0)
		want(t, "further calls of B", calls(node, "B", 9), 7)
	})
}

func TestSlowOrRefusedRequestForDailyQuotaDoesNotDelayOtherCallers(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("slow", 10)
		w.agent("A", 10)
		w.agent("outsider", 0)
		node, release := w.node("a"), make(chan struct{})
		w.before = func(r Request) error {
			if r.Call.Header.Get("Authorization") != "A" {
				<-release
			}
			return nil
		}
		go calls(node, "slow", 1)
		synctest.Wait()
		want(t, "calls while another caller waits", calls(node, "A", 2), 2)

		w.upstream(10)
		go func() { want(t, "calls of a caller whom the leader refuses", calls(node, "outsider", 1), 0) }()
		synctest.Wait()
		go func() { want(t, "calls that waited for that refusal", calls(node, "A", 1), 1) }()
		synctest.Wait()
		close(release)
		synctest.Wait()
	})
}

func TestFailedQuotaReservationForOneCallDoesNotFailOtherWaitingCalls(t *testing.T) {
	for failure, made := range map[error]int{errors.New("the request is too large"): 1, cluster.ErrNoLeader: 0} {
		withWorld(t, func(t *testing.T, w *world) {
			w.agent("odd", 0)
			w.agent("A", 0)
			w.upstream(10)
			w.before = func(r Request) error {
				if time.Sleep(time.Second); r.Call.Header.Get("Authorization") == "odd" {
					return failure
				}
				return nil
			}
			node := w.node("a")
			go calls(node, "odd", 1)
			synctest.Wait()
			want(t, "calls after "+failure.Error(), calls(node, "A", 1), made)
		})
	}
}

func TestAnyNodeCanDetectAnExhaustedDailyCapWithoutReservingCalls(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 200)
		a, b := w.node("a"), w.node("b")
		check := func(node *Blocks) error {
			return node.Check(t.Context(), []raftfsm.CapKey{{Kind: raftfsm.CapAgent, Name: "A"}}, callOf("A"))
		}
		want(t, "an unused cap", check(b), nil)
		want(t, "requests", w.requests.Load(), 0)
		want(t, "calls", calls(a, "A", 199), 199)
		want(t, "the node that holds the last call", check(a), nil)
		if _, isSpent := errors.AsType[*SpentError](check(b)); !isSpent {
			t.Error("a node that has made no call does not find the cap spent")
		}
		want(t, "the last call", calls(a, "A", 2), 1)
	})
}

func TestDailyCapIsNeverExceededUnderInjectedFaults(test *testing.T) {
	rapid.Check(test, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			w := newWorld(test)
			perDay := 300
			made := 0
			w.agent("A", uint32(perDay))
			nodes, pass := []*Blocks{w.node("0"), w.node("1"), w.node("2")}, w.before
			lose := func(Request) error { return cluster.ErrNoLeader }
			for range 60 {
				i := rapid.IntRange(0, 2).Draw(t, "node")
				w.before, w.after = pass, pass
				switch rapid.IntRange(0, 7).Draw(t, "fault") {
				case 0:
					nodes[i] = w.node(fmt.Sprint(i))
				case 1:
					w.before = lose
				case 2:
					w.after = lose
				case 3:
					perDay = rapid.IntRange(1, 2000).Draw(t, "cap")
					w.agent("A", uint32(perDay))
				case 4:
					unsent, _ := take(nodes[i], "A")
					unsent.Close()
				}
				if rapid.Bool().Draw(t, "sweep") {
					for _, node := range nodes {
						node.Sweep(time.Now())
					}
					synctest.Wait()
				}
				n := calls(nodes[i], "A", rapid.IntRange(1, 30).Draw(t, "calls"))
				if made += n; n > 0 && made > perDay {
					t.Fatalf("%d calls were made under a cap of %d", made, perDay)
				}
			}
		})
	})
}

func TestDailyCapCheckAllocatesNothingIfNoCapApplies(t *testing.T) {
	limits := raftfsm.Limits{PerMinute: 1}
	caller := &identity.Caller{Agent: &raftfsm.Agent{Limits: limits}, User: &raftfsm.User{}, UserLimits: limits}
	u := &raftfsm.Upstream{Name: "u", Limits: limits, ToolLimits: map[string]raftfsm.Limits{"other": {PerDay: 1}, "t*": limits}}
	want(t, "allocations", testing.AllocsPerRun(10, func() { want(t, "caps", len(KeysOf(caller, u, "t")), 0) }), 0)
}

func TestNearlyExhaustedDailyCapRaisesAWarningThatNamesNoUser(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.agent("A", 10)
		w.must(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
			Name: "corp", Issuer: "https://idp.example", UserLimits: raftfsm.Limits{PerDay: 1},
		}})
		warnings := func() string {
			var lines []string
			for _, c := range Conditions(w.Read(), time.Now()) {
				lines = append(lines, fmt.Sprint(c.Name(), " ", c.State, ": ", c.Message))
			}
			return strings.Join(lines, "\n")
		}
		node := w.node("a")
		calls(node, "A", 8)
		want(t, "conditions at 80%", warnings(), "")
		calls(node, "A", 1)
		w.must(&raftfsm.ReserveCalls{
			Key: raftfsm.CapKey{Kind: raftfsm.CapUser, Name: "corp#ann"}, Day: raftfsm.DayOf(time.Now()),
			Wanted: raftfsm.Reservation{Node: "a", ID: 1, Calls: 1, Cap: 1},
		})
		want(t, "conditions at 90%", warnings(), "daily_cap/agent/A warning: 9 of today's 10 calls are used or reserved\n"+
			"daily_cap/users/corp warning: users who have used at least 90% of today's calls: 1")
		time.Sleep(24 * time.Hour)
		want(t, "conditions on the next day", warnings(), "")
	})
}
