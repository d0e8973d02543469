package identity

import "github.com/sallyport-gateway/sallyport/raftfsm"

// SuspendedError refuses a call because of an agent's suspension. Unlike ErrRevoked it says nothing against the token, so it must never
// become a 401, at which clients sign their users out.
type SuspendedError struct{ Agent string }

func (e *SuspendedError) Error() string { return "an operator has suspended agent " + e.Agent }

// CheckSuspension returns a *SuspendedError if the calling agent, or one in its delegation chain, is suspended. Authentication does not
// check this, because a suspended agent's tokens stay valid and can be refreshed.
func (c Caller) CheckSuspension(view raftfsm.View) error {
	if view.IsAgentSuspended(c.Agent.Name) {
		return &SuspendedError{c.Agent.Name}
	}
	for _, name := range c.Act {
		if view.IsAgentSuspended(name) {
			return &SuspendedError{name}
		}
	}
	return nil
}
