package cluster

import (
	"fmt"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PreviewRecovery returns the state with which this node would continue after a recovery. It changes nothing on disk.
func (s *Stopped) PreviewRecovery() (raftfsm.View, error) {
	state, _, err := s.loadState()
	if err != nil {
		return raftfsm.View{}, fmt.Errorf("read the state of node %s: %w", s.Node, err)
	}
	barrier, err := raftfsm.Encode(&raftfsm.Barrier{Node: s.Node, Recovered: s.Index}, raftfsm.RequestID{})
	if err == nil {
		_, err = state.Apply(s.Index+1, barrier)
	}
	return state.Read(), err
}
