package gossip

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

func TestNodeWithTheWrongGossipKeyCannotJoin(t *testing.T) {
	a, b := startNode(t, "a"), startNode(t, "b")
	wrong := startNode(t, "wrong", func(c *Config) { c.Keys = [][]byte{key(9)} })
	join(t, b, a)
	untilState(t, a, "b", Alive)
	for range 3 {
		if _, err := wrong.Join(t.Context(), []string{a.Addr()}); !errors.Is(err, ErrKeys) {
			t.Errorf("Join with the wrong key = %v, want ErrKeys", err)
		}
	}
	poll(t, "a log line about differing keys", func() bool { return a.log.count("gossip keys differ from ours") == 1 })
	wrong.set(func() { wrong.peers = []string{a.Addr()} })
	poll(t, "the refused node's log line about differing keys",
		func() bool { return wrong.log.count("gossip keys differ, or the node belongs to another cluster") > 0 })
	if _, ok := a.Member("wrong"); ok {
		t.Error("a node with another key became a member")
	}
	for _, n := range []*node{a, b} {
		n.set(func() { n.meta.Load++ })
		n.Refresh()
	}
	until(t, a, "b", "load", func(m Member, _ bool) bool { return m.Meta.Load == 1 })
	until(t, b, "a", "load", func(m Member, _ bool) bool { return m.Meta.Load == 1 })
}

func TestNodeOfAnotherClusterCannotJoinGossip(t *testing.T) {
	a := startNode(t, "a")
	other := startNode(t, "other", func(c *Config) { c.Label = "cluster-2" })
	if reached, err := other.Join(t.Context(), []string{a.Addr()}); err == nil {
		t.Errorf("Join from another cluster reached %d nodes, want an error", reached)
	}
	poll(t, "a log line about the other cluster",
		func() bool { return a.log.count("gossip refused: the sender belongs to another cluster") == 1 })
	if len(a.Members()) != 1 {
		t.Errorf("members are %+v, want only the node itself", a.Members())
	}
}

// seal encrypts a message as memberlist does, with the given encryption version.
func seal(t *testing.T, version byte, plain, data []byte) []byte {
	t.Helper()
	block, err := aes.NewCipher(key(1))
	if err != nil {
		t.Fatal(err)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		t.Fatal(err)
	}
	nonce := make([]byte, gcm.NonceSize())
	return gcm.Seal(append([]byte{version}, nonce...), nonce, plain, data)
}

func labelled() []byte { return append([]byte{labelMark, byte(len(testLabel))}, testLabel...) }

// frame encrypts a message and adds the cluster label and length header that memberlist expects on a TCP stream.
func frame(t *testing.T, version byte, plain []byte) []byte {
	head := binary.BigEndian.AppendUint32([]byte{encryptedFrame}, uint32(encryptedOverhead+len(plain)))
	data := append(bytes.Clone(head), testLabel...)
	return append(append(labelled(), head...), seal(t, version, plain, data)...)
}

// Gossip must filter out malformed packets and streams, because some would crash the memberlist library. The cases include correctly
// encrypted messages, which a compromised member could send.
func TestGossipRefusesMalformedPacketsAndStreams(t *testing.T) {
	packet := func(version byte, plain ...byte) []byte {
		return append(labelled(), seal(t, version, plain, []byte(testLabel))...)
	}
	packets := map[string][]byte{
		"nothing":                  {0},
		"label only":               labelled(),
		"clear ping":               append(labelled(), 0, 1, 2, 3),
		"padding longer than text": packet(0, bytes.Repeat([]byte{200}, 20)...),
		"empty":                    packet(1),
		"unknown message":          packet(1, 99),
		"alive, cut":               packet(1, 4, 0x85),
		"alive, huge address":      packet(1, 4, 0x81, 0xa4, 'A', 'd', 'd', 'r', 0xc6, 0xff, 0xff, 0xff, 0xff),
		"alive, huge array":        packet(1, 4, 0x81, 0xa3, 'V', 's', 'n', 0xdd, 0x7f, 0xff, 0xff, 0xff),
		"compound, cut":            packet(1, 7, 200, 1),
	}
	streams := map[string][]byte{
		"nothing":             nil,
		"half a label":        labelled()[:4],
		"no label":            append([]byte{encryptedFrame, 0, 0, 0, 40}, make([]byte, 40)...),
		"clear":               append(labelled(), 6, 0, 0, 0, 40, 1),
		"empty text":          frame(t, 1, nil),
		"version 0":           frame(t, 0, bytes.Repeat([]byte{200}, 20)),
		"a gigabyte":          append(labelled(), encryptedFrame, 0x40, 0, 0, 0, 1),
		"unknown message":     frame(t, 1, []byte{99}),
		"a million nodes":     frame(t, 1, append([]byte{6, 0x83, 0xa5}, append([]byte("Nodes"), 0xce, 0, 0x10, 0, 0)...)),
		"huge user state":     frame(t, 1, append([]byte{6, 0x81, 0xac}, append([]byte("UserStateLen"), 0xce, 0x01, 0x30, 0, 0)...)),
		"compressed nonsense": frame(t, 1, []byte{9, 0x82}),
	}
	a, b := startNode(t, "a"), startNode(t, "b")
	join(t, b, a)
	for name, p := range packets {
		udp, err := net.Dial("udp", a.Addr())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := udp.Write(p); err != nil {
			t.Errorf("%s: send the packet: %v", name, err)
		}
		_ = udp.Close()
	}
	for name, s := range streams {
		t.Run(name, func(t *testing.T) {
			tcp, err := net.Dial("tcp", a.Addr())
			if err != nil {
				t.Fatal(err)
			}
			defer tcp.Close()
			if _, err := tcp.Write(s); err != nil {
				t.Fatal(err)
			}
			_ = tcp.(*net.TCPConn).CloseWrite()
			if err := tcp.SetReadDeadline(time.Now().Add(patience)); err != nil {
				t.Fatal(err)
			}
			if _, err := io.Copy(io.Discard, tcp); errors.Is(err, context.DeadlineExceeded) {
				t.Error("the connection stayed open after malformed input")
			}
		})
	}
	b.set(func() { b.meta.Load = 5 })
	b.Refresh()
	until(t, a, "b", "load", func(m Member, _ bool) bool { return m.Meta.Load == 5 })
}

func TestGossipLimitsConcurrentIncomingTCPStreams(t *testing.T) {
	a, b := startNode(t, "a"), startNode(t, "b")
	for range maxStreams + 10 {
		tcp, err := net.Dial("tcp", a.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer tcp.Close()
	}
	poll(t, "a log line about the stream limit", func() bool { return a.log.count("100 other streams are already open") == 1 })
	b.set(func() { b.peers = []string{a.Addr()} })
	untilState(t, a, "b", Alive) // Node "b" can join only after the idle connections that use up the stream limit have timed out.
}

// A node of another version must become a member even if its metadata cannot be decoded.
func TestUnreadableNodeMetadataIsIgnored(t *testing.T) {
	a, b := startNode(t, "a"), startNode(t, "b")
	b.metaMu.Lock()
	b.Gossip.meta = []byte{metaFormat + 1, 0xff}
	b.metaMu.Unlock()
	if err := b.list.UpdateNode(time.Second); err != nil {
		t.Fatal(err)
	}
	join(t, b, a)
	if m := untilState(t, a, "b", Alive); m.Meta != (Meta{}) {
		t.Errorf("metadata is %+v, want it empty", m.Meta)
	}
	poll(t, "a log line about unreadable metadata", func() bool { return a.log.count("ignoring unreadable gossip metadata") == 1 })
}

func TestGossipRefusesNonMembersBadAddressesAndOversizedMetadata(t *testing.T) {
	a := startNode(t, "a")
	a.set(func() { a.denied["x"] = true })
	tests := map[string]*memberlist.Node{
		"not allowed":  {Name: "x", Addr: net.IPv4(127, 0, 0, 1), Port: 1},
		"no address":   {Name: "b", Port: 1},
		"half address": {Name: "b", Addr: net.IP{1, 2, 3}, Port: 1},
		"unspecified":  {Name: "b", Addr: net.IPv4zero, Port: 1},
		"multicast":    {Name: "b", Addr: net.IPv4(224, 0, 0, 1), Port: 1},
		"no port":      {Name: "b", Addr: net.IPv4(127, 0, 0, 1)},
		"long meta":    {Name: "b", Addr: net.IPv4(127, 0, 0, 1), Port: 1, Meta: make([]byte, metaLimit+1)},
	}
	for name, peer := range tests {
		if (delegate{a.Gossip}).NotifyAlive(peer) == nil {
			t.Errorf("%s: NotifyAlive accepted the node", name)
		}
	}
	if err := (delegate{a.Gossip}).NotifyAlive(&memberlist.Node{Name: "b", Addr: net.IPv4(127, 0, 0, 1), Port: 1}); err != nil {
		t.Error(err)
	}
}
