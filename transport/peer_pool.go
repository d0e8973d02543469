package transport

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// peerLink is an outgoing connection to a peer.
type peerLink struct {
	target         peerTarget
	conn           *quic.Conn
	h3             *http3.ClientConn // nil for raw streams
	pool           *peerLinks
	ownCertificate []byte // the certificate that this node presented, or nil if the peer requested none

	mu      sync.Mutex // protects the following
	uses    int        // open streams or calls
	evicted bool
}

// awaitAcceptance blocks until the dialled peer sends its first data, which shows that it has accepted this node's certificate. A finished
// handshake does not show that: in TLS 1.3 the server verifies the client only afterwards.
func (l *peerLink) awaitAcceptance(ctx context.Context) error {
	if l.h3 != nil {
		select {
		case <-l.h3.ReceivedSettings():
			return nil
		case <-l.conn.Context().Done():
			return context.Cause(l.conn.Context())
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	consent, err := l.conn.AcceptUniStream(ctx)
	if err != nil {
		return err
	}
	stop := task.AfterDone(ctx, func() { _ = consent.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	_, err = io.ReadFull(consent, make([]byte, 1))
	consent.CancelRead(0)
	return err
}

// use counts one more stream or call on the connection. It returns false if the connection has been removed from the pool.
func (l *peerLink) use() (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.evicted {
		return false, nil
	}
	if l.uses >= peerStreams {
		return false, fmt.Errorf("%d streams or calls are already open", l.uses)
	}
	l.uses++
	return true, nil
}

func (l *peerLink) release() { l.change(-1, false) }

// evict removes the connection from the pool, so that it gets no new streams. It is closed when its last stream ends.
func (l *peerLink) evict() {
	l.pool.forget(l)
	l.change(0, true)
}

func (l *peerLink) change(uses int, evict bool) {
	l.mu.Lock()
	l.uses += uses
	l.evicted = l.evicted || evict
	over := l.evicted && l.uses == 0
	l.mu.Unlock()
	if over {
		_ = l.conn.CloseWithError(0, "")
	}
}

// peerLinks is a pool with one connection per peer.
type peerLinks struct {
	socket *PeerSocket
	ctx    context.Context // done when the pool must stop dialling
	target func(key string) peerTarget

	mu    sync.Mutex // protects the following
	links map[string]*pendingLink
}

// pendingLink is a dial in progress, or its result.
type pendingLink struct {
	done chan struct{} // closed when the following are set
	link *peerLink
	err  error
}

// result returns the connection, or nil if the dial is still running or has failed.
func (p *pendingLink) result() *peerLink {
	select {
	case <-p.done:
		return p.link
	default:
		return nil
	}
}

// usable reports whether the dial is still running, or has produced a connection that is still open.
func (p *pendingLink) usable() bool {
	select {
	case <-p.done:
		return p.err == nil && p.link.conn.Context().Err() == nil
	default:
		return true
	}
}

// outdated reports whether this node's certificate was renewed after the link was dialled. The peer may soon stop trusting the old one.
func (p *peerLinks) outdated(pending *pendingLink) bool {
	select {
	case <-pending.done:
	default:
		return false
	}
	if pending.link.ownCertificate == nil {
		return false
	}
	now, err := p.socket.config.Certificate()
	return err == nil && !bytes.Equal(now.Certificate[0], pending.link.ownCertificate)
}

func newPeerLinks(s *PeerSocket, ctx context.Context, target func(key string) peerTarget) *peerLinks {
	return &peerLinks{socket: s, ctx: ctx, target: target, links: map[string]*pendingLink{}}
}

// acquire returns an open connection to the peer that key names, and dials if there is none. Concurrent callers share one dial. The caller
// must release the connection.
func (p *peerLinks) acquire(ctx context.Context, key string) (*peerLink, error) {
	for {
		pending, err := p.pending(key)
		if err != nil {
			return nil, p.target(key).dialError(err)
		}
		select {
		case <-pending.done:
		case <-ctx.Done():
			return nil, p.target(key).dialError(context.Cause(ctx))
		}
		if pending.err != nil {
			return nil, pending.err
		}
		ok, err := pending.link.use()
		if err != nil {
			return nil, p.target(key).dialError(err)
		}
		if ok {
			return pending.link, nil
		}
	}
}

func (p *peerLinks) pending(key string) (*pendingLink, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pending := p.links[key]; pending != nil && pending.usable() {
		if !p.outdated(pending) {
			return pending, nil
		}
		pending.link.change(0, true)
	}
	pending := &pendingLink{done: make(chan struct{})}
	target := p.target(key)
	started := p.ctx.Err() == nil && p.socket.spawn(func() {
		defer close(pending.done)
		ctx, cancel := context.WithTimeout(p.ctx, peerDialTimeout)
		defer cancel()
		link, err := task.Get(func() (*peerLink, error) { return p.socket.dial(ctx, target) })
		pending.link, pending.err = link, err
		if err != nil {
			p.drop(key, pending)
			return
		}
		link.pool = p
		if p.ctx.Err() != nil { // the pool was closed before this connection was registered
			_ = link.conn.CloseWithError(0, "")
		}
	})
	if !started {
		return nil, net.ErrClosed
	}
	p.links[key] = pending
	return pending, nil
}

func (p *peerLinks) drop(key string, pending *pendingLink) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.links[key] == pending {
		delete(p.links, key)
	}
}

// forget removes a link from the pool, so that the next acquire dials again.
func (p *peerLinks) forget(link *peerLink) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, pending := range p.links {
		if pending.result() == link {
			delete(p.links, key)
		}
	}
}

// drain removes the connection to the peer that key names from the pool, and waits until its last stream has ended.
func (p *peerLinks) drain(ctx context.Context, key string) {
	var pending *pendingLink
	task.Locked(&p.mu, func() { pending = p.links[key] })
	if pending == nil {
		return
	}
	select {
	case <-pending.done:
	case <-ctx.Done():
		return
	}
	if pending.err != nil {
		return
	}
	pending.link.evict()
	select {
	case <-pending.link.conn.Context().Done():
	case <-ctx.Done():
	}
}

// closeIdle closes the connections that have no open stream or call.
func (p *peerLinks) closeIdle() {
	var links []*peerLink
	task.Locked(&p.mu, func() {
		for _, pending := range p.links {
			if link := pending.result(); link != nil {
				links = append(links, link)
			}
		}
	})
	for _, link := range links {
		if link.idle() {
			link.evict()
		}
	}
}

func (l *peerLink) idle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.uses == 0
}
