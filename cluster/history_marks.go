package cluster

import (
	"context"
	"os"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkStoredVerdicts refuses to start a node that has learned in an earlier run that it was removed or has another history. Two such
// voters could otherwise elect each other. A recovery overrules both verdicts.
func checkStoredVerdicts(data *DataDir, peers *directory.Directory) error {
	if _, err := os.Stat(data.File(recoveryFile)); err == nil {
		peers.SetSelfRemoved(false)
		return nil
	}
	switch {
	case peers.IsRemoved(data.Node):
		return &directory.RemovedError{Node: data.Node}
	case data.HistoryMark().State == storage.Diverged:
		return errOtherHistory
	}
	return nil
}

// mayCampaign reports whether this node may ask for votes.
func (rp *replica) mayCampaign() bool { return rp.dataDir.HistoryMark() == storage.HistoryMark{} }

// withRestoreMark runs restore, which must return nil only once the cluster has committed the restored state. Raft stores that state on
// the leader first, and cannot take it back if the other voters continue without it. So the leader is marked meanwhile, and a marked node
// does not campaign.
func (w *writer) withRestoreMark(ctx context.Context, restore func() error) error {
	if err := w.restores.Acquire(ctx, 1); err != nil {
		return err
	}
	defer w.restores.Release(1)
	voters, err := votersOf(w.currentRaft())
	if err != nil {
		return err
	}
	view := w.state.Read()
	if c, _ := view.Cluster(); view.Has(raftfsm.FeatureHistoryComparison) && len(voters) > 1 && w.mayCampaign() {
		if err := w.dataDir.SetHistoryMark(storage.HistoryMark{State: storage.Restoring, Incarnation: c.Incarnation}); err != nil {
			return err
		}
	}
	if err := restore(); err != nil {
		return err
	}
	if err := w.dataDir.ClearRestoring(); err != nil {
		w.log.Warn("cannot remove the mark of the finished restore", "error", err)
	}
	return nil
}

// clearRestoreMark removes the mark of a restore that has ended with an error or a crash, if isSettled says so.
func (w *writer) clearRestoreMark(isSettled func(storage.HistoryMark) bool) error {
	if !w.restores.TryAcquire(1) {
		return nil
	}
	defer w.restores.Release(1)
	if mark := w.dataDir.HistoryMark(); mark.State != storage.Restoring || !isSettled(mark) {
		return nil
	}
	return w.dataDir.ClearRestoring()
}

// settleRestores clears the Restoring mark that an interrupted restore has left. It cannot wait for a leader to confirm this node's
// history: a marked node does not campaign, and may be the only one that can win an election. Clearing the mark is safe if the restored
// state was never stored, or if a majority of the voters has it.
func (hc *historyCheck) settleRestores(ctx context.Context) {
	isSettled := func(mark storage.HistoryMark) bool {
		view := hc.state.Read()
		if c, formed := view.Cluster(); !formed || c.Incarnation <= mark.Incarnation {
			// The restore has not taken effect here. But during a shutdown its state may be stored and not loaded, so keep the mark then.
			return ctx.Err() == nil
		}
		own := view.Period().Last
		agreed, decided := hc.askVoters(ctx, hc.raftVoters(), own.Index)
		return decided && agreed == own
	}
	for range retry.Poll(ctx, hc.timing.heartbeat) {
		health.ReportJob(ctx, hc.writer.clearRestoreMark(isSettled))
	}
}
