package refresh

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const sharedID = upstreamName + ":" + raftfsm.SubjectAccount

var badGateway = &Failure{Unavailable: true, Reason: "status 502"}

// newSharedWorld returns a world with a shared account that is due. While isDown is set, refreshes are lost and probes fail as given.
func newSharedWorld(t *testing.T, probe *Failure) (w *world, isDown *atomic.Bool) {
	w = newWorld(t)
	shared := upstreamIn()
	shared.Upstream.SharedAccount = true
	w.must(shared)
	w.connect("shared")
	isDown = new(atomic.Bool)
	w.server.probeFails = isDown.Load
	w.server.probeResult = probe
	w.failWhile(func(string) bool { return isDown.Load() })
	return w, isDown
}

// wantSharedAccountFresh checks that the shared account is active and not due, and that no token was sent twice.
func (w *world) wantSharedAccountFresh() *raftfsm.Credential {
	w.t.Helper()
	w.counts()
	c, _ := w.Read().Credential(sharedID)
	if overdue := time.Since(time.UnixMilli(c.RefreshTime)); c.State != raftfsm.CredentialActive || overdue > time.Second {
		w.t.Fatalf("the shared account is %s (%s) and due since %s, want it active and refreshed", c.State, c.Problem, overdue)
	}
	return c
}

func TestSharedAccountSitsOutAnOutageThatBeginsSoonAfterAPassedProbe(t *testing.T) {
	for name, c := range map[string]struct {
		probe  *Failure
		length time.Duration
	}{
		"status 502":  {badGateway, 2 * time.Hour},
		"no response": {lost, maxPause - time.Minute},
		"status 500":  {inconclusive, maxPause - time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, isDown := newSharedWorld(t, c.probe)
				r := w.process("one", nil)
				w.lead(r)
				time.Sleep(time.Second) // even a token this new is replaced only after another probe
				before := w.wantSharedAccountFresh()
				isDown.Store(true)
				if err := r.Renew(t.Context(), sharedID, before.Generation); !errors.Is(err, ErrOutage) {
					t.Errorf("Renew returned %v, want ErrOutage", err)
				}
				time.Sleep(c.length)
				w.checkPresented(map[string]int{"shared": 1})
				isDown.Store(false)
				time.Sleep(maxProbeInterval + time.Second)
				if got := w.wantSharedAccountFresh().Generation; got != before.Generation+1 {
					t.Errorf("the account is in generation %d after the outage, want %d", got, before.Generation+1)
				}
			})
		})
	}
}

func TestSharedAccountSitsOutALongOutageInWhichSomeProbesTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, isDown := newSharedWorld(t, badGateway)
		isDown.Store(true)
		began := time.Now()
		w.server.probeFails = func() bool {
			if time.Since(began) > maxPause {
				w.server.probeResult = lost
			}
			return isDown.Load()
		}
		w.lead(w.process("one", nil))
		time.Sleep(maxPause + time.Minute)
		isDown.Store(false)
		time.Sleep(maxProbeInterval + time.Second)
		w.wantSharedAccountFresh()
	})
}

func TestSharedAccountIsRefreshedAtAServerThatCannotHandleProbes(t *testing.T) {
	for name, c := range map[string]struct {
		probe    *Failure
		isForced bool
		within   time.Duration
	}{
		"status 500":  {probe: inconclusive, within: time.Minute},
		"no response": {probe: lost, within: maxPause + time.Minute},
		"status 502":  {probe: badGateway, isForced: true, within: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, _ := newSharedWorld(t, c.probe)
				w.server.probeFails = func() bool { return true }
				r := w.process("one", nil)
				w.lead(r)
				if account, _ := w.Read().Credential(sharedID); c.isForced {
					r.Force(account)
				}
				time.Sleep(c.within)
				w.wantSharedAccountFresh()
				if !c.isForced { // later refreshes are not delayed
					time.Sleep(50 * time.Minute)
					w.wantSharedAccountFresh()
				}
			})
		})
	}
}

func TestSharedAccountSurvivesRandomOutagesAndRestarts(t *testing.T) {
	for seed := range uint64(4) {
		synctest.Test(t, func(t *testing.T) {
			t.Logf("seed %d", seed)
			random := rand.New(rand.NewPCG(seed, 0))
			w, isDown := newSharedWorld(t, badGateway)
			r := w.process("one", nil)
			for range 8 {
				isDown.Store(random.IntN(3) > 0) // no refresh is in flight here, which no probe could protect
				stop := w.lead(r)
				time.Sleep(time.Duration(1+random.IntN(60)) * time.Minute)
				if random.IntN(2) == 0 {
					isDown.Store(false)
					time.Sleep(maxProbeInterval + time.Second)
					w.wantSharedAccountFresh()
				}
				stop()
				r = w.restart(r)
			}
		})
	}
}
