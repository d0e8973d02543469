package gossip

import (
	"log/slog"
	"net"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

func TestGossipTakesOverTheSocketsOfAListener(t *testing.T) {
	t.Parallel()
	l, err := Listen(t.Context(), "127.0.0.1:0", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a := startNode(t, "a", func(cfg *Config) { cfg.Listen, cfg.Listener = l.Addr(), l })
	if err := l.Close(); err != nil || a.Addr() != l.Addr() {
		t.Fatalf("gossip runs at %s and Close = %v, want %s and no error", a.Addr(), err, l.Addr())
	}
	b := startNode(t, "b")
	join(t, b, a)
	untilState(t, a, "b", Alive)
}

func TestClosingAnUnusedListenerFreesItsPort(t *testing.T) {
	t.Parallel()
	addr := testnode.FreeAddr()
	for range 2 {
		l, err := Listen(t.Context(), addr, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		// Send data to the listener, as a peer may before gossip has started. The unread data must not keep Close from freeing the port.
		for _, network := range []string{"udp", "tcp"} {
			c, err := net.Dial(network, addr)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.Write([]byte("early")); err != nil {
				t.Error(err)
			}
			_ = c.Close()
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
