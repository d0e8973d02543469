package refresh

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRejectedRefreshTokenCountsAgainstTheUserOnlyOnItsFirstUse(t *testing.T) {
	refusal := Failure{Verdict: provider.InvalidToken, Expired: true, RefusesUser: true}
	secondTry := func(w *world) {
		w.server.profile.Reuse = raftfsm.Reuse{Rule: raftfsm.ReuseGrace, Window: time.Minute}
		w.server.before = func(context.Context, string) *Failure {
			if w.credential().Attempt.Again {
				return &refusal
			}
			return lost
		}
	}
	trial := func(w *world) {
		recoveredAt(1 << 50)(w)
		c, _ := w.Read().Cluster()
		w.must(&raftfsm.TryRefreshTokens{Incarnation: c.Incarnation, RecoveredIndex: c.RecoveredIndex})
	}
	for name, c := range map[string]struct {
		level uint16
		set   func(*world)
		want  bool
	}{
		"the first try":      {raftfsm.Level13, func(*world) {}, true},
		"during the upgrade": {raftfsm.Level12, func(*world) {}, false},
		"the second try":     {raftfsm.Level13, secondTry, false},
		"a trial":            {raftfsm.Level13, trial, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorldAt(t, c.level)
				fails(refusal)(w)
				c.set(w)
				var last raftfsm.CompleteRefresh
				w.onComplete = func(done *raftfsm.CompleteRefresh) (error, bool) {
					last = *done
					return nil, false
				}
				w.attempt(w.process("one", nil))
				if last.Outcome != raftfsm.RefreshExpired || last.Refused != c.want {
					t.Errorf("the outcome is %s, refused: %t; want expired, refused: %t", last.Outcome, last.Refused, c.want)
				}
			})
		})
	}
}
