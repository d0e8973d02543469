// Package storetest provides the test double for a cluster's leader, as the code that writes commands sees it.
//
// TestApplyContract in package cluster runs against both the double and a real leader, so that they cannot drift apart.
package storetest

import (
	"context"
	"sync"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Store applies commands to one replica, without Raft. A fixture that injects faults wraps its Apply.
type Store struct {
	*raftfsm.State
	mu sync.Mutex
}

// New returns a Store with an empty state.
func New(t testing.TB) *Store {
	t.Helper()
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	return &Store{State: state}
}

// Apply applies a command at the next index. A rejection by the state machine is both the error and Result.Err.
func (s *Store) Apply(_ context.Context, c raftfsm.Command) (raftfsm.Result, error) {
	if err := s.Read().RequireLevel(raftfsm.LevelOf(c)); err != nil {
		return raftfsm.Result{}, err
	}
	data, err := raftfsm.Encode(c, raftfsm.RequestID{})
	if err != nil {
		return raftfsm.Result{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	res, err := s.State.Apply(s.Applied()+1, data)
	if err != nil {
		return raftfsm.Result{}, err
	}
	return res, res.Err
}
