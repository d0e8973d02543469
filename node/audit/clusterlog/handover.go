package clusterlog

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/copier"
)

// lastHeadTimeout is short, because a node must be able to stop without a leader. Only verification needs the head.
const lastHeadTimeout = time.Second

// HandOver records that this node has served its last call, and returns once a voter has a copy of its whole log. It does nothing if no
// other node keeps copies. See copier.Copier.HandOver for isLeaving.
func (l *Log) HandOver(ctx context.Context, isLeaving bool) error {
	if !l.copier.HasKeeper() {
		return nil
	}
	stop := audit.Record{ID: rand.Text(), Kind: auditrecord.KindNode, Change: audit.ChangeStop, Subject: "node/" + l.node}
	if isLeaving {
		stop.Reason = "to leave the cluster"
	}
	handedOver := make(chan error, 1)
	task.Go(func() { // a disk that hangs must not keep the node from stopping
		handedOver <- task.Run(func() error {
			if err := l.own.Append(ctx, stop); err != nil { // the earlier records are still worth copying
				l.log.Warn("cannot write the node's stop to the audit log", "error", err)
			}
			l.reportLastHead(ctx)
			return l.copier.HandOver(ctx, isLeaving)
		})
	})
	select {
	case err := <-handedOver:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (l *Log) reportLastHead(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lastHeadTimeout)
	defer cancel()
	if _, err := l.reportNewHead(ctx); err != nil {
		l.log.Info("the hash of the last audit record was not reported, so `sallyport audit verify` cannot prove it", "error", err)
	}
}

// FindLoss says which records of a removed node this voter's copy may lack, or returns nil if it has them all. For this node, after
// it has left, FindLoss says which records it could not hand over.
func (l *Log) FindLoss(node string) error {
	if node == l.node {
		return l.copier.FindUncopied()
	}
	return l.copier.Gap(copier.AbsenceOfRemoved(node), time.Time{}, time.Time{})
}
