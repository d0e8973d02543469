package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// raiseLevel lets the cluster use this version's formats if every member supports them. It runs on the leader.
func (w *writer) raiseLevel(ctx context.Context) error {
	view := w.Read()
	_, formed := view.Cluster()
	if !formed || view.UsesLevel(raftfsm.Level) || w.self.Load().Level < raftfsm.Level || view.RequireLevel(raftfsm.Level) != nil {
		return nil
	}
	for _, id := range w.dir.OtherVoters() {
		if got, ok := w.reports.latest(id); ok && got.Self.Level < raftfsm.Level {
			return nil // the voter has just gone back, and its record is about to say so
		}
	}
	_, err := w.commit(ctx, &raftfsm.RaiseLevel{Time: time.Now().UnixMilli(), Level: raftfsm.Level}, raftfsm.RequestID{}, "")
	if errors.Is(err, raftfsm.ErrConflict) {
		return nil // an older node has joined meanwhile
	}
	return err
}
