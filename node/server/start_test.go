package server

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

func TestFailedStartReleasesItsPorts(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	cfg := testConfig(t.TempDir())
	cfg.Listen, cfg.OpsListen = testnode.FreeAddr(), taken.Addr().String()
	if _, err := Start(context.Background(), cfg, "test", slog.New(slog.DiscardHandler)); err == nil ||
		!strings.Contains(err.Error(), "--ops-listen") {
		t.Fatalf("Start on a port in use = %v, want an error that names --ops-listen", err)
	}
	cfg.OpsListen = ""
	n, err := Start(context.Background(), cfg, "test", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatalf("Start failed after an earlier failed start: %v", err)
	}
	if err := n.Shutdown(context.Background()); err != nil {
		t.Fatal(err)
	}
}

func TestStartReportsAllPortClashesAtOnce(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t.TempDir())
	occupy := func(network string) string {
		address := testnode.FreeAddr()
		socket, err := bindSocket(network, address)
		assertSucceeds(t, err)
		t.Cleanup(func() { _ = socket.Close() })
		return address
	}
	cfg.Listen, cfg.ClusterListen, cfg.GossipListen = occupy("tcp"), occupy("udp"), occupy("udp")
	cfg.MetricsListen = testnode.FreeAddr()
	cfg.OpsListen = cfg.MetricsListen
	_, err := Start(t.Context(), cfg, "test", slog.New(slog.DiscardHandler))
	for _, want := range []string{
		"--listen " + cfg.Listen + " (TCP,", "--cluster-listen " + cfg.ClusterListen, "--gossip-listen " + cfg.GossipListen + " (UDP,",
		"--ops-listen " + cfg.OpsListen,
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Start = %v, want an error with %q", err, want)
		}
	}
	cfg.Listen, cfg.ClusterListen, cfg.OpsListen = "127.0.0.1:0", "127.0.0.1:0", ""
	n, err := Start(t.Context(), cfg, "test", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatalf("Start with only the gossip port in use = %v, want the node to serve", err)
	}
	assertSucceeds(t, n.Shutdown(t.Context()))
}

// A node announces its gossip address early, but starts gossip only once it has its keys. No other program may take the port meanwhile.
func TestNodeReservesItsGossipPortUntilGossipStarts(t *testing.T) {
	t.Parallel()
	n := &Node{cfg: testConfig(t.TempDir()), log: slog.New(slog.DiscardHandler)}
	defer func() { assertSucceeds(t, n.abandon()) }()
	assertSucceeds(t, n.openDir(t.Context()))
	assertSucceeds(t, n.listenCluster(t.Context()))
	if tcp, err := net.Listen("tcp", n.self.GossipAddr); err == nil {
		t.Errorf("another program could take the TCP port of %s", n.self.GossipAddr)
		_ = tcp.Close()
	}
	if udp, err := net.ListenPacket("udp", n.self.GossipAddr); err == nil {
		t.Errorf("another program could take the UDP port of %s", n.self.GossipAddr)
		_ = udp.Close()
	}
}
