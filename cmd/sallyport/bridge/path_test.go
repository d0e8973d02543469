package bridge

import (
	"bytes"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// netPath simulates the network between the relay and a node. It forwards UDP and TCP with a delay, and a test can make it drop all
// packets or close its ports.
type netPath struct {
	t       *testing.T
	address string
	// delay is the one-way latency that is added to every packet.
	delay   time.Duration
	noUDP   atomic.Bool
	udp     *net.UDPConn
	tcp     *net.TCPListener
	running sync.WaitGroup

	mu     sync.Mutex // mu protects the fields below.
	target string
	silent bool
	closed bool
	// backs maps a client's address to the UDP socket through which its datagrams are forwarded to the server.
	backs map[string]*net.UDPConn
	conns map[*net.TCPConn]struct{}
}

func startPath(t *testing.T, target string, delay time.Duration, noUDP bool) *netPath {
	t.Helper()
	p := &netPath{t: t, target: target, delay: delay, backs: map[string]*net.UDPConn{}, conns: map[*net.TCPConn]struct{}{}}
	p.noUDP.Store(noUDP)
	for p.tcp == nil { // Retry until a port is free for both UDP and TCP.
		udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		at := udp.LocalAddr().(*net.UDPAddr)
		tcp, err := net.ListenTCP("tcp", &net.TCPAddr{IP: at.IP, Port: at.Port})
		if err != nil {
			_ = udp.Close()
			continue
		}
		p.udp = udp
		p.tcp = tcp
		p.address = at.String()
	}
	p.running.Go(p.serveUDP)
	p.running.Go(p.serveTCP)
	t.Cleanup(p.kill)
	return p
}

// setSilent starts or stops dropping all packets, which simulates a host that has lost its network.
func (p *netPath) setSilent(silent bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.silent = silent
}

// redirectTo forwards all further UDP datagrams and new TCP connections to target, as if another process had taken over the node's address.
func (p *netPath) redirectTo(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.target = target
	for client, back := range p.backs {
		_ = back.Close()
		delete(p.backs, client)
	}
}

// kill closes the ports and resets the TCP connections, as the kernel does when a process ends.
func (p *netPath) kill() {
	p.mu.Lock()
	p.closed = true
	for _, back := range p.backs {
		_ = back.Close()
	}
	for conn := range p.conns {
		_ = conn.SetLinger(0)
		_ = conn.Close()
	}
	p.mu.Unlock()
	_ = p.udp.Close()
	_ = p.tcp.Close()
	p.running.Wait()
}

func (p *netPath) blocked() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.silent
}

func (p *netPath) serveUDP() {
	buffer := make([]byte, 64<<10)
	queues := map[string]*delayed{}
	defer func() {
		for _, q := range queues {
			q.close()
		}
	}()
	for {
		n, client, err := p.udp.ReadFromUDP(buffer)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil || p.noUDP.Load() || p.blocked() {
			continue
		}
		queue := queues[client.String()]
		if queue == nil {
			queue = startDelayed(p.delay, func(packet []byte) {
				if back := p.back(client); back != nil && !p.blocked() {
					_, _ = back.Write(packet)
				}
			})
			queues[client.String()] = queue
		}
		queue.add(buffer[:n])
	}
}

// back returns the socket from which a client's datagrams are forwarded to the server.
func (p *netPath) back(client *net.UDPAddr) *net.UDPConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if back := p.backs[client.String()]; back != nil || p.closed {
		return back
	}
	at, err := net.ResolveUDPAddr("udp", p.target)
	if err != nil {
		p.t.Error(err)
		return nil
	}
	back, err := net.DialUDP("udp", nil, at)
	if err != nil {
		p.t.Error(err)
		return nil
	}
	p.backs[client.String()] = back
	p.running.Go(func() {
		queue := startDelayed(p.delay, func(packet []byte) {
			if !p.noUDP.Load() && !p.blocked() {
				_, _ = p.udp.WriteToUDP(packet, client)
			}
		})
		defer queue.close()
		buffer := make([]byte, 64<<10)
		for {
			n, err := back.Read(buffer)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				queue.add(buffer[:n])
			}
		}
	})
	return back
}

// delayed is a queue that simulates network latency, by delivering each packet after a fixed delay.
type delayed struct {
	delay   time.Duration
	packets chan delayedPacket
	done    chan struct{}
}

type delayedPacket struct {
	due     time.Time
	content []byte
}

func startDelayed(delay time.Duration, deliver func([]byte)) *delayed {
	d := &delayed{delay: delay, packets: make(chan delayedPacket, 10_000), done: make(chan struct{})}
	go func() {
		defer close(d.done)
		for packet := range d.packets {
			time.Sleep(time.Until(packet.due))
			deliver(packet.content)
		}
	}()
	return d
}

func (d *delayed) add(packet []byte) {
	d.packets <- delayedPacket{time.Now().Add(d.delay), bytes.Clone(packet)}
}

func (d *delayed) close() {
	close(d.packets)
	<-d.done
}

func (p *netPath) serveTCP() {
	for {
		front, err := p.tcp.AcceptTCP()
		if err != nil {
			return
		}
		p.mu.Lock()
		target := p.target
		p.mu.Unlock()
		back, err := net.Dial("tcp", target)
		if err != nil {
			_ = front.SetLinger(0)
			_ = front.Close()
			continue
		}
		p.running.Go(func() { p.copyTCP(front, back.(*net.TCPConn)) })
		p.running.Go(func() { p.copyTCP(back.(*net.TCPConn), front) })
	}
}

// copyTCP copies data from one TCP connection to the other, with the simulated latency. It discards the data during
// an outage set by setSilent.
func (p *netPath) copyTCP(to, from *net.TCPConn) {
	p.mu.Lock()
	p.conns[from] = struct{}{}
	if p.closed {
		_ = from.Close()
	}
	p.mu.Unlock()
	defer to.Close()
	queue := startDelayed(p.delay, func(packet []byte) {
		if !p.blocked() {
			_, _ = to.Write(packet)
		}
	})
	defer queue.close()
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		queue.add(buffer[:n])
	}
}
