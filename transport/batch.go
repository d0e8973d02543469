package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// maxBatch is how many bytes a connection holds before Write waits for the socket.
	maxBatch = 64 << 10
	// http1Buffer is the size of the buffer of Go's HTTP/1.1 server. No write follows a shorter one at once, so it begins no batch.
	http1Buffer = 4 << 10
	// batchTimeout gives a peer as long to take one batch as it may stay silent on an open connection.
	batchTimeout = keepAlive + pingTimeout
)

// batchingListener accepts connections that can combine their writes. They share the buffers, so that an idle connection has none.
type batchingListener struct {
	net.Listener
	buffers *sync.Pool
	aborted context.Context
}

// newBatchingListener returns a listener whose connections stop waiting for their last batches when aborted ends.
func newBatchingListener(aborted context.Context, l net.Listener) batchingListener {
	return batchingListener{Listener: l, aborted: aborted, buffers: newBatchPool()}
}

func newBatchPool() *sync.Pool { return &sync.Pool{New: func() any { return new(bytes.Buffer) }} }

// Accept implements net.Listener.
func (l batchingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &batchingConn{Conn: conn, buffers: l.buffers, aborted: l.aborted}, nil
}

// enableBatching enables batching for a client's connection.
func enableBatching(hello *tls.ClientHelloInfo) {
	if conn, ok := hello.Conn.(*batchingConn); ok {
		conn.isHTTP1.Store(!slices.Contains(hello.SupportedProtos, "h2"))
		conn.isEnabled.Store(true)
	}
}

// batchingConn lies below TLS and sends consecutive writes with one system call. Go's HTTP/2 writes a message's header, each TLS
// record of its body and its end separately. No timer delays a batch: it is sent as soon as a processor is free.
//
// A write that has a deadline returns only when the socket has taken all bytes. TLS sets one for its closing alert, so closing the TLS
// connection delivers the last batch. Closing this connection directly may drop it.
type batchingConn struct {
	net.Conn
	buffers     *sync.Pool
	aborted     context.Context
	isEnabled   atomic.Bool
	isHTTP1     atomic.Bool
	hasDeadline atomic.Bool

	mu    sync.Mutex    // protects the following, and is held while writing to the socket
	batch *bytes.Buffer // nil if empty
	err   error         // why a batch was lost
	stall *time.Timer   // closes the connection if a write blocks; nil before the first
}

// Write implements net.Conn.
func (c *batchingConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isAlone := c.isHTTP1.Load() && c.batch == nil && len(p) < http1Buffer
	isDirect := isAlone || !c.isEnabled.Load() || c.hasDeadline.Load() || len(p) > maxBatch
	if isDirect || (c.batch != nil && c.batch.Len()+len(p) > maxBatch) {
		c.flushLocked()
	}
	if c.err != nil {
		return 0, c.err
	}
	if isDirect {
		return c.writeLocked(p)
	}
	if c.batch == nil {
		c.batch = c.buffers.Get().(*bytes.Buffer)
		task.Go(c.flush)
	}
	return c.batch.Write(p)
}

func (c *batchingConn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flushLocked()
}

func (c *batchingConn) flushOrClose() {
	stop := task.AfterDone(c.aborted, func() { _ = c.Close() })
	defer stop()
	c.flush()
}

func (c *batchingConn) flushLocked() {
	if c.batch == nil {
		return
	}
	_, c.err = c.writeLocked(c.batch.Bytes())
	// The owner may not write again for a long time, so let its read fail. After a reset that happens by itself, once the owner has read
	// the peer's last responses.
	if c.err != nil && !IsReset(c.err) && !errors.Is(c.err, syscall.EPIPE) {
		_ = c.Close()
	}
	c.batch.Reset()
	c.buffers.Put(c.batch)
	c.batch = nil
}

// writeLocked writes to the socket. It closes a connection whose peer does not read, because a stream cannot be reset while the
// socket is full, and its memory would never return. A write deadline would bypass the batching.
func (c *batchingConn) writeLocked(p []byte) (int, error) {
	if !c.isEnabled.Load() {
		return c.Conn.Write(p)
	}
	if c.stall == nil {
		c.stall = task.AfterFunc(batchTimeout, func() { _ = c.Close() })
	} else {
		c.stall.Reset(batchTimeout)
	}
	defer c.stall.Stop()
	return c.Conn.Write(p)
}

// SetDeadline implements net.Conn.
func (c *batchingConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetWriteDeadline implements net.Conn. A future deadline does not apply to earlier writes, which have already reported success. TLS
// allows its closing alert only five seconds, which would cost a client that pauses the end of its response.
func (c *batchingConn) SetWriteDeadline(t time.Time) error {
	if c.isEnabled.Load() && time.Until(t) > 0 {
		c.flushOrClose()
	}
	c.hasDeadline.Store(!t.IsZero())
	return c.Conn.SetWriteDeadline(t)
}

// NetConn returns the underlying connection, as tls.Conn does.
func (c *batchingConn) NetConn() net.Conn { return c.Conn }
