package server

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Simulated is a whole node without listeners. Tests run it in the virtual time of testing/synctest, which stands still as long as a
// goroutine waits on a socket.
type Simulated struct {
	http.Handler // serves the routes of --listen
	Kill         func() error
}

// Simulate starts a Simulated node in dataDir, as a cluster of its own. peers replaces the socket for other nodes.
func Simulate(ctx context.Context, dataDir, url string, peers net.PacketConn, log *slog.Logger) (Simulated, error) {
	cfg := config.Default()
	cfg.DataDir, cfg.Bootstrap = dataDir, true
	cfg.GossipListen, cfg.OpsListen = "", ""
	cfg.Console = config.ConsoleOff
	mux := http.NewServeMux()
	n := &Node{
		cfg: cfg, version: "simulated", log: log, url: url, publicMux: mux, adminMux: mux, clusterConn: peers,
		bootTime: func() time.Duration { return time.Duration(time.Now().UnixNano()) },
	}
	address := peers.LocalAddr().String()
	n.self = cluster.Self{Region: cfg.Region, ClusterAddr: address, GossipAddr: address, URL: url, Version: n.version, Level: raftfsm.Level}
	n.finder.Cluster.Advertised, n.finder.Gossip.Advertised = address, address
	if err := n.build(ctx, n.openDir, n.enterCluster, n.openParts, withTimeout(n.awaitState), n.openFront); err != nil {
		return Simulated{}, err
	}
	n.runJobs()
	return Simulated{Handler: mux, Kill: n.Kill}, nil
}
