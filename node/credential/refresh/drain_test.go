package refresh

import (
	"context"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestPausedLeaderBeginsNoRefreshUntilItResumes(t *testing.T) {
	w := newWorld(t)
	r := w.process("first", nil)
	before := w.credential().Generation

	resume := r.Pause()
	w.attempt(r)
	w.checkSettled(raftfsm.CredentialActive, before)

	resume()
	w.attempt(r)
	w.checkSettled(raftfsm.CredentialActive, before+1)
}

func TestNodeIsNotDrainedAtAnyStepOfARefresh(t *testing.T) {
	w := newWorld(t)
	impatient, cancel := context.WithCancel(t.Context())
	cancel()
	var r *Refresher
	r = w.process("first", func(step Step, _ string) {
		if r.Drain(impatient) == nil {
			t.Errorf("Drain succeeded at the step %q, want an error", step)
		}
	})
	w.attempt(r)
	if err := r.Drain(impatient); err != nil {
		t.Errorf("Drain after the refresh returned %v, want nil", err)
	}
}
