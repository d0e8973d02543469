package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// raiseLevel lets the cluster use the formats of the highest level that every member supports. It runs on the leader.
func (w *writer) raiseLevel(ctx context.Context) error {
	view := w.Read()
	level := min(raftfsm.Level, w.self.Load().Level, lowestLevel(view))
	for _, id := range w.dir.OtherVoters() {
		if got, ok := w.reports.latest(id); ok {
			// The voter may have just been downgraded, which its report shows before its record does.
			level = min(level, got.Self.Level)
		}
	}
	if level <= view.LevelInUse() {
		return nil
	}
	_, err := w.commit(ctx, raftfsm.NewRaiseLevel(time.Now().UnixMilli(), level), raftfsm.RequestID{}, "")
	if errors.Is(err, raftfsm.ErrConflict) {
		return nil // an older node has joined meanwhile
	}
	return err
}
