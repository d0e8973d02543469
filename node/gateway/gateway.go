// Package gateway is the path of an MCP request through a node. serve.go follows a request from top to bottom:
//
//	downstream  checks and parses the HTTP request, and writes the response
//	aggregate   routes a request at /mcp to its upstream, or answers it with a fan-out
//	proxy       serves one upstream, with the three packages below
//	permit      applies limits and policies, writes the audit record, and yields the credential
//	upstream    sends the request
//	ledger      records the sessions that package upstream opens, so that they follow their clients to any node
//	filter      decides what the client sees of the response
//	repair      puts list entries and tool results into a form that the client can read
//	catalog     records who has been sent which list, and content holds those lists
//	check       asks external services about arguments and results, for permit and filter
//
// Package pipeline defines the values that these exchange. Package access stops a request when its access ends.
// Package budget admits calls and bounds the memory of all large messages together. Package pacing spaces background retries.
//
// These terms recur in all of the packages:
//
//   - MCP has two eras. Modern is revision 2026-07-28, which is stateless. Legacy is every earlier revision: a client sends initialize and
//     then works in a session. The gateway translates when a client and an upstream differ.
//   - A value is sealed when it is encrypted with a cluster key and bound to one caller, so that only that caller can send it back.
//   - A request's guard (access.Guard) ends the request when its caller is revoked or the node's state becomes too old.
//   - A subrequest is a request that the gateway makes to one upstream in order to answer a request to /mcp.
package gateway

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/credential/presented"
	"github.com/sallyport-gateway/sallyport/node/gateway/aggregate"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/ledger"
	"github.com/sallyport-gateway/sallyport/node/gateway/limit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pacing"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/proxy"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy/callmark"
	"github.com/sallyport-gateway/sallyport/node/policy/dailycap"
	"github.com/sallyport-gateway/sallyport/node/telemetry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Authenticator identifies callers.
type Authenticator interface {
	// Authenticate identifies the caller from the Authorization header. The token must be valid for the endpoint at path.
	Authenticate(ctx context.Context, h http.Header, path string) (identity.Caller, error)
	permit.Callers
}

// Observer measures the requests from clients and those to upstreams.
type Observer interface {
	StartServerSpan(ctx context.Context, o telemetry.Operation, parent, ambient string) (context.Context, *telemetry.Span)
	upstream.Observer
}

// Config holds the dependencies of a Gateway. All are required unless noted.
type Config struct {
	Node, Version string
	State         pipeline.State
	// CatchUp blocks until the local state includes every write committed before the call. It fails if that takes too long.
	CatchUp func(context.Context) error
	Monitor *access.Monitor
	Hosts   downstream.Hosts
	Peers   Peers
	// Compression is the node's setting of that name.
	Compression string
	// MemoryBudget is the size of the memory budget in bytes, or zero for the default.
	MemoryBudget int64
	// Turns is the queue for the processors. It is optional.
	Turns *turn.Queue

	Authenticator Authenticator
	Policies      permit.Decider
	Redactions    permit.Redactor
	Checks        *check.Engine
	Approvals     permit.Approvals
	Budget        limit.Peers
	DailyCaps     *dailycap.Blocks
	Marks         *callmark.Memory
	Ledger        *ledger.Ledger
	Credentials   permit.Credentials
	Assertions    *assertion.Cache
	Presented     *presented.Cache
	// ConnectURL returns the page on which a caller's user connects an upstream, or "" if the cluster has no public URL.
	ConnectURL func(upstream string, caller identity.Caller, ask credential.Question) string
	Transport  upstream.Transport
	Keyring    pipeline.Keyring
	Tools      filter.ToolReporter

	Audit   permit.Log
	Denials *audit.Denials
	// RecordArguments adds the arguments of calls to the audit log.
	RecordArguments bool
	ContentBudget   permit.ContentBudget
	Observer        Observer
	Calls           CallObserver // may be nil
	Logger          *slog.Logger
}

// Gateway serves /mcp, /mcp/UPSTREAM and /mcp/sets/NAME.
type Gateway struct {
	cfg       Config
	node      pipeline.Node
	upstreams raftfsm.LookupCache[raftfsm.Upstream]

	sealer    pipeline.Sealer
	metadata  *downstream.Metadata
	sessions  *downstream.Sessions
	streams   *downstream.Streams
	auditor   *permit.Auditor
	policies  *permit.Policies
	authority *permit.Authority
	limiter   *limit.Limiter
	catalog   *catalog.Catalog
	servers   *upstream.Client
	proxy     *proxy.Proxy
	aggregate *aggregate.Aggregate
}

// New returns a Gateway.
func New(cfg Config) *Gateway {
	retries := pacing.New()
	g := &Gateway{
		cfg: cfg,
		node: pipeline.Node{
			ID: cfg.Node, Version: cfg.Version, Memory: budget.New(cfg.MemoryBudget), Turns: cfg.Turns, Declines: pipeline.NewDeclines(),
		},
		sealer:   pipeline.Sealer{Keyring: cfg.Keyring},
		metadata: &downstream.Metadata{State: cfg.State},
		auditor: &permit.Auditor{
			Log: cfg.Audit, Denials: cfg.Denials, RecordArguments: cfg.RecordArguments, ContentBudget: cfg.ContentBudget, Logger: cfg.Logger,
		},
		limiter: limit.New(cfg.Budget),
		catalog: catalog.New(),
	}
	g.servers = upstream.New(cfg.Transport, cfg.Observer, retries, cfg.Ledger, g.findInputWait, cfg.Version)
	others := downstream.OtherNodes{Cancel: g.cancelElsewhere, ShareSubscription: g.shareSubscription}
	g.sessions = downstream.NewSessions(cfg.State, g.sealer, cfg.Monitor, g.servers, cfg.Ledger, others)
	g.streams = downstream.NewStreams(cfg.State, g.sealer, cfg.CatchUp)
	g.policies = &permit.Policies{State: cfg.State, Decider: cfg.Policies, Callers: cfg.Authenticator, Tools: g.catalog.Tools}
	g.authority = permit.New(permit.Config{
		State: cfg.State, Monitor: cfg.Monitor, Policies: g.policies, Limiter: g.limiter, Redactions: cfg.Redactions, Checks: cfg.Checks,
		Tools: g.catalog.Tools, IsToolPending: cfg.Tools.IsPending, Approvals: cfg.Approvals, Sealer: g.sealer, CatchUp: cfg.CatchUp,
		Credentials: cfg.Credentials, Presented: cfg.Presented,
		Assertions: cfg.Assertions, Auditor: g.auditor, ConnectURL: cfg.ConnectURL, Logger: cfg.Logger,
		DailyCaps: cfg.DailyCaps, Marks: cfg.Marks,
	})
	filters := &filter.Config{
		State: cfg.State, Policies: g.policies, Redactions: cfg.Redactions, Sealer: g.sealer, Catalog: g.catalog, Reporter: cfg.Tools,
	}
	g.aggregate = aggregate.New(g.authority, filters, g.sessions, retries, subrequests{g}, cfg.Turns)
	g.proxy = proxy.New(g.authority, g.servers, filters, g.sessions, g.aggregate, g.findCall)
	return g
}

// Metadata serves the protected resource metadata of the gateway's endpoints, below downstream.PathMetadata.
func (g *Gateway) Metadata() http.Handler { return g.metadata }

// Memory returns the budget for calls and large messages.
func (g *Gateway) Memory() *budget.Budget { return g.node.Memory }

// Conditions is a source for health.Registry.Watch.
func (g *Gateway) Conditions() []health.Condition {
	return slices.Concat(
		g.catalog.Tools.Conditions(g.cfg.State.Read()), g.servers.Conditions(), g.sessions.Conditions(), g.node.Memory.Conditions(),
		g.aggregate.Conditions(), g.catalog.LeftOut.Conditions(g.cfg.State.Read()),
	)
}

// Usage returns how many requests this node has allowed in the last minute under each cluster-wide limit.
func (g *Gateway) Usage(now time.Time) map[uint64]uint32 { return g.limiter.Usage(now) }

// Run frees expired sessions and cache entries until ctx ends.
func (g *Gateway) Run(ctx context.Context) {
	health.ReportJob(ctx, nil)
	task.Go(func() { task.Keep(ctx, g.endSessions) })
	task.Go(func() { task.Keep(ctx, g.followSessions) })
	task.Go(func() { task.Keep(ctx, g.cfg.Ledger.Run) })
	task.Go(func() { task.Keep(ctx, g.aggregate.Run) })
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			g.sessions.Sweep(now)
			g.limiter.Sweep(now)
			g.cfg.DailyCaps.Sweep(now)
			g.authority.Sweep()
			g.aggregate.Sweep()
			g.catalog.Sweep(g.cfg.State.Read())
		case <-ctx.Done():
			return
		}
	}
}

// endSessions ends the idle upstream sessions, and those of callers who have lost access: about a second after a revocation, and within
// leaseCheckInterval after a change of the configuration.
func (g *Gateway) endSessions(ctx context.Context) {
	const leaseCheckInterval = 10 * time.Second
	tracker := access.NewTracker(time.Minute)
	var previous access.Changes
	for {
		view := g.cfg.State.Read()
		revocations := view.WatchRevocations()
		changes := tracker.Next(view)
		g.servers.EndRevokedSessions(changes.With(previous)) // a call may have kept a session last time
		previous = changes
		g.servers.Sweep(time.Now())
		pause, cancel := context.WithTimeout(ctx, leaseCheckInterval)
		_ = revocations.Wait(pause)
		cancel()
		if retry.Sleep(ctx, time.Second) != nil { // the revoked caller's calls end meanwhile
			return
		}
	}
}

// Close ends the calls that are waiting for input from their clients, and the sessions at upstreams that no other node could continue.
func (g *Gateway) Close() {
	g.servers.Close()
	g.cfg.Checks.Close()
}
