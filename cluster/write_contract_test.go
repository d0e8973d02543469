package cluster

import (
	"errors"
	"testing"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The fake store that other tests use must return the same results and errors from Apply as a real leader.
func TestApplyContract(t *testing.T) {
	t.Run("double", func(t *testing.T) {
		checkApplyContract(t, statetest.NewAt(t, raftfsm.ReleasedLevel, "https://gateway.example").Store)
	})
	t.Run("leader", func(t *testing.T) {
		simulate(t, func(t *testing.T, s *sim) {
			s.change = func(c *Config) { c.Self.Level = raftfsm.ReleasedLevel }
			s.form(1, 0)
			checkApplyContract(t, s.leader())
		})
	})
}

// checkApplyContract checks the results and errors of store.Apply. The store must be limited to the previous release's Raft commands,
// because one case expects a newer command to be refused.
func checkApplyContract(t *testing.T, store keyrings.Store) {
	agent := raftfsm.Agent{Name: "A"}
	var last uint64
	for _, c := range []struct {
		name    string
		command raftfsm.Command
		want    error
		// isLogged is true if the command is written to the Raft log, even if applying it then fails. Only then does its result have an index.
		isLogged bool
	}{
		{"success", &raftfsm.PutAgent{Agent: agent}, nil, true},
		{"conflict", &raftfsm.PutAgent{Agent: agent, Expect: new(uint64(1))}, raftfsm.ErrConflict, true},
		{"missing record", &raftfsm.DeleteAgent{Name: "B", RevocationID: "r"}, raftfsm.ErrNotFound, true},
		{"invalid command", &raftfsm.PutAgent{}, raftfsm.ErrInvalid, true},
		{"later level", raftfsm.NewRaiseLevel(1, raftfsm.Level), raftfsm.ErrOldNode, false},
	} {
		res, err := store.Apply(t.Context(), c.command)
		switch {
		case !errors.Is(err, c.want):
			t.Errorf("%s: err = %v, want %v", c.name, err, c.want)
		case !c.isLogged && (res.Index != 0 || res.Err != nil):
			t.Errorf("%s: result = %+v, want none", c.name, res)
		case c.isLogged && (res.Index <= last || !errors.Is(res.Err, c.want)):
			t.Errorf("%s: result = %+v, want an index above %d and the error %v", c.name, res, last, c.want)
		case store.Read().Index() < res.Index:
			t.Errorf("%s: Apply returned before the state had index %d", c.name, res.Index)
		}
		last = max(last, res.Index)
	}
}
