package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go"
)

// attempts has a function for each way to reach a peer: opening a stream, and making a call.
var attempts = map[string]func(p *testPeer, peer string) error{
	"stream": func(p *testPeer, peer string) error {
		conn, err := p.tryDial(peer)
		if err == nil {
			_ = conn.Close()
		}
		return err
	},
	"call": func(p *testPeer, peer string) error {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		_, err := p.call(ctx, p.calls, "https://"+peer+"/who")
		return err
	},
}

func TestRefusedPeerConnectionsReportTheReason(t *testing.T) {
	tests := map[string]struct {
		// The function spoil introduces the fault that keeps node-a from connecting to node-b.
		spoil   func(t *testing.T, c *testCluster, a, b *testPeer)
		want    []string
		refused bool // refused is true if the error must be a refusal by node-b, rather than a failure on node-a's side.
	}{
		"the dialler was removed": {
			func(_ *testing.T, c *testCluster, _, _ *testPeer) { c.remove("node-a") },
			[]string{"the peer refused the connection: node-a was removed from the cluster"},
			true,
		},
		"the other side was removed": {
			func(_ *testing.T, c *testCluster, _, _ *testPeer) { c.remove("node-b") },
			[]string{"the peer's certificate was refused: node-b was removed from the cluster"},
			false,
		},
		"another node at the address": {
			func(t *testing.T, c *testCluster, _, b *testPeer) {
				other := c.start(t, "node-c", listenLoopback(t), nil)
				c.setAddr("node-b", other.Addr())
			},
			[]string{"a different node, node-c, is listening at that address"},
			false,
		},
		"a node of another cluster at the address": {
			func(t *testing.T, c *testCluster, _, b *testPeer) {
				other := newTestCluster(t).start(t, "node-b", listenLoopback(t), nil)
				c.setAddr("node-b", other.Addr())
			},
			[]string{"the peer's certificate was refused: not of this cluster"},
			false,
		},
	}
	for name, test := range tests {
		for how, attempt := range attempts {
			t.Run(name+", "+how, func(t *testing.T) {
				c, a, b := startTwo(t)
				test.spoil(t, c, a, b)
				addr, _ := c.resolve("node-b")
				protocol := testStreams
				if how == "call" {
					protocol = testCalls
				}
				err := attempt(a, "node-b")
				for _, part := range append(test.want, "reach node-b at "+addr+" for "+protocol) {
					mustFail(t, "attempt", err, part)
				}
				var notSent *PeerDialError
				var refused *PeerRefusedError
				if errors.Is(err, net.ErrClosed) {
					t.Error("the refusal matches net.ErrClosed, which must mean that the local socket is closed")
				}
				if !errors.As(err, &notSent) || notSent.Peer != "node-b" || errors.As(err, &refused) != test.refused {
					t.Errorf("err = %#v, want a not-sent error for node-b with refused = %v", err, test.refused)
				}
			})
		}
	}
}

func TestDialFailsIfThePeerHasNoUsableAddress(t *testing.T) {
	c, a, _ := startTwo(t)
	c.addrs["node-x"] = "no port"
	c.addrs["node-y"] = "127.0.0.1:https"
	c.addrs["node-z"] = "[::1]:7443" // The dialling node has an IPv4 socket, so this IPv6 address is unusable for it.
	for id, want := range map[string]string{
		"node-w": "reach node-w for test-streams/1: find its address: node-w is not a node of this cluster",
		"node-x": "write HOST:PORT",
		"node-y": `"https" is not a port`,
		"node-z": "no suitable address",
	} {
		mustFail(t, id, attempts["stream"](a, id), want)
	}
}

// A peer is removed from the cluster in the middle of its handshake, just after its certificate was verified. Its
// connection must still be refused.
func TestPeerRemovedDuringTheHandshakeIsRefused(t *testing.T) {
	for _, incoming := range []bool{true, false} {
		t.Run(fmt.Sprintf("incoming %v", incoming), func(t *testing.T) {
			c := newTestCluster(t)
			var node *testPeer
			node = c.start(t, "node-a", listenLoopback(t), func(config *PeerConfig, _ *http.ServeMux) {
				var asked atomic.Bool
				config.Verify = func(protocol string, chain []*x509.Certificate) (string, error) {
					peer, err := c.verify(protocol, chain)
					if asked.CompareAndSwap(false, true) {
						c.remove("node-b")
						node.Disconnect("node-b")
					}
					return peer, err
				}
			})
			other := c.start(t, "node-b", listenLoopback(t), func(config *PeerConfig, _ *http.ServeMux) {
				config.Verify = func(string, []*x509.Certificate) (string, error) { return "node-a", nil }
			})
			from, to := other, "node-a"
			if !incoming {
				from, to = node, "node-b"
			}
			mustFail(t, "stream", attempts["stream"](from, to), "node-b was removed")
			node.awaitCount(t, 0, func(l *livePeer) bool { return l.peer == "node-b" })
		})
	}
}

func TestPeerWithoutACertificateMayUseOnlyTheJoinProtocol(t *testing.T) {
	c, a, b := startTwo(t)
	addr := b.Addr().String()

	join := a.ClientTo(testJoin, addr, c.verifyAnyNode, false)
	a.mustCall(t, join, "https://whatever/who", `node-b sees "" false 0`)
	join.CloseIdleConnections()
	with := a.ClientTo(testCalls, addr, c.verifyAnyNode, true)
	a.mustCall(t, with, "https://whatever/who", `node-b sees "node-a" true 1`)
	with.CloseIdleConnections()

	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for protocol, want := range map[string]string{
		testCalls:   "the peer requires a certificate",
		testStreams: "the peer requires a certificate",
		"h3":        "the peer does not support this protocol",
	} {
		_, err := a.call(ctx, a.ClientTo(protocol, addr, c.verifyAnyNode, false), "https://whatever/who")
		mustFail(t, protocol+" without a certificate", err, "reach "+addr+" for "+protocol+": "+want)
	}

	stranger := errors.New("not who the token names")
	_, err := a.call(ctx, a.ClientTo(testJoin, addr, func([]*x509.Certificate) error { return stranger }, false), "https://whatever/who")
	mustBe(t, "a certificate that was not expected", err, stranger)
}

func TestPeerWithoutACertificateGetsTheJoinProtocolEvenIfItAlsoOffersOthers(t *testing.T) {
	_, _, b := startTwo(t)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	conn, err := quic.DialAddr(ctx, b.Addr().String(),
		&tls.Config{InsecureSkipVerify: true, NextProtos: []string{"unknown", testJoin, testCalls}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseWithError(0, "")
	if got := conn.ConnectionState().TLS.NegotiatedProtocol; got != testJoin {
		t.Errorf("negotiated %q, want %q", got, testJoin)
	}
}

func TestPeerConnectionsPresentARenewedCertificateWithoutARestart(t *testing.T) {
	c := newTestCluster(t)
	serials := make(chan *big.Int, 10)
	var certificate atomic.Pointer[tls.Certificate]
	certificate.Store(c.certificate("node-a"))
	var broken atomic.Bool
	logger, log := newTestLog()
	a := c.start(t, "node-a", listenLoopback(t), func(config *PeerConfig, _ *http.ServeMux) {
		config.Logger = logger
		config.Certificate = func() (*tls.Certificate, error) {
			if broken.Load() {
				return nil, errors.New("the key is sealed")
			}
			return certificate.Load(), nil
		}
	})
	b := c.start(t, "node-b", listenLoopback(t), func(config *PeerConfig, mux *http.ServeMux) {
		mux.HandleFunc("/serial", func(_ http.ResponseWriter, r *http.Request) {
			serials <- PeerCertificates(r.Context())[0].SerialNumber
		})
		config.Verify = func(protocol string, chain []*x509.Certificate) (string, error) {
			if protocol == testStreams {
				serials <- chain[0].SerialNumber
			}
			return c.verify(protocol, chain)
		}
	})
	check := func() {
		t.Helper()
		want := leafOf(t, certificate.Load()).SerialNumber
		a.mustCall(t, a.calls, "https://node-b/serial", "")
		if got := await(t, "the call", serials); got.Cmp(want) != 0 {
			t.Errorf("called with certificate %v, want %v", got, want)
		}
		conn := b.dial(t, "node-a")
		if got := await(t, "the handshake", serials); got.Cmp(want) != 0 {
			t.Errorf("answered with certificate %v, want %v", got, want)
		}
		_ = conn.Close()
	}
	check()
	certificate.Store(c.certificate("node-a"))
	a.mustCall(t, a.calls, "https://node-b/serial", "")
	if got := await(t, "the call", serials); got.Cmp(leafOf(t, certificate.Load()).SerialNumber) != 0 {
		t.Error("the call presented the old certificate, want the renewed one")
	}
	// Disconnect on both nodes to force a new handshake. Otherwise node-b could reuse the old connection before it
	// learns that node-a closed it.
	disconnect := func() {
		a.Disconnect("node-b")
		b.Disconnect("node-a")
	}
	disconnect()
	check()

	broken.Store(true)
	disconnect()
	mustFail(t, "dial without a certificate", attempts["stream"](a, "node-b"), "the key is sealed")
	mustFail(t, "dial to one without a certificate", attempts["stream"](b, "node-a"), "the peer had an internal error during the handshake")
	mustFail(t, "the log", errors.New(log.String()), "the key is sealed")
}

func leafOf(t *testing.T, certificate *tls.Certificate) *x509.Certificate {
	t.Helper()
	leaf, err := x509.ParseCertificate(certificate.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	return leaf
}

func TestProbeVerifiesThePeerAndLeavesNoConnectionOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, conns := newTestNetwork(t, 50*time.Millisecond, 50*time.Millisecond, 0)
		a, b := c.start(t, "node-a", conns[0], nil), c.start(t, "node-b", conns[1], nil)
		if err := a.Probe(t.Context(), b.Addr().String(), c.verifyAnyNode); err != nil {
			t.Error(err)
		}
		wrong := errors.New("another key")
		err := a.Probe(t.Context(), b.Addr().String(), func([]*x509.Certificate) error { return wrong })
		mustBe(t, "Probe of another key", err, wrong)
		mustFail(t, "Probe of no address", a.Probe(t.Context(), "10.0.0.2", c.verifyAnyNode), "write HOST:PORT")

		begun := time.Now()
		err = a.Probe(t.Context(), "10.0.0.3:7443", c.verifyAnyNode)
		mustFail(t, "Probe of nobody", err, "reach 10.0.0.3:7443 for sallyport-probe/1: no answer")
		if took := time.Since(begun); took > peerHandshakeTimeout+time.Second {
			t.Errorf("the probe took %s, want at most the handshake timeout plus 1s", took)
		}

		// A probe connection exists only to test reachability, so the server must close it if the client sends data or keeps it open.
		conn, err := a.quic.Dial(t.Context(), b.Addr(), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{ProbeProtocol}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		stream, err := conn.OpenStream()
		if err != nil {
			t.Fatal(err)
		}
		_, _ = stream.Write([]byte("anything"))
		begun = time.Now()
		<-conn.Context().Done()
		if took := time.Since(begun); took > 200*time.Millisecond {
			t.Errorf("a stream on a probe connection stayed open for %s, want at most 200ms", took)
		}
		conn, err = a.quic.Dial(t.Context(), b.Addr(), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{ProbeProtocol}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		begun = time.Now()
		<-conn.Context().Done()
		if took := time.Since(begun); took < probeLinger || took > probeLinger+200*time.Millisecond {
			t.Errorf("a probe connection stayed open for %s, want probeLinger", took)
		}
		synctest.Wait()
		if live := b.count(func(*livePeer) bool { return true }); live != 0 {
			t.Errorf("%d probe connections are still open, want 0", live)
		}
	})
}

// The server completes the QUIC handshake but never confirms that it accepts the connection. The dial must time out instead of hanging.
func TestDialTimesOutIfThePeerNeverAccepts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, conns := newTestNetwork(t, time.Millisecond, time.Millisecond)
		a := c.start(t, "node-a", conns[0], nil)
		silent := &quic.Transport{Conn: conns[1]}
		listener, err := silent.Listen(&tls.Config{
			Certificates: []tls.Certificate{*c.certificate("node-b")},
			NextProtos:   []string{testStreams, testCalls},
		}, &quic.Config{KeepAlivePeriod: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		c.setAddr("node-b", conns[1].LocalAddr())
		for how, attempt := range attempts {
			begun := time.Now()
			mustFail(t, how, attempt(a, "node-b"), "no answer")
			if took := time.Since(begun); took != peerDialTimeout {
				t.Errorf("%s: the dial took %s, want %s", how, took, peerDialTimeout)
			}
		}
		_ = listener.Close()
		_ = silent.Close()
		_ = conns[1].Close()
	})
}

func TestPeerSocketCloseEndsStreamsAndFreesThePort(t *testing.T) {
	c, a, b := startTwo(t)
	here, there := a.open(t, b)
	a.mustCall(t, a.calls, "https://node-b/who", `node-b sees "node-a" true 1`)
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	if err := a.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
	for _, conn := range []net.Conn{here, there} {
		if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("read: %v, want io.EOF", err)
		}
	}
	for how, attempt := range attempts {
		mustBe(t, how+" after Close", attempt(a, "node-b"), net.ErrClosed)
	}
	if err := a.Probe(t.Context(), b.Addr().String(), c.verifyAnyNode); err == nil {
		t.Error("Probe succeeded after Close, want an error")
	}
	_, err := a.streams.Accept()
	mustBe(t, "Accept after Close", err, net.ErrClosed)
	again, err := net.ListenUDP("udp", a.Addr().(*net.UDPAddr))
	if err != nil {
		t.Fatalf("the port is not free: %v", err)
	}
	_ = again.Close()
}

func TestPeerSocketCloseReportsHandlersThatDoNotReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, conns := newTestNetwork(t, time.Millisecond, time.Millisecond)
		begun, end := make(chan struct{}), make(chan struct{})
		a := c.start(t, "node-a", conns[0], nil)
		b := c.start(t, "node-b", conns[1], func(_ *PeerConfig, mux *http.ServeMux) {
			mux.HandleFunc("/stubborn", func(http.ResponseWriter, *http.Request) {
				close(begun)
				<-end
			})
		})
		go func() { _, _ = a.call(t.Context(), a.calls, "https://node-b/stubborn") }()
		<-begun
		mustFail(t, "Close", b.Close(), "handlers are still running although their connections are closed")
		close(end)
	})
}

func TestPeersConnectOverIPv6(t *testing.T) {
	c := newTestCluster(t)
	var peers []*testPeer
	for _, id := range []string{"node-a", "node-b"} {
		conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv6loopback})
		if err != nil {
			t.Skipf("no IPv6 here: %v", err)
		}
		peers = append(peers, c.start(t, id, conn, nil))
	}
	peers[0].open(t, peers[1])
	c.addrs["node-b"] = "127.0.0.1:7443"
	peers[0].Disconnect("node-b")
	mustFail(t, "an IPv4 address", attempts["stream"](peers[0], "node-b"), "no suitable address")
}

func TestPeerServeReturnsAnErrorWhenItsSocketFails(t *testing.T) {
	c := newTestCluster(t)
	certificate := c.certificate("node-a")
	conn := listenLoopback(t)
	socket, err := ListenPeers(PeerConfig{
		Conn:        conn,
		Certificate: func() (*tls.Certificate, error) { return certificate, nil },
		Verify:      c.verify, Resolve: c.resolve,
	})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- socket.Serve() }()
	_ = conn.Close()
	mustFail(t, "Serve", await(t, "Serve", served), "serve peers on "+conn.LocalAddr().String())
	_, err = ListenPeers(PeerConfig{Conn: conn})
	mustFail(t, "ListenPeers on a closed socket", err, "")
}

func FuzzCleanReason(f *testing.F) {
	f.Add("the certificate is of an edge")
	f.Add("\x1b[2J\n\u202e" + strings.Repeat("é", maxReason))
	f.Fuzz(func(t *testing.T, text string) {
		got := cleanReason(text)
		if len(got) > maxReason || strings.ContainsAny(got, "\x00\n\r\x1b\u202e\u0085") || got != cleanReason(got) {
			t.Errorf("cleanReason(%q) = %q, want a bounded, stable text without control characters", text, got)
		}
	})
}
