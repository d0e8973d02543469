//go:build faults

package faults

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
)

// rules holds the pairs of nodes between which packets are dropped.
type rules struct {
	mu      sync.Mutex // mu protects the fields below.
	nodes   map[netip.AddrPort]int
	blocked map[[2]int]bool
}

func newRules() *rules { return &rules{nodes: map[netip.AddrPort]int{}, blocked: map[[2]int]bool{}} }

// registerNode records the source address of a node's packets.
func (r *rules) registerNode(node int, addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.nodes[netip.MustParseAddrPort(addr)] = node
}

// nodeAt returns the node that sends from an address, or -1 if it is unknown.
func (r *rules) nodeAt(addr netip.AddrPort) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if node, ok := r.nodes[addr]; ok {
		return node
	}
	return -1
}

func (r *rules) block(from, to int, blocked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.blocked[[2]int{from, to}] = blocked
}

func (r *rules) passes(from, to int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.blocked[[2]int{from, to}]
}

// udpProxy relays packets to one node. Like a NAT, it gives each sender a separate source address.
type udpProxy struct {
	node   int
	target *net.UDPAddr
	rules  *rules
	front  *net.UDPConn
	work   sync.WaitGroup

	mu    sync.Mutex // mu protects the fields below.
	backs map[netip.AddrPort]*net.UDPConn
	ended bool
}

const maxPacket = 64 << 10

func newUDPProxy(node int, target string, r *rules) (*udpProxy, error) {
	addr, err := net.ResolveUDPAddr("udp", target)
	if err != nil {
		return nil, err
	}
	front, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}
	p := &udpProxy{node: node, target: addr, rules: r, front: front, backs: map[netip.AddrPort]*net.UDPConn{}}
	p.work.Go(p.forward)
	return p, nil
}

func (p *udpProxy) addr() string { return p.front.LocalAddr().String() }

// forward relays packets to the node. A failed write counts as a lost packet, because the node may be down.
func (p *udpProxy) forward() {
	buffer := make([]byte, maxPacket)
	for {
		n, from, err := p.front.ReadFromUDPAddrPort(buffer)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue
		}
		from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
		if !p.rules.passes(p.rules.nodeAt(from), p.node) {
			continue
		}
		if back, err := p.back(from); err == nil {
			_, _ = back.Write(buffer[:n])
		}
	}
}

// back returns the socket from which the proxy forwards a sender's packets to the node.
func (p *udpProxy) back(from netip.AddrPort) (*net.UDPConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if back, ok := p.backs[from]; ok {
		return back, nil
	}
	if p.ended {
		return nil, net.ErrClosed
	}
	back, err := net.DialUDP("udp", nil, p.target)
	if err != nil {
		return nil, fmt.Errorf("proxy of node %d: %w", p.node, err)
	}
	p.backs[from] = back
	p.work.Go(func() { p.answer(back, from) })
	return back, nil
}

// answer relays the node's packets back to a sender.
func (p *udpProxy) answer(back *net.UDPConn, to netip.AddrPort) {
	buffer := make([]byte, maxPacket)
	for {
		n, err := back.Read(buffer)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil && p.rules.passes(p.node, p.rules.nodeAt(to)) {
			_, _ = p.front.WriteToUDPAddrPort(buffer[:n], to)
		}
	}
}

func (p *udpProxy) close() error {
	p.mu.Lock()
	p.ended = true
	failed := []error{p.front.Close()}
	for _, back := range p.backs {
		failed = append(failed, back.Close())
	}
	p.mu.Unlock()
	p.work.Wait()
	return errors.Join(failed...)
}
