package refresh

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// leftByOther has another node begin a refresh of the credential and then disappear.
func (w *world) leftByOther() {
	w.t.Helper()
	now := time.Now()
	w.must(&raftfsm.BeginRefresh{
		Time: now.UnixMilli(), Credential: credentialID, Generation: 1, Attempt: NewAttemptID(), Node: "b",
		Deadline: now.Add(deadline).UnixMilli(),
	})
	w.gone = []string{"b"}
}

// The unreachable node may already have sent the refresh token, so another node may send it only if the provider allows reuse.
func TestRefreshBegunByAnUnreachableNodeIsRetriedOnlyIfItsTokenIsReusable(t *testing.T) {
	for name, c := range map[string]struct {
		rule      raftfsm.ReuseRule
		err       error
		presented map[string]int
	}{
		"strict":       {raftfsm.ReuseStrict, ErrAbandoned, map[string]int{}},
		"grace":        {raftfsm.ReuseGrace, ErrAbandoned, map[string]int{}},
		"overlapping":  {raftfsm.ReuseOverlapping, nil, map[string]int{"rt-1": 1}},
		"non-rotating": {raftfsm.ReuseNonRotating, nil, map[string]int{"rt-1": 1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.server.profile.Reuse = raftfsm.Reuse{Rule: c.rule, Window: time.Minute}
				r := w.process("one", nil)
				w.leftByOther()
				asked := time.Now()
				if err := r.Renew(t.Context(), credentialID, 1); !errors.Is(err, c.err) {
					t.Errorf("Renew = %v, want %v", err, c.err)
				}
				if took := time.Since(asked); took > 5*time.Second {
					t.Errorf("Renew took %s, want at most 5s", took)
				}
				w.checkPresented(c.presented)
				if at := w.credential().Attempt; c.err != nil && (at == nil || at.Node != "b") {
					t.Errorf("attempt = %+v, want node b's attempt kept, because it may still deliver tokens", at)
				}
			})
		})
	}
}

func TestNewLeaderRefreshesNoTokenUntilItsStateIsUpToDate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fresh = make(chan struct{})
		r := w.process("one", nil)
		done := make(chan error)
		go func() { done <- r.Renew(t.Context(), credentialID, 1) }()
		time.Sleep(5 * time.Second)
		w.checkPresented(map[string]int{})
		if c := w.credential(); c.Failures != 0 || c.Attempt != nil {
			t.Errorf("before the state is fresh: %d failures and attempt %+v, want none", c.Failures, c.Attempt)
		}
		close(w.fresh)
		if err := <-done; err != nil {
			t.Error(err)
		}
		synctest.Wait()
		w.checkSettled(raftfsm.CredentialActive, 2)
		w.checkPresented(map[string]int{"rt-1": 1})
	})
}

func TestTokenRenewalReturnsErrNotLeaderIfTheNodeLosesLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		// The channel is never closed, so Renew is still waiting for an up-to-date state when the node loses its leadership.
		w.fresh = make(chan struct{})
		r := w.process("one", nil)
		time.AfterFunc(3*time.Second, func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.follows = true
		})
		if err := r.Renew(t.Context(), credentialID, 1); !errors.Is(err, cluster.ErrNotLeader) {
			t.Errorf("Renew = %v, want %v", err, cluster.ErrNotLeader)
		}
	})
}

// hesitant is a Store that delays the result of one chosen Read by a second, so that the caller gets an outdated state.
type hesitant struct {
	Store
	left atomic.Int32
}

func (s *hesitant) Read() raftfsm.View {
	view := s.Store.Read()
	if s.left.Add(-1) == 0 {
		time.Sleep(time.Second)
	}
	return view
}

func TestTokenRenewalNoticesARefreshThatFinishesConcurrently(t *testing.T) {
	for n := range int32(12) {
		synctest.Test(t, func(t *testing.T) {
			r := newWorld(t).process("one", func(Step, string) { time.Sleep(10 * time.Millisecond) })
			store := &hesitant{Store: r.Store}
			store.left.Store(n + 1)
			r.Store = store
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := r.Renew(ctx, credentialID, 1); err != nil {
				t.Errorf("Renew %d failed: %v", n+1, err)
			}
		})
	}
}
