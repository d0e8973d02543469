package clusterlog

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// pathHead is where a node reports the hash of its last audit record (the head of its log) to the leader.
	pathHead  = "/audit/head"
	headEvery = time.Second
	// headsPerInterval is how many reports of a last audit hash all nodes together aim to send in each headEvery. Each report is a Raft write,
	// so nodes of larger clusters report less often.
	headsPerInterval = 50
	headTimeout      = 5 * time.Second
	// retentionInterval is how often old audit log files are compressed and deleted.
	retentionInterval = 10 * time.Minute
)

// ReportHeads periodically commits the hash of this node's last audit record, until ctx ends. Verification then detects any change to the
// records up to that one.
func (l *Log) ReportHeads(ctx context.Context) {
	health.ReportJob(ctx, nil)
	// An outdated state may lack the last report. The first new report would then replace that hash without saying that its record is gone.
	for range retry.Poll(ctx, headEvery/10) {
		if l.cluster.Freshness().Check() == nil {
			break
		}
	}
	if ctx.Err() != nil {
		return
	}
	l.loadReportedHead(ctx)
	var next time.Time
	for range retry.Ticks(ctx, headEvery) {
		if time.Now().Before(next) {
			continue
		}
		isSent, err := l.reportNewHead(ctx)
		health.ReportJob(ctx, err)
		if isSent {
			next = time.Now().Add(headEvery * time.Duration(len(l.cluster.Members())/headsPerInterval))
		}
	}
}

// reportedHead is the hash that this node has last reported.
type reportedHead struct {
	chain    audit.Chain
	isKnown  bool
	isBroken bool // the log lacks the record with this hash, and the cluster has not been told yet
}

// loadReportedHead must be called only while the state is fresh.
func (l *Log) loadReportedHead(ctx context.Context) {
	told := l.committedHead()
	isBroken := !l.containsHead(ctx, told)
	l.headMu.Lock()
	defer l.headMu.Unlock()
	l.reported = reportedHead{chain: told, isKnown: ctx.Err() == nil, isBroken: isBroken}
}

// reportNewHead commits the hash of the last record, unless the cluster has it, or loadReportedHead has not run yet.
func (l *Log) reportNewHead(ctx context.Context) (isSent bool, err error) {
	l.headMu.Lock()
	defer l.headMu.Unlock()
	head, err := l.own.Head()
	if err != nil || !l.reported.isKnown || head == l.reported.chain {
		return false, err
	}
	if err := l.sendHead(ctx, headReport{AuditHead: raftfsm.AuditHead{Chain: head[:]}, Broken: l.reported.isBroken}); err != nil {
		return false, err
	}
	l.reported = reportedHead{chain: head, isKnown: true}
	return true, nil
}

// headReport tells the leader the hash of a node's last audit record. Broken means that the log no longer contains the hash that the node
// reported earlier.
type headReport struct {
	raftfsm.AuditHead
	Broken bool `json:"Broken"`
}

// containsHead reports whether this node's log contains the record whose hash it last reported to the cluster. A record is synced before
// its hash is reported, so it can only be missing if someone changed the files while the node was down.
func (l *Log) containsHead(ctx context.Context, told audit.Chain) bool {
	if told == (audit.Chain{}) {
		return true
	}
	found, err := l.own.Has(ctx, told)
	if err != nil {
		l.log.Error("cannot read this node's audit log", "error", err)
		return true
	}
	if !found {
		l.log.Error("this node's audit log lacks a record that was reported to the cluster: " +
			"the log was changed or truncated while the node was down; run `sallyport audit verify`")
	}
	return found
}

// committedHead returns the audit hash that this node last reported to the cluster, or zero if there is none.
func (l *Log) committedHead() (head audit.Chain) {
	if h, ok := l.cluster.Read().AuditHead(l.node); ok {
		copy(head[:], h.Chain)
	}
	return head
}

// RunRetention periodically compresses old audit log files and deletes those older than retention, until ctx ends. It calls
// beforeDelete while the files still exist.
func (l *Log) RunRetention(ctx context.Context, retention time.Duration, beforeDelete func(context.Context, audit.Start)) {
	for range retry.Poll(ctx, retentionInterval) {
		health.ReportJob(ctx, l.applyRetention(ctx, retention, beforeDelete))
	}
}

// applyRetention compresses old log files and deletes expired ones. It first commits the hash from which the log will start, or
// verification would report the deletion as tampering.
func (l *Log) applyRetention(ctx context.Context, retention time.Duration, beforeDelete func(context.Context, audit.Start)) error {
	if err := l.own.Compress(); err != nil {
		return err
	}
	// Delete only while in contact with the leader, which shows that this node's clock is right.
	if retention == 0 || l.cluster.Freshness().Check() != nil {
		return nil
	}
	start, some, err := l.own.Outdated(retention)
	if err != nil || !some {
		return err
	}
	head, err := l.own.Head()
	if err != nil {
		return err
	}
	if err := l.sendHead(ctx, headReport{
		AuditHead: raftfsm.AuditHead{Chain: head[:], Start: start.Chain[:], StartTime: start.Time.UnixMilli()},
	}); err != nil {
		return err
	}
	beforeDelete(ctx, start)
	if err := ctx.Err(); err != nil { // beforeDelete may not have finished
		return err
	}
	if err := l.own.Drop(start); err != nil {
		return err
	}
	l.log.Info("deleted audit records older than the retention period", "before", start.Time)
	return nil
}

func (l *Log) sendHead(ctx context.Context, head headReport) error {
	ctx, cancel := context.WithTimeout(ctx, headTimeout)
	defer cancel()
	_, err := l.reportHead(ctx, head)
	return err
}

// commitHead runs on the leader and stores the hash of a node's last audit record. The node id comes from the peer's certificate, so a node
// can only report on its own log.
func (l *Log) commitHead(ctx context.Context, from cluster.Peer, head headReport) (struct{}, error) {
	_, err := l.cluster.Apply(ctx, head.command(from.ID, time.Now()))
	return struct{}{}, err
}

// command returns the command that stores a node's report. It takes only the hashes and the start of the log from the node.
func (r headReport) command(node string, now time.Time) *raftfsm.PutAuditHead {
	return &raftfsm.PutAuditHead{Broken: r.Broken, KeepsPast: true, Head: raftfsm.AuditHead{
		Node: node, Time: now.UnixMilli(), Chain: r.Chain, Start: r.Start, StartTime: min(max(r.StartTime, 0), now.UnixMilli()),
	}}
}
