// Package server builds a node from its configuration, and starts and stops it. It is the only package that knows all the parts.
package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/gossip"
	"github.com/sallyport-gateway/sallyport/cluster/nodeid"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/clusterlog"
	"github.com/sallyport-gateway/sallyport/node/audit/export"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/credential/outbox"
	"github.com/sallyport-gateway/sallyport/node/forward"
	"github.com/sallyport-gateway/sallyport/node/gateway"
	"github.com/sallyport-gateway/sallyport/node/gateway/sharedlimit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	issuers "github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/node/keys/nodekey"
	"github.com/sallyport-gateway/sallyport/node/server/addresses"
	"github.com/sallyport-gateway/sallyport/node/server/clusterapi"
	"github.com/sallyport-gateway/sallyport/node/server/webcert"
	"github.com/sallyport-gateway/sallyport/node/telemetry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Files in the data directory, from which commands on the same machine learn how to reach the node.
const (
	addrFile   = "node.addr"   // the URL for MCP clients
	listenFile = "listen.addr" // the URL of the same listener, ignoring --advertise, which may name a load balancer
	adminFile  = "admin.addr"  // the URL of the admin API
	certFile   = "tls-cert"    // the path of --tls-cert, or empty
)

const startTimeout = time.Minute

// Node is a running node. Its fields are grouped by the step of start that sets them.
type Node struct {
	cfg      config.Node
	version  string
	log      *slog.Logger
	started  time.Time
	events   *clusterlog.Events
	health   *health.Registry
	warnings recentWarnings
	turns    *turn.Queue // tests may set it before the start
	calls    callGate
	// Set only by Join.
	joinToken     crypto.JoinToken
	joinAddresses []string
	// Set only by Simulate.
	bootTime  func() time.Duration
	raftEdges int
	dialer    transport.Dialer

	// openDir
	dir    *cluster.DataDir
	outbox *outbox.Box
	budget *sharedlimit.Budget

	// listenPublic
	public, admin       *transport.Server // admin is nil without --admin-listen
	publicMux, adminMux *http.ServeMux
	url                 string // announced to clients and other nodes
	localURL            string // for addrFile
	ownURL              string // for listenFile
	adminURL            string // for adminFile

	// listenCluster and enterCluster
	clusterConn net.PacketConn   // nil once cluster owns it
	gossipPort  *gossip.Listener // nil unless the system has chosen the port
	self        cluster.Self     // with the addresses at the start
	finder      addresses.Finder
	key         *nodekey.Key
	cluster     *cluster.Node

	// openParts
	audit          *audit.Log
	records        *clusterlog.Log
	denials        *audit.Denials
	exports        *export.Exports
	revoker        *revoker.Revoker
	pool           *credential.Pool
	creds          *credential.Manager
	assertionKeys  *assertion.Keys
	upstreamHealth *credential.Health
	providerHealth *issuers.Health
	providerKeys   *issuers.Issuers
	certs          atomic.Pointer[webcert.Source] // atomic because TLS handshakes read it
	metrics        *prometheus.Registry
	telemetry      *telemetry.Telemetry
	monitor        *access.Monitor
	clusterAPI     *clusterapi.Cluster
	auth           *identity.Authenticator
	peers          *forward.Peers
	gateway        *gateway.Gateway
	pages          pages
	tools          *toolLister
	adminAPI       *forward.Admin
	jobs           map[string]func(context.Context) // run by runJobs; each must call health.ReportJob

	// openFront, listenLocal and runJobs
	plain  []*http.Server // the listeners without TLS
	opsAt  net.Addr
	local  *http.Server // nil if LocalSocket could not be created
	work   task.Background
	cancel context.CancelFunc // stops jobs

	mu       sync.Mutex // protects the following
	draining bool
	ended    bool // done is closed
	err      error
	done     chan struct{}
}

// Start builds a node and returns once it is serving. version is the version of the binary.
func Start(ctx context.Context, cfg config.Node, version string, log *slog.Logger) (*Node, error) {
	return startWhenDiskHasSpace(ctx, cfg, log, func() *Node { return &Node{cfg: cfg, version: version, log: log} })
}

// Join is like Start, but first joins a cluster with a join token, unless the node is already a member. addresses are the cluster
// listeners (host:port) of existing members.
func Join(
	ctx context.Context, cfg config.Node, token crypto.JoinToken, addresses []string, version string, log *slog.Logger,
) (*Node, error) {
	if cfg.Bootstrap {
		return nil, errors.New("--bootstrap creates a new cluster: omit it to join an existing one")
	}
	return startWhenDiskHasSpace(ctx, cfg, log, func() *Node {
		return &Node{cfg: cfg, version: version, log: log, joinToken: token, joinAddresses: addresses}
	})
}

// startWhenDiskHasSpace retries a start that fails because the disk is full.
func startWhenDiskHasSpace(ctx context.Context, cfg config.Node, log *slog.Logger, newNode func() *Node) (n *Node, err error) {
	err = storage.AwaitDiskSpace(ctx, cfg.DataDir, log, func() error {
		n, err = start(ctx, newNode())
		return err
	})
	return n, err
}

func start(ctx context.Context, n *Node) (*Node, error) {
	err := n.build(ctx,
		n.openDir, n.checkPorts, n.listenPublic, n.listenCluster, n.enterCluster,
		withTimeout(n.openParts), withTimeout(n.awaitState), withTimeout(n.openFront), n.acceptClients,
	)
	if err != nil {
		return nil, err
	}
	n.listenLocal(ctx)
	n.runJobs()
	n.serve()
	n.log.Info("the node serves", "node", n.dir.Node, "url", n.url, "version", n.version)
	return n, nil
}

// build runs the steps of a start. If one fails, it closes the parts that are open.
func (n *Node) build(ctx context.Context, steps ...func(context.Context) error) error {
	panics := task.RecorderOf(n.log)
	n.log = n.warnings.tee(n.log)
	n.started = time.Now()
	n.done = make(chan struct{})
	n.events = clusterlog.NewEvents(identity.FactsOf, n.log)
	n.health = health.New(n.log)
	n.health.WatchPanics(panics)
	if n.turns == nil {
		n.turns = turn.New(new(turn.Runtime))
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return errors.Join(err, n.abandon())
		}
	}
	n.calls.hasStarted.Store(true)
	return nil
}

// withTimeout limits a step to startTimeout. Joining has no limit, because it waits for other nodes.
func withTimeout(step func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		cause := fmt.Errorf("the node was not ready within %s: its log says what it waited for", startTimeout)
		ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, cause)
		defer cancel()
		return step(ctx)
	}
}

// openDir locks the data directory and opens the outbox in it.
func (n *Node) openDir(context.Context) (err error) {
	if !n.cfg.Bootstrap && len(n.seeds()) == 0 && !storage.HasNode(n.cfg.DataDir) {
		return noNodeError(n.cfg.DataDir)
	}
	n.dir, err = storage.OpenDataDir(n.cfg.DataDir, n.cfg.ID, nodeid.New(n.cfg.Name))
	if err != nil {
		return err
	}
	n.budget = sharedlimit.New(sharedlimit.Config{
		Node: n.dir.Node, Cluster: func() sharedlimit.Cluster { return n.cluster },
		IsMember: func(id string) bool {
			m, ok := n.cluster.Read().Node(id)
			return ok && !m.Removed()
		},
	})
	n.outbox, err = outbox.Open(n.dir.File("outbox"), n.log)
	if err != nil {
		return storage.WithDiskRepair(err)
	}
	return checkOutboxVersion(n.outbox, n.dir.File("outbox"))
}

// checkOutboxVersion fails if a newer version left a token response in the outbox. That may be the only copy of a credential, so the node
// must stop before it takes part in the cluster.
func checkOutboxVersion(box *outbox.Box, path string) error {
	for _, e := range box.Entries() {
		if !e.Answered {
			continue
		}
		command, err := box.Sealed(e.Attempt)
		if err == nil {
			_, err = raftfsm.Decode(command)
		}
		if errors.Is(err, format.ErrVersion) {
			return fmt.Errorf("read the token response of attempt %s in %s: %w", e.Attempt, path, err)
		}
	}
	return nil
}

func noNodeError(dataDir string) error {
	return fmt.Errorf(
		"%w: give the right --data-dir (it is %s), create a cluster with --bootstrap, or join one with `sallyport node join`",
		cluster.ErrNoNode, dataDir,
	)
}

// serve answers clients until Shutdown.
func (n *Node) serve() {
	n.runListener(n.public.Serve)
	if n.admin != nil {
		n.runListener(n.admin.Serve)
	}
}

// runListener runs an accept loop. The node stops if the loop fails or panics, because it would otherwise look alive and answer no client.
func (n *Node) runListener(serve func() error) {
	n.work.Go(func() { n.fail(task.Run(serve)) })
}

// runJobs starts the background work, which runs until Shutdown.
func (n *Node) runJobs() {
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	for name, run := range n.jobs {
		n.work.Go(func() { n.health.RunJob(ctx, name, run) })
	}
	n.work.Go(func() {
		select {
		case err := <-n.cluster.Failed():
			n.fail(err)
		case <-ctx.Done():
		}
	})
}

// Done is closed when the node has failed or has left its cluster. The caller must still call Shutdown.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns the reason why the node failed, or nil.
func (n *Node) Err() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

// AwaitsVote reports whether the node joined as a voter and has not been promoted yet.
func (n *Node) AwaitsVote() bool { return n.cluster.AwaitsVote() }

// AwaitVote waits until AwaitsVote is false.
func (n *Node) AwaitVote(ctx context.Context) error { return n.cluster.AwaitVote(ctx) }

// URL returns the URL at which clients reach the node.
func (n *Node) URL() string { return n.url }

// ID returns the node's id.
func (n *Node) ID() string { return n.dir.Node }

// ClusterAddr returns the host:port at which other nodes reach this one.
func (n *Node) ClusterAddr() string { return n.self.ClusterAddr }

// OpsAddr returns the address of --ops-listen, or nil if there is none.
func (n *Node) OpsAddr() net.Addr { return n.opsAt }

// CACertPath returns the file with the cluster's CA certificates, which clients must trust unless --tls-cert or --acme is set.
func (n *Node) CACertPath() string { return n.dir.File(webcert.CAFile) }

// AdminTokenPath returns the file with the first owner token.
func (n *Node) AdminTokenPath() string { return n.dir.File(adminTokenFile) }

// Reload reads the files of --tls-cert again.
func (n *Node) Reload() error { return n.certs.Load().Reload() }
