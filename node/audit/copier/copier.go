// Package copier makes audit records outlive their node: every voter keeps a copy of every other node's log.
//
// Each node commits the hash of its last synced record (its head) about once a second. When a voter sees a new head, it asks that node
// for the lines that its copy lacks. So a call does no work for the copies, Raft gets no further writes, and an idle node sends nothing.
// If the node does not answer or has been removed, the voter asks the other voters for their copies instead. Nothing assigns a keeper, so
// nothing has to fail over. A node that stops or leaves first waits until a voter has everything: see Copier.HandOver.
package copier

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// scanPause lets the heads of many nodes share one scan.
	scanPause = 50 * time.Millisecond
	// scanInterval is how often the nodes are scanned while no head changes.
	scanInterval = time.Second
	// hangUpInterval is how often idle connections are closed. Their keep-alive packets would add to an idle edge's traffic.
	hangUpInterval = 30 * time.Second
	// backlogRate is how many excerpts of old records a voter copies in a second, from all nodes together. Raft shares the disk.
	backlogRate = 8
	// maxFallbacks limits the logs that are fetched from other voters at once. A cluster can have thousands of removed nodes.
	maxFallbacks = 16
)

// Cluster is the part of cluster.Node that a Copier uses.
type Cluster interface {
	Read() raftfsm.View
	Members() []cluster.Member
}

// Transport sends requests to other nodes. The host of a request's URL is the node's id.
type Transport interface {
	http.RoundTripper
	CloseIdleConnections()
}

// Config holds the dependencies of a Copier.
type Config struct {
	Node      string // this node's id
	Own       *audit.Log
	Copies    *audit.Copies
	Cluster   Cluster
	Transport Transport
}

// Copier serves this node's log to the voters. On a voter, it also fills the copies of the other logs.
type Copier struct {
	Config
	backlog   *rate.Limiter
	fallbacks chan struct{} // a semaphore
	wake      chan struct{} // asks Run for a scan

	handedOverSince atomic.Int64 // the earliest handOverResponse.Since of the last HandOver

	mu        sync.Mutex // protects the following, and the status of each pull
	pulls     map[string]*pull
	isRunning bool
}

// New returns a Copier. Register its routes before the cluster starts.
func New(c Config) *Copier {
	return &Copier{
		Config: c, backlog: rate.NewLimiter(backlogRate, 1), fallbacks: make(chan struct{}, maxFallbacks), wake: make(chan struct{}, 1),
		pulls: map[string]*pull{},
	}
}

// Run keeps the copies up to date while this node is a voter, until ctx ends.
func (c *Copier) Run(ctx context.Context) {
	health.ReportJob(ctx, nil)
	var working task.Background
	defer working.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.setRunning(true)
	defer c.setRunning(false)
	for range retry.Poll(ctx, scanInterval) { // an edge must not wake up at every head
		if c.keepsCopies(c.Cluster.Read(), c.Node) {
			break
		}
	}
	working.Go(func() { task.Keep(ctx, c.watchHeads) })
	hangUp := time.NewTicker(hangUpInterval)
	defer hangUp.Stop()
	for ctx.Err() == nil {
		for _, p := range c.duePulls() {
			working.Go(func() { c.runPull(ctx, p) })
		}
		scanned := time.Now()
		select {
		case <-c.wake:
			_ = retry.Sleep(ctx, scanPause-time.Since(scanned)) // the loop checks ctx
		case <-time.After(retry.UntilBeat(scanInterval)):
		case <-hangUp.C:
			c.Transport.CloseIdleConnections()
		case <-ctx.Done():
		}
	}
}

func (c *Copier) setRunning(is bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isRunning = is
}

// watchHeads starts a scan at each new head, because a node may be lost right after its report.
func (c *Copier) watchHeads(ctx context.Context) {
	for ctx.Err() == nil {
		changed := c.Cluster.Read().WatchAuditHeads()
		c.scanSoon()
		_ = changed.Wait(ctx) // the loop checks ctx
	}
}

func (c *Copier) scanSoon() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// keepsCopies reports whether a node copies the logs of the others.
func (c *Copier) keepsCopies(view raftfsm.View, node string) bool {
	m, ok := view.Node(node)
	return ok && m.Role == raftfsm.RoleVoter && !m.Removed() && view.CopiesAuditLogs()
}

// otherKeepers returns the voters, except this node, that copy logs.
func (c *Copier) otherKeepers(view raftfsm.View) (ids []string) {
	for m := range view.Nodes() {
		if m.ID != c.Node && m.Role == raftfsm.RoleVoter && c.keepsCopies(view, m.ID) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// downMembers returns the members that are known to be dead or stopped.
func (c *Copier) downMembers() map[string]bool {
	down := map[string]bool{}
	for _, m := range c.Cluster.Members() {
		if m.IsDown() {
			down[m.Record.ID] = true
		}
	}
	return down
}

// duePulls gives each pull its present goal. It returns those that must start now, and marks them as running.
func (c *Copier) duePulls() (due []*pull) {
	view, now := c.Cluster.Read(), time.Now()
	voters := c.otherKeepers(view)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.keepsCopies(view, c.Node) {
		return nil
	}
	for m := range view.Nodes() {
		if m.ID == c.Node {
			continue
		}
		p := c.pullLocked(m.ID)
		g := goal{isRemoved: m.Removed(), voters: voters, requests: p.requests}
		if head, ok := view.AuditHead(m.ID); ok {
			g.head = audit.Chain(head.Chain)
		}
		if p.setGoal(g, now) {
			due = append(due, p)
		}
	}
	return due
}

func (c *Copier) pullLocked(node string) *pull {
	p := c.pulls[node]
	if p == nil {
		p = &pull{copy: c.Copies.Of(node)}
		c.pulls[node] = p
	}
	return p
}
