package transport

import (
	"net"
	"runtime"
	"sync/atomic"
)

// yieldBytes is how much a connection reads before it lets other goroutines run. A connection with a fast upload never blocks, so it would
// use whole time slices of 10 ms, and with a few dozen of them each step of a Raft heartbeat would wait for over 100 ms.
const yieldBytes = 128 << 10

// yieldingListener accepts connections that share the processors fairly with the rest of the node.
type yieldingListener struct{ net.Listener }

// Accept implements net.Listener.
func (l yieldingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if tcp, ok := conn.(*net.TCPConn); ok {
		return &yieldingConn{TCPConn: tcp}, nil
	}
	return conn, err
}

// yieldingConn embeds the concrete type, so that tcpRoundTrip still finds the socket.
type yieldingConn struct {
	*net.TCPConn
	sinceYield atomic.Int64
}

// Read implements net.Conn.
func (c *yieldingConn) Read(p []byte) (int, error) {
	n, err := c.TCPConn.Read(p)
	if c.sinceYield.Add(int64(n)) >= yieldBytes {
		c.sinceYield.Store(0)
		runtime.Gosched()
	}
	return n, err
}
