package refresh

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAllowingTokenReuseRetriesARefreshWhoseOutcomeIsUnknown(t *testing.T) {
	for name, c := range map[string]struct {
		before, after string
		state         raftfsm.CredentialState
		generation    uint64
		sent          int
	}{
		"still strict":             {"strict", "strict", raftfsm.CredentialUncertain, 1, 1},
		"non-rotating":             {"strict", "non-rotating", raftfsm.CredentialActive, 2, 2},
		"overlapping":              {"strict", "overlapping", raftfsm.CredentialActive, 2, 2},
		"grace that still lasts":   {"strict", "grace: 10m", raftfsm.CredentialActive, 2, 2},
		"grace that is over":       {"strict", "grace: 1m", raftfsm.CredentialUncertain, 1, 1},
		"reusable after two tries": {"grace: 30s", "non-rotating", raftfsm.CredentialActive, 2, 3},
		"no third try in a grace":  {"grace: 30s", "grace: 10m", raftfsm.CredentialUncertain, 1, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.server.profile = w.server.profile.WithReuse(c.before)
				down := between(0, 30*time.Second)
				w.failWhile(func(string) bool { return down() })
				w.lead(w.process("one", nil))
				time.Sleep(40 * time.Second)
				w.checkSettled(raftfsm.CredentialUncertain, 1)
				w.server.mu.Lock()
				w.server.profile = w.server.profile.WithReuse(c.after)
				w.server.mu.Unlock()
				w.must(upstreamIn())
				time.Sleep(5 * time.Second)
				w.checkSettled(c.state, c.generation)
				w.checkPresented(map[string]int{"rt-1": c.sent})
			})
		})
	}
}

// A node crashes during a refresh, and stays down until the leader has abandoned the refresh. The node then restarts twice. The first
// restart deletes any on-disk record of the request. The second must not conclude from the missing record that the token was never sent.
func TestCredentialRecoversFromAnAbandonedRefreshOnlyIfItsTokenWasNeverSent(t *testing.T) {
	for step, want := range map[Step]raftfsm.CredentialState{StepBegun: raftfsm.CredentialActive, StepAnswered: raftfsm.CredentialUncertain} {
		t.Run(string(step), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				r := w.process("one", func(s Step, _ string) {
					if s == step {
						runtime.Goexit()
					}
				})
				w.attempt(r)
				if err := r.giveUp(t.Context(), w.credential()); err != nil || w.credential().State != raftfsm.CredentialUncertain {
					t.Fatalf("after giveUp the credential is %s (err %v), want uncertain", w.credential().State, err)
				}
				w.restart(w.restart(r))
				w.checkSettled(want, 1)
			})
		})
	}
}

func TestUnsentRefreshTokenStaysUsableIfTheClusterRejectsTheFailureReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		fails(Failure{NotSent: true, Reason: "not UTF-8"})(w)
		w.onComplete = func(c *raftfsm.CompleteRefresh) (error, bool) { return raftfsm.ErrInvalid, c.Problem == "not UTF-8" }
		w.attempt(w.process("one", nil))
		w.checkSettled(raftfsm.CredentialActive, 1)
	})
}
