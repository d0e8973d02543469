package copier

import (
	"context"
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// retentionInterval is short, because a segment counts four times as much against the room until it is compressed.
const retentionInterval = time.Minute

// RunRetention periodically compresses the copies, deletes their records older than retention, and makes room, until ctx ends. retention
// may be 0 for none. checkFresh returns an error while this node has no contact with the leader.
func (c *Copier) RunRetention(ctx context.Context, retention time.Duration, checkFresh func() error) {
	for range retry.Poll(ctx, retentionInterval) {
		err := c.Copies.Compress(ctx)
		// Contact with the leader shows that this node's clock is right, and that it knows which nodes are members.
		if checkFresh() == nil {
			err = errors.Join(err, c.deleteOldRecords(retention))
		}
		health.ReportJob(ctx, err)
	}
}

func (c *Copier) deleteOldRecords(retention time.Duration) (err error) {
	now := time.Now()
	if retention > 0 && c.Own.IsClockStable() {
		err = c.Copies.Expire(now.Add(-retention))
	}
	isAlive := map[string]bool{}
	for _, m := range c.Cluster.Members() {
		isAlive[m.Record.ID] = m.Healthy()
	}
	return errors.Join(err, c.Copies.MakeRoom(now, func(node string) bool { return isAlive[node] }))
}
