// Package memnet connects HTTP clients and servers in memory, because the virtual time of testing/synctest stands still as long as a
// goroutine waits on a socket.
package memnet

import (
	"context"
	"net"
	"net/http"
	"sync"
	"syscall"
)

// Network has no delay. Its zero value is ready for use.
type Network struct {
	listeners sync.Map // host:port to *listener
}

// Serve answers at an address until the returned server is closed.
func (n *Network) Serve(address string, h http.Handler) *http.Server {
	l := &listener{conns: make(chan net.Conn), closed: make(chan struct{})}
	n.listeners.Store(address, l)
	s := &http.Server{Handler: h}
	go func() { _ = s.Serve(l) }()
	return s
}

// DialContext connects to the server at an address.
func (n *Network) DialContext(_ context.Context, _, address string) (net.Conn, error) {
	if found, ok := n.listeners.Load(address); ok {
		l := found.(*listener)
		client, server := net.Pipe()
		select {
		case l.conns <- loopbackConn{server}:
			return client, nil
		case <-l.closed:
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
}

type listener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	close(l.closed)
	return nil
}

func (*listener) Addr() net.Addr { return &net.TCPAddr{} }

// loopbackConn gives a pipe's client an IP address, which the gateway passes to policies.
type loopbackConn struct{ net.Conn }

func (loopbackConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }
