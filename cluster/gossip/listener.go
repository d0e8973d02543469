package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/hashicorp/memberlist"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// Listener holds the sockets for a later Start. A node announces its address before it has the gossip keys, and without the sockets the
// system could give a port that it has chosen to another program meanwhile.
type Listener struct {
	addr    string
	sockets atomic.Pointer[memberlist.NetTransport] // nil once Start or Close has taken them
}

// Listen binds host:port for TCP and UDP. Port 0 picks one that is free for both, and no host means all addresses.
func Listen(ctx context.Context, address string, log *slog.Logger) (*Listener, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupWait)
	defer cancel()
	ips, port, err := lookup(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("gossip: listen on %q: %w", address, err)
	}
	host := ""
	if len(ips) > 0 {
		host = ips[0].String()
	}
	sockets, err := bind(host, port, newThrottledLog(log))
	if err != nil {
		return nil, err
	}
	l := &Listener{addr: hostPort(host, sockets.GetAutoBindPort())}
	l.sockets.Store(sockets)
	return l, nil
}

// Addr returns the bound host:port.
func (l *Listener) Addr() string { return l.addr }

// take hands the sockets to its first caller. It returns nil to later callers, and if l is nil.
func (l *Listener) take() *memberlist.NetTransport {
	if l == nil {
		return nil
	}
	return l.sockets.Swap(nil)
}

// Close frees the port, unless Start has taken it over.
func (l *Listener) Close() error {
	sockets := l.take()
	if sockets == nil {
		return nil
	}
	closed := make(chan error, 1)
	task.Go(func() { closed <- sockets.Shutdown() })
	for { // Shutdown blocks until everything that has arrived is read
		select {
		case <-sockets.PacketCh():
		case c := <-sockets.StreamCh():
			_ = c.Close()
		case err := <-closed:
			return err
		}
	}
}
