package transport

import (
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
)

// checkSurvivesNarrowing sends large messages both ways, first over the wide path, where QUIC could discover a large MTU.
func checkSurvivesNarrowing(t *testing.T, path *udpPath, via http.RoundTripper, url string) {
	t.Helper()
	message := strings.Repeat("x", 64<<10)
	exchange := func() {
		answer, err := (&http.Client{Transport: via, Timeout: patience}).Post(url, "text/plain", strings.NewReader(message))
		if err != nil {
			t.Fatal(err)
		}
		checkAnswer(t, answer, "HTTP/3.0 "+message)
	}
	for range 50 {
		exchange()
	}
	path.narrow.Store(true)
	exchange()
}

func TestClientAndServerWorkAfterTheirPathNarrows(t *testing.T) {
	server := startServer(t, echo, nil)
	path := startPath(t, server.udp.LocalAddr())
	checkSurvivesNarrowing(t, path, newTestClient(t, server.pair), path.url)
}

func TestPeersWorkAfterTheirPathNarrows(t *testing.T) {
	c := newTestCluster(t)
	a := c.start(t, "node-a", listenLoopback(t), nil)
	b := c.start(t, "node-b", listenLoopback(t), func(_ *PeerConfig, mux *http.ServeMux) { mux.HandleFunc("/echo", echo) })
	path := startPath(t, b.Addr())
	c.setAddr("node-b", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(path.host)))
	checkSurvivesNarrowing(t, path, a.calls, "https://node-b/echo")
}

// BenchmarkPeerSnapshot sends much data one way over a stream, as Raft sends a snapshot.
func BenchmarkPeerSnapshot(b *testing.B) {
	c := newTestCluster(b)
	sender := c.start(b, "node-a", listenLoopback(b), nil)
	receiver := c.start(b, "node-b", listenLoopback(b), nil)
	received := make(chan error, 1)
	go func() {
		conn, err := receiver.streams.Accept()
		if err == nil {
			_, err = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
		received <- err
	}()
	conn := sender.dial(b, "node-b")
	chunk := make([]byte, 256<<10)
	b.SetBytes(int64(len(chunk)))
	for b.Loop() {
		if _, err := conn.Write(chunk); err != nil {
			b.Fatal(err)
		}
	}
	_ = conn.Close()
	if err := <-received; err != nil {
		b.Fatal(err)
	}
}
