package identity

import (
	"errors"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSuspensionCoversEveryAgentOfADelegationChain(t *testing.T) {
	caller := Caller{Agent: &raftfsm.Agent{Name: "Worker"}, Act: []string{"Worker", "Planner"}}
	for agent, want := range map[string]bool{"Worker": true, "Planner": true, "Other": false} {
		view := raftfsm.View{}.With(&raftfsm.PendingSubjects{{Kind: raftfsm.SuspendAgent, ID: agent}: {}})
		err := caller.CheckSuspension(view)
		suspension, got := errors.AsType[*SuspendedError](err)
		if got != want || (got && suspension.Agent != agent) {
			t.Errorf("with %s suspended, CheckSuspension = %v, want a refusal: %t", agent, err, want)
		}
	}
}
