//go:build faults

package faults

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// peer opens a UDP socket that simulates a node.
func peer(t *testing.T, addr string) *net.UDPConn {
	t.Helper()
	at, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.ListenUDP("udp", at)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// receivePacket reads one UDP packet, and sends reply back unless it is empty. It waits long if isExpected is set, and
// otherwise only 300 ms.
func receivePacket(t *testing.T, c *net.UDPConn, reply string, isExpected bool) (text string, ok bool) {
	t.Helper()
	limit := 300 * time.Millisecond
	if isExpected {
		limit = patience
	}
	if err := c.SetReadDeadline(time.Now().Add(limit)); err != nil {
		t.Fatal(err)
	}
	buffer := make([]byte, 100)
	n, from, err := c.ReadFromUDPAddrPort(buffer)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return "", false
	}
	if err != nil {
		t.Fatal(err)
	}
	if reply != "" {
		if _, err := c.WriteToUDPAddrPort([]byte(reply), from); err != nil {
			t.Fatal(err)
		}
	}
	return string(buffer[:n]), true
}

func send(t *testing.T, c *net.UDPConn, text, to string) {
	t.Helper()
	at, err := net.ResolveUDPAddr("udp", to)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.WriteToUDP([]byte(text), at); err != nil {
		t.Fatal(err)
	}
}

func TestUDPProxiesDropPacketsOnlyInTheBlockedDirection(t *testing.T) {
	goleak.VerifyNone(t, goleak.IgnoreCurrent())
	p, err := newProxies(3)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		goleak.VerifyNone(t, goleak.IgnoreCurrent())
	}()
	var nodes []*net.UDPConn
	for i := range 3 {
		nodes = append(nodes, peer(t, p.Address(i).Cluster))
	}
	stranger := peer(t, "127.0.0.1:0")
	// exchange sends a packet from one node to another and a reply back, and reports which of them arrived.
	exchange := func(from *net.UDPConn, to int, want string) string {
		send(t, from, "question", p.Address(to).AdvertiseCluster)
		if _, ok := receivePacket(t, nodes[to], "answer", want != "lost"); !ok {
			return "lost"
		}
		if text, ok := receivePacket(t, from, "", want == "answered"); !ok || text != "answer" {
			return "unanswered"
		}
		return "answered"
	}
	want := func(what string, from *net.UDPConn, to int, want string) {
		t.Helper()
		if got := exchange(from, to, want); got != want {
			t.Errorf("%s: %s, want %s", what, got, want)
		}
	}
	want("all is well", nodes[0], 1, "answered")
	want("a stranger", stranger, 1, "answered")
	if err := p.Block(0, []int{1}, true); err != nil {
		t.Fatal(err)
	}
	want("one way, the way there", nodes[0], 1, "lost")
	want("one way, the way back", nodes[1], 0, "unanswered")
	want("another", nodes[2], 1, "answered")
	want("a stranger is never cut off", stranger, 1, "answered")
	if err := p.Block(0, []int{1}, false); err != nil {
		t.Fatal(err)
	}
	want("healed", nodes[0], 1, "answered")
	want("healed, the other way", nodes[1], 0, "answered")
}
