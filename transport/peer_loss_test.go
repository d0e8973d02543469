package transport

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"
)

func TestPeerRTTIsMeasuredOnlyWhileConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, conns := newTestNetwork(t, 30*time.Millisecond, 50*time.Millisecond)
		a, b := c.start(t, "node-a", conns[0], nil), c.start(t, "node-b", conns[1], nil)
		if rtt, ok := a.RTT("node-b"); ok {
			t.Errorf("RTT = %s without a connection, want unknown", rtt)
		}
		begun := time.Now()
		a.open(t, b)
		// A round trip takes 80 ms. Opening the first stream needs 2.5 of them: one for the handshake, one for the peer's confirmation,
		// and half for the first byte.
		if took := time.Since(begun); took > 3*80*time.Millisecond {
			t.Errorf("the first stream took %s, want at most three round trips", took)
		}
		begun = time.Now()
		a.open(t, b)
		if took := time.Since(begun); took != 50*time.Millisecond {
			t.Errorf("the second stream took %s, want only the one-way delay", took)
		}
		for p, peer := range map[*testPeer]string{a: "node-b", b: "node-a"} {
			rtt, ok := p.RTT(peer)
			if !ok || rtt < 80*time.Millisecond || rtt > 110*time.Millisecond {
				t.Errorf("%s measures %s %v, want 80ms", p.id, rtt, ok)
			}
		}
		b.Disconnect("node-a")
		if rtt, ok := b.RTT("node-a"); ok {
			t.Errorf("RTT = %s after Disconnect, want unknown", rtt)
		}
	})
}

func TestUnresponsivePeerTimesOutButAQuietStreamStaysOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		network, conns := newTestNetwork(t, 20*time.Millisecond, 20*time.Millisecond)
		a, b := c.start(t, "node-a", conns[0], nil), c.start(t, "node-b", conns[1], nil)
		here, there := a.open(t, b)
		calling := make(chan error, 1)
		go func() {
			_, err := here.Read(make([]byte, 1))
			calling <- err
		}()
		time.Sleep(time.Minute) // Stay silent for much longer than the idle timeout. QUIC keep-alives must keep the stream open.
		select {
		case err := <-calling:
			t.Fatalf("a quiet stream ended: %v", err)
		default:
		}

		// Make node-b look dead to node-a, by dropping every packet that node-b sends.
		network.cut(func(p simnet.Packet) bool { return p.From.String() == b.Addr().String() })
		begun := time.Now()
		mustFail(t, "read", <-calling, "stream with node-b: ")
		took := time.Since(begun)
		if took < 3*time.Second || took > peerIdleTimeout+peerKeepAlive {
			t.Errorf("the dead peer was detected after %s, want about 6s", took)
		}
		synctest.Wait() // Let quic-go finish closing the connection, which it does only after it has failed the read on the stream.
		if _, ok := a.RTT("node-b"); ok {
			t.Error("RTT is known for a dead connection")
		}
		begun = time.Now()
		_, err := a.tryDial("node-b")
		mustFail(t, "Dial", err, "no answer")
		if took := time.Since(begun); took > 2*peerHandshakeTimeout {
			t.Errorf("Dial failed after %s, want at most twice the handshake timeout", took)
		}

		network.cut(func(simnet.Packet) bool { return false })
		a.open(t, b)
		_ = there.Close()
	})
}

// killable is a socket that drops all outgoing packets once the flag dead is set, as if its process had been killed.
type killable struct {
	net.PacketConn
	dead atomic.Bool
}

func (k *killable) WriteTo(p []byte, addr net.Addr) (int, error) {
	if k.dead.Load() {
		return len(p), nil
	}
	return k.PacketConn.WriteTo(p, addr)
}

// Close does nothing, so that the restarted node can reuse the underlying socket.
func (k *killable) Close() error { return nil }

// SetReadBuffer and SetWriteBuffer keep quic-go from warning that it cannot set the buffer sizes.
func (k *killable) SetReadBuffer(int) error  { return nil }
func (k *killable) SetWriteBuffer(int) error { return nil }

// When either end of a peer connection is killed and restarts, the other must notice at once from a QUIC stateless
// reset, not from a timeout.
func TestPeerRestartIsDetectedByStatelessReset(t *testing.T) {
	for name, restartDialler := range map[string]bool{"the dialler": true, "the accepter": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTestCluster(t)
				key := [32]byte{1}
				withKey := func(config *PeerConfig, _ *http.ServeMux) { config.ResetKey = &key }
				_, conns := newTestNetwork(t, time.Millisecond, time.Millisecond)
				conn := &killable{PacketConn: conns[0]}
				a := c.start(t, "node-a", conn, withKey)
				b := c.start(t, "node-b", conns[1], nil)

				var survivor net.Conn // survivor is the stream's end at node-b, the node that is not restarted.
				if restartDialler {
					_, survivor = a.open(t, b)
				} else {
					survivor, _ = b.open(t, a)
				}
				// Let the nodes exchange their QUIC stateless reset tokens after the handshake. Without its token, a reset would be ignored.
				time.Sleep(peerKeepAlive / 4)
				conn.dead.Store(true)
				a.stop(t)
				a = c.start(t, "node-a", conns[0], withKey)

				begun := time.Now()
				// Send 100 bytes, because quic-go answers with a stateless reset only if a packet is larger than 42 bytes.
				exchange(t, survivor, nil, strings.Repeat("x", 100))
				_, err := survivor.Read(make([]byte, 1))
				mustFail(t, "read from a peer that restarted", err, "stateless reset")
				if errors.Is(err, net.ErrClosed) {
					t.Error("the error matches net.ErrClosed, which must mean that the local socket is closed")
				}
				if took := time.Since(begun); took > peerKeepAlive/2 {
					t.Errorf("the restart was detected after %s, want less than half the keep-alive interval", took)
				}
				b.open(t, a)
			})
		})
	}
}

func TestDisconnectClosesOnlyThatPeersStreams(t *testing.T) {
	c, a, b := startTwo(t)
	dialled, there := a.open(t, b)
	back, accepted := b.open(t, a)
	other := c.start(t, "node-c", listenLoopback(t), nil)
	unconcerned, unconcernedThere := other.open(t, b)

	c.remove("node-a")
	b.Disconnect("node-a")
	for name, conn := range map[string]net.Conn{"dialled": dialled, "accepted": accepted, "there": there, "back": back} {
		_, err := conn.Read(make([]byte, 1))
		mustFail(t, name, err, "closed the connection (disconnected)")
		_ = conn.Close()
	}
	mustFail(t, "Dial by the removed", attempts["stream"](a, "node-b"), "node-a was removed")
	mustFail(t, "Dial of the removed", attempts["stream"](b, "node-a"), "node-a was removed")
	exchange(t, unconcerned, unconcernedThere, "still here")
	exchange(t, unconcernedThere, unconcerned, "and back")
	_ = unconcerned.Close()
	if _, err := unconcernedThere.Read(make([]byte, 1)); err != io.EOF {
		t.Error(err)
	}
}
