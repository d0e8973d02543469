package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/gossip"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/server/acme"
	"github.com/sallyport-gateway/sallyport/node/server/addresses"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// LocalSocket is the Unix socket in the data directory. The user who runs the node can use the admin API there without a token.
const LocalSocket = "admin.sock"

// resetKeyFile holds the key for QUIC stateless resets, which must survive a restart.
const resetKeyFile = "quic-reset.key"

// listenPublic reserves the ports for clients. They refuse connections until openFront.
func (n *Node) listenPublic(context.Context) error {
	reset, err := n.dir.ResetKey(resetKeyFile)
	if err != nil {
		return err
	}
	certificate := func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		return n.certs.Load().GetCertificate(hello)
	}
	n.publicMux, n.adminMux = http.NewServeMux(), http.NewServeMux()
	via, err := newProxies(n.cfg)
	if err != nil {
		return err
	}
	limits := transport.Limits{IdleTimeout: n.cfg.IdleTimeout}
	if n.cfg.AdminListen != "" {
		n.admin, err = transport.Reserve(transport.ServerConfig{
			Addr: n.cfg.AdminListen, Handler: via.behind(n.inTurn(n.adminMux)), GetCertificate: certificate, Logger: n.log,
			Accepting: via.listener, Limits: limits, Turns: n.turns,
		})
		if err != nil {
			return fmt.Errorf("listen for the admin API: %w: free the address or give another --admin-listen", err)
		}
	} else {
		n.adminMux = n.publicMux
	}
	public := transport.ServerConfig{
		Addr: n.cfg.Listen, Handler: via.behind(n.inTurn(n.publicMux)), GetCertificate: certificate, Logger: n.log, ResetKey: reset,
		AltPort: altPort(n.cfg), Accepting: via.listener, Limits: limits, Turns: n.turns,
		GetChallenge: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return n.acmeResponder().GetCertificate(hello)
		},
	}
	n.public, err = transport.Reserve(public)
	if err != nil {
		return fmt.Errorf("%w: free the address or give another --listen", err)
	}
	n.url = addresses.NodeURL(n.cfg, n.public.Addr(), addresses.MachineName())
	n.localURL = addresses.NodeURL(n.cfg, n.public.Addr(), "localhost")
	n.ownURL, n.adminURL = addresses.NodeURL(config.Node{Listen: n.cfg.Listen}, n.public.Addr(), "localhost"), n.localURL
	if n.admin != nil {
		n.adminURL = addresses.NodeURL(config.Node{Listen: n.cfg.AdminListen}, n.admin.Addr(), "localhost")
	}
	return nil
}

func (n *Node) acmeResponder() acme.Responder {
	return acme.Responder{Node: n.dir.Node, State: n.cluster, CatchUp: n.clusterAPI.CatchUp}
}

// listenCluster opens the socket for other nodes, and finds the addresses to announce to them.
func (n *Node) listenCluster(ctx context.Context) error {
	addr, err := net.ResolveUDPAddr("udp", n.cfg.ClusterListen)
	if err != nil {
		return fmt.Errorf("listen for other nodes on %s: %w: give another --cluster-listen", n.cfg.ClusterListen, err)
	}
	conn, err := net.ListenUDP("udp", addr)
	if err != nil {
		return fmt.Errorf("listen for other nodes: %w: free the address or give another --cluster-listen", err)
	}
	n.clusterConn = conn // assigned after the check, because an interface that holds a nil pointer is not nil
	if err := n.chooseGossipPort(ctx); err != nil {
		return fmt.Errorf("listen for gossip: %w: give another --gossip-listen", err)
	}
	n.self = cluster.Self{Region: n.cfg.Region, URL: n.url, Version: n.version, Level: raftfsm.Level}
	if n.cfg.CompatibleWith != "" {
		n.self.Level = raftfsm.ReleasedLevel
	}
	n.finder = addresses.Finder{
		Cluster: addresses.Listener{Bound: conn.LocalAddr().String(), Advertised: n.cfg.ClusterAdvertise},
		Gossip:  addresses.Listener{Bound: n.cfg.GossipListen, Advertised: n.cfg.GossipAdvertise},
		Seeds:   n.seeds(), Machine: addresses.ThisMachine(),
	}
	if n.cfg.Join != "" && n.dir.Cluster == "" {
		n.finder.AwaitRoute(ctx, n.log)
	}
	n.self.ClusterAddr, n.self.GossipAddr = n.finder.Find(ctx, directory.ReadRecorded(n.dir))
	return nil
}

// chooseGossipPort replaces port 0 with one that it binds, because the gossip address is announced before gossip starts.
func (n *Node) chooseGossipPort(ctx context.Context) error {
	host, port, err := net.SplitHostPort(n.cfg.GossipListen)
	if err != nil || port != "0" {
		return err
	}
	n.gossipPort, err = gossip.Listen(ctx, n.cfg.GossipListen, n.log.With("component", "gossip"))
	if err != nil {
		return err
	}
	_, port, err = net.SplitHostPort(n.gossipPort.Addr())
	n.cfg.GossipListen = net.JoinHostPort(host, port)
	return err
}

// openFront registers the routes for clients, writes the node's URLs to the data directory, and opens the plain HTTP listeners.
func (n *Node) openFront(ctx context.Context) error {
	certs := n.certs.Load()
	certs.Await(ctx)
	if err := certs.WriteCA(); err != nil {
		return err
	}
	n.routePublic()
	n.adminAPI.Route(n.adminMux)
	n.routeConsole()
	cert := n.cfg.TLSCert
	if cert != "" {
		var err error
		if cert, err = filepath.Abs(cert); err != nil {
			return fmt.Errorf("find the TLS certificate: %w", err)
		}
	}
	for file, text := range map[string]string{addrFile: n.localURL, listenFile: n.ownURL, adminFile: n.adminURL, certFile: cert} {
		if err := n.dir.WriteFile(file, []byte(text+"\n")); err != nil {
			return err
		}
	}
	via, err := newProxies(n.cfg)
	if err != nil {
		return err
	}
	if _, err := n.servePlain(n.cfg.ACME.HTTPListen, via, n.acmeResponder(), "HTTP-01 challenges are served"); err != nil {
		return fmt.Errorf("listen for HTTP-01 challenges: %w: give another --acme-http-listen", err)
	}
	return n.listenOps()
}

// acceptClients opens the reserved ports. It is the last step of a start, so that a node which is not ready refuses connections.
func (n *Node) acceptClients(context.Context) error {
	if n.admin != nil {
		if err := n.admin.Open(); err != nil {
			return err
		}
	}
	return n.public.Open()
}

// listenOps serves metrics and health checks without authentication. Profiles are served only at --ops-listen.
func (n *Node) listenOps() (err error) {
	metrics := http.NewServeMux()
	metrics.Handle("GET /metrics", promhttp.HandlerFor(n.metrics, promhttp.HandlerOpts{EnableOpenMetrics: true}))
	routeHealth(metrics, n.cluster)
	if _, err := n.servePlain(n.cfg.MetricsListen, proxies{}, metrics, "metrics and health are served"); err != nil {
		return fmt.Errorf("listen for metrics: %w: give another --metrics-listen", err)
	}
	ops := http.NewServeMux()
	ops.Handle("/", metrics)
	ops.HandleFunc("GET /debug/pprof/", pprof.Index)
	ops.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	ops.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	n.opsAt, err = n.servePlain(n.cfg.OpsListen, proxies{}, ops, "metrics, profiles and health are served")
	if err != nil {
		return fmt.Errorf("listen for metrics: %w: give another --ops-listen, or an empty one for none", err)
	}
	return nil
}

// servePlain serves HTTP without TLS, unless the address is empty.
func (n *Node) servePlain(address string, via proxies, h http.Handler, announcement string) (net.Addr, error) {
	if address == "" {
		return nil, nil
	}
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	server := &http.Server{Handler: task.Handler(h), ReadHeaderTimeout: 10 * time.Second}
	n.plain = append(n.plain, server)
	n.log.Info(announcement, "address", ln.Addr().String())
	n.runListener(func() error { return server.Serve(via.listener(ln)) })
	return ln.Addr(), nil
}

// listenLocal serves the admin API on LocalSocket, which only the user who runs the node can open.
func (n *Node) listenLocal(ctx context.Context) {
	ln, err := transport.ListenLocal(ctx, n.dir.Path, LocalSocket)
	if err != nil {
		n.log.Warn("commands with --data-dir need an admin token for this node: its local socket cannot be created", "error", err)
		return
	}
	n.local = n.adminAPI.LocalServer()
	n.runListener(func() error { return n.local.Serve(ln) })
}
