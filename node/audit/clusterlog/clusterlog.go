// Package clusterlog combines the audit logs of all nodes. It searches and follows them from any voter, and commits each log's latest hash
// (its head) to Raft, so that someone with access to a node's disk cannot remove records unnoticed. The records of a node that is down or
// removed come from the voter's copy.
package clusterlog

import (
	"context"
	"log/slog"
	"net/http"
	"sync"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/copier"
)

// Log appends to this node's audit log, and reads the logs of all nodes.
type Log struct {
	own     *audit.Log
	copier  *copier.Copier
	cluster *cluster.Node
	node    string // this node's id
	log     *slog.Logger

	reportHead func(context.Context, headReport) (struct{}, error) // sends the hash of this node's last audit record to the leader
	latest     func(ctx context.Context, node, user string) (map[string]audit.Record, error)

	headMu   sync.Mutex // protects reported, and is held during a report, so that an older head cannot replace a newer one
	reported reportedHead
}

// New returns a Log and registers its handlers for other nodes. Call it before the cluster starts.
func New(own *audit.Log, copies *copier.Copier, c *cluster.Node, node string, log *slog.Logger) *Log {
	l := &Log{own: own, copier: copies, cluster: c, node: node, log: log}
	l.reportHead = cluster.AskLeader(c, rpc.ForMembers(pathHead, 1<<10, rpc.PerSecond(2, 20)), l.commitHead)
	l.latest = cluster.AskNode(c, rpc.ForVoters(pathLatest, 64<<10), l.serveLatest)
	c.Handle(rpc.ForVoters("POST "+pathRead, 64<<10), http.HandlerFunc(l.serveRead))
	return l
}

// Append writes a record to this node's log.
func (l *Log) Append(ctx context.Context, r audit.Record) error { return l.own.Append(ctx, r) }

// AppendOrHold writes a record to this node's log, now or once that works again.
func (l *Log) AppendOrHold(ctx context.Context, r audit.Record) error {
	return l.own.AppendOrHold(ctx, r)
}
