package gossip

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"
)

func TestGossipJoinReturnsASingleLineErrorForABadAddress(t *testing.T) {
	a := startNode(t, "a")
	tests := map[string]struct{ addr, want string }{
		"nobody":       {"127.0.0.1:1", "connection refused"},
		"no port":      {"127.0.0.1", "write HOST:PORT"},
		"bad port":     {"127.0.0.1:gossip", "write HOST:PORT"},
		"unknown host": {"nobody.invalid:1", "nobody.invalid"},
		"zone":         {"[fe80::1%lo]:1", "zone"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			reached, err := a.Join(t.Context(), []string{test.addr})
			if reached != 0 || err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("reached %d: %v, want %q on one line", reached, err, test.want)
			}
		})
	}
	b := startNode(t, "b")
	if reached, err := a.Join(t.Context(), []string{"127.0.0.1:1", b.Addr(), b.Addr(), a.Addr()}); reached != 1 || err != nil {
		t.Errorf("Join reached %d nodes (err %v), want 1", reached, err)
	}
	if _, err := a.Join(t.Context(), []string{"127.0.0.1:1", "127.0.0.1"}); err == nil ||
		!strings.HasSuffix(err.Error(), "(and 1 other addresses failed)") {
		t.Errorf("Join = %v, want one error and a count of the others", err)
	}
	if reached, err := a.Join(t.Context(), nil); reached != 0 || err != nil {
		t.Errorf("Join without addresses = %d, %v, want 0, nil", reached, err)
	}
}

func TestJoinStopsOnContextCancellationOrClose(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	n := newNode("a")
	timing := fastTimings()
	timing.TCPTimeout = time.Hour
	g, err := start(n.config("a"), timing, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := g.Join(ctx, []string{silent.Addr().String()}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Join = %v, want DeadlineExceeded", err)
	}
	// The timed-out Join has left a connection attempt running in the background. Close must not hang on it.
	if err := g.Close(); err != nil {
		t.Error(err)
	}
}

func TestGossipRefusesToStartWithAnInvalidConfig(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	tests := map[string]struct {
		change func(*Config)
		want   string
	}{
		"no id":             {func(c *Config) { c.Node = "" }, "required"},
		"no key":            {func(c *Config) { c.Keys = nil }, "unencrypted"},
		"short key":         {func(c *Config) { c.Keys = [][]byte{key(1), key(2)[:16]} }, "key 1 has 16 bytes"},
		"long label":        {func(c *Config) { c.Label = strings.Repeat("l", 256) }, "label"},
		"long metadata":     {func(c *Config) { c.Self = func() Meta { return Meta{URL: strings.Repeat("u", 256)} } }, "public URL"},
		"address taken":     {func(c *Config) { c.Listen = taken.Addr().String() }, taken.Addr().String()},
		"no port":           {func(c *Config) { c.Listen = "127.0.0.1" }, "HOST:PORT"},
		"unknown host":      {func(c *Config) { c.Listen = "nobody.invalid:0" }, "nobody.invalid"},
		"all of IPv6":       {func(c *Config) { c.Listen = "[::]:0" }, "give an address to advertise"},
		"advertises no IP":  {func(c *Config) { c.Advertise = "0.0.0.0:1" }, "a specific address is required"},
		"advertises nobody": {func(c *Config) { c.Advertise = ":1" }, "a specific address is required"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			cfg := newNode("a").config("a")
			test.change(&cfg)
			g, err := Start(cfg)
			if err == nil {
				_ = g.Close()
			}
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("error is %v, want %q", err, test.want)
			}
		})
	}
}

func TestGossipAdvertisesTheConfiguredAddressAndDefaultsToTheBoundPort(t *testing.T) {
	a := startNode(t, "a", func(c *Config) { c.Listen, c.Advertise = ":0", "localhost:0" })
	_, port, err := net.SplitHostPort(a.Addr())
	if err != nil {
		t.Fatal(err)
	}
	m, _ := a.Member("a")
	if host, p, _ := net.SplitHostPort(m.Addr); p != port || !net.ParseIP(host).IsLoopback() {
		t.Errorf("advertised address = %s, want loopback with the port of %s", m.Addr, a.Addr())
	}
	b := startNode(t, "b", func(c *Config) { c.Advertise = "192.0.2.1:7946" })
	if m, _ := b.Member("b"); m.Addr != "192.0.2.1:7946" {
		t.Errorf("advertised address = %s, want 192.0.2.1:7946", m.Addr)
	}
}

func TestStartSucceedsWithDefaultLANAndWANTimings(t *testing.T) {
	for name, wan := range map[string]bool{"lan": false, "wan": true} {
		t.Run(name, func(t *testing.T) {
			cfg := newNode("a").config("a")
			cfg.WAN, cfg.Logger = wan, slog.New(slog.NewTextHandler(io.Discard, nil))
			g, err := Start(cfg)
			if err != nil {
				t.Fatal(err)
			}
			if m, ok := g.Member("a"); !ok || m.State != Alive {
				t.Errorf("the node's own member record = %+v, want it alive", m)
			}
			if err := errors.Join(g.Close(), g.Close()); err != nil {
				t.Error(err)
			}
		})
	}
}
