package raftnet

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Raft limits a batch by its number of entries and gives it the same timeout as a heartbeat. On a slow link, a few dozen large entries
// would time out and be resent forever. So batches are limited by size, and the timeout is extended while data flows.

const (
	// MaxBatchBytes limits the size of the log entries sent in one call, until the link has proved faster. A 1 Mbit/s link carries this
	// much within the shortest call timeout, two seconds.
	MaxBatchBytes = 256 << 10
	// chunkBytes is the size of the pieces in which progressConn writes. The timeout restarts after each piece.
	chunkBytes = 16 << 10
)

// slowLinkAllowance returns how much longer than usual a call with these entries may take. It grows with their size, and equals patience
// for a full batch.
func slowLinkAllowance(entries []*raft.Log, patience time.Duration) time.Duration {
	return patience * time.Duration(sizeOf(entries)) / MaxBatchBytes
}

// progressConn restarts its deadline after every chunk written, so a large write succeeds as long as it makes progress.
type progressConn struct {
	net.Conn
	timeout atomic.Int64 // length of the current deadline in nanoseconds; 0 means no deadline
}

// SetDeadline implements net.Conn.
func (c *progressConn) SetDeadline(t time.Time) error {
	c.setTimeout(t)
	return c.Conn.SetDeadline(t)
}

// SetWriteDeadline implements net.Conn.
func (c *progressConn) SetWriteDeadline(t time.Time) error {
	c.setTimeout(t)
	return c.Conn.SetWriteDeadline(t)
}

func (c *progressConn) setTimeout(t time.Time) {
	patience := time.Duration(0)
	if !t.IsZero() {
		patience = time.Until(t)
	}
	c.timeout.Store(int64(patience))
}

// Write implements net.Conn.
func (c *progressConn) Write(p []byte) (written int, err error) {
	for {
		n, err := c.Conn.Write(p[:min(len(p), chunkBytes)])
		written += n
		if p = p[n:]; err != nil || len(p) == 0 {
			return written, err
		}
		if patience := time.Duration(c.timeout.Load()); patience > 0 {
			if err := c.Conn.SetDeadline(time.Now().Add(patience)); err != nil {
				return written, err
			}
		}
	}
}
