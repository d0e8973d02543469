package gossip

import (
	"context"
	"errors"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

func TestLeaveMarksTheNodeAsLeftOnAllMembers(t *testing.T) {
	a, b := startNode(t, "a"), startNode(t, "b")
	// Node "c" gets a reserved address, because the test later restarts it at the same one.
	c := startNode(t, "c", func(cfg *Config) { cfg.Listen = testnode.FreeAddr() })
	join(t, b, a)
	join(t, c, a)
	untilState(t, b, "c", Alive)
	untilState(t, c, "b", Alive)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := c.Leave(ctx); err != nil {
		t.Fatal(err)
	}
	untilState(t, a, "c", Left)
	untilState(t, b, "c", Left)
	if m, _ := c.Member("c"); m.State != Left {
		t.Errorf("the node's own state after Leave = %s, want left", m.State)
	}
	if err := c.Leave(ctx); err == nil {
		t.Error("a second Leave succeeded, want an error")
	}
	if _, err := c.Join(ctx, []string{a.Addr()}); err == nil {
		t.Error("Join succeeded after Leave, want an error")
	}
	if err := c.SetKeys([][]byte{key(2)}); err != nil {
		t.Error(err)
	}
	c.Refresh()

	again := startNode(t, "c", func(cfg *Config) { cfg.Listen = c.Addr() })
	join(t, again, a)
	untilState(t, a, "c", Alive)
	untilState(t, b, "c", Alive)
}

func TestLoneNodeCanLeaveGossipUnlessItsContextIsCancelled(t *testing.T) {
	a := startNode(t, "a")
	if err := a.Leave(t.Context()); err != nil {
		t.Error(err)
	}
	b := startNode(t, "b")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := b.Leave(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Leave with a cancelled context = %v, want context.Canceled", err)
	}
}
