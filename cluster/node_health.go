package cluster

import (
	"context"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

// readiness returns the conditions that decide whether this node serves calls. Their messages are public.
func (rep *reporter) readiness() []health.Condition {
	node := health.Condition{Kind: health.Node, State: health.OK}
	if rep.load != nil {
		if _, draining := rep.load(); draining {
			node.State = health.Warning
			node.Message = "the node is about to stop"
			node.Remedy = "Send calls to another node."
		}
	}
	fresh := health.Condition{Kind: health.Freshness, State: health.OK}
	allowance := rep.allowance(rep.Read())
	if _, err := rep.fresh.Within(allowance); err != nil {
		fresh.State, fresh.Message = health.Failing, err.Error()
		fresh.Remedy = "Check that a majority of the voters is running, that this node can reach them, and that its clock is correct."
		if isolated := rep.diagnosis.isolation(); isolated != nil {
			fresh.Message, fresh.Remedy = isolated.problem+": "+fresh.Message, isolated.remedy
		}
	} else if allowance <= rep.fresh.Bound() && rep.fresh.IsCatchingUp() {
		fresh.State, fresh.Message = health.Warning, "the node is still catching up with the leader"
		fresh.Remedy = "Wait. If this lasts, check the node's CPU, its disk and its link to the leader."
	}
	disk := health.Condition{Kind: health.Disk, State: health.OK}
	if rep.disk.Low() {
		disk.State, disk.Message = health.Failing, "the disk is nearly full: calls cannot be recorded"
		disk.Remedy = "Free space or enlarge the disk of the data directory, or shorten --audit-retention."
	}
	return []health.Condition{node, fresh, disk}
}

// Problems returns the reasons why this node does not serve calls, or nil if it does.
func (rep *reporter) Problems() (out []string) {
	for _, c := range rep.readiness() {
		if c.NeedsAttention() {
			out = append(out, c.Message)
		}
	}
	return out
}

// explainReadiness returns the same conditions as readiness, with details that only administrators may see.
func (rep *reporter) explainReadiness() []health.Condition {
	conditions := rep.readiness()
	for i := range conditions {
		switch c := &conditions[i]; {
		case c.Kind == health.Freshness && rep.fresh.Check() != nil:
			if c.State == health.OK {
				c.State, c.Message = health.Warning, "this node is cut off from the leader, and serves calls only under the onStale allowance"
				c.Remedy = "Restore the connection to a majority of the voters before the allowance ends."
			}
			if why := rep.fresh.LastError(); why != nil {
				c.Message += "; the last attempt to prove the state fresh failed: " + why.Error()
			}
		case c.Kind == health.Disk && c.State != health.OK:
			c.Message += "; " + rep.disk.Shortage()
		case c.Kind == health.Disk:
			if _, err := rep.disk.Usable(); err != nil {
				c.State, c.Message = health.Unknown, "the free space of the disk cannot be read: "+err.Error()
				c.Remedy = "Monitor the disk of the data directory by other means."
			}
		}
	}
	return conditions
}

// diskSpeed reports whether writes to the Raft log are slow.
func (rr *raftRunner) diskSpeed() []health.Condition {
	speed := health.Condition{Kind: health.Disk, Subject: "speed", State: health.OK}
	if rr.store.StaysSlow() {
		speed.State, speed.Message = health.Warning, "each write to the Raft log takes more than a second"
		speed.Remedy = "Check the disk of the data directory, and what else uses it."
	}
	return []health.Condition{speed}
}

// startJob runs a job until the node shuts down. The job must call health.ReportJob.
func (rp *replica) startJob(name string, run func(context.Context)) {
	rp.work.Go(func() { rp.conditions.RunJob(rp.ctx, name, run) })
}

// startLoop runs a loop that has no condition of its own, and starts it again after a panic.
func (rp *replica) startLoop(loop func()) {
	rp.work.Keep(rp.ctx, func(context.Context) { loop() })
}

// startVital runs a loop that cannot start again, because it holds Raft's state or a socket. The node stops if the loop panics.
func (rp *replica) startVital(in *task.Background, loop func()) {
	in.Go(func() {
		if err := task.Try(loop); err != nil {
			rp.fail(err)
		}
	})
}
