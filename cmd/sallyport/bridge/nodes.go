package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Node is one address of the MCP endpoint. The token is sent to URL without further checks, so the caller must ensure that the connection
// is confidential.
type Node struct {
	URL       string            // the MCP endpoint, such as https://127.0.0.1:8443/mcp/accounting
	Token     crypto.Secret     // sent as a bearer token; may be empty
	Login     Login             // supplies tokens instead of Token; may be nil
	Transport http.RoundTripper // must not repeat a request that may have been sent
	Discovery *Discovery        // nil if no other nodes are to be discovered from this one
}

// maxDialAttempts limits how many discovered nodes one request tries. If that many cannot be reached, the client is probably offline.
const maxDialAttempts = 8

// connections is an optional interface of a Transport, implemented by transport.Client, that manages the connection to each host.
type connections interface {
	RTT(host string) (time.Duration, bool)
	Ping(ctx context.Context, host string) error
	Knock(ctx context.Context, host string) error
	HangUp(host string)
	SwitchToTCP(host string) *transport.StrandedConn
}

// condition is the last known health of a node. Lower values are preferred.
type condition int

const (
	ready   condition = iota
	unknown           // not measured yet
	unready           // reachable, but /readyz returns 503
	unreachable
)

func (c condition) String() string {
	return [...]string{"ready", "unknown", "not ready", "gone"}[c]
}

// node is a Node with its observed state. nodes.mu protects the fields that change.
type node struct {
	Node
	url *url.URL

	condition condition
	rtt       time.Duration // valid only while the node is ready
	lastRTT   time.Duration // the latest measurement, or zero if that found the node not ready
	// settlesAt is when a client may move to this node. It is zero unless the node is clearly nearer than the current one.
	settlesAt time.Time

	directory  *directory // nil if discovery is off
	discovered bool       // learned from the cluster's node list, not configured by the user
	id         string     // from the node's signed record; empty if there is none
	region     string
	missed     int  // consecutive node lists that omitted this node
	warned     bool // a warning about an invalid entry in this node's list has been logged

	flights     map[*flight]struct{}
	lastSeen    time.Time     // when data last arrived, or when the first pending call began
	watched     bool          // a goroutine is running watch for this node
	callStarted chan struct{} // wakes the liveness watcher when a call starts; capacity 1

	isTestingTCP atomic.Bool // see startTCPTest
}

func newNode(n Node, at *url.URL) *node {
	return &node{Node: n, url: at, condition: unknown, flights: map[*flight]struct{}{}, callStarted: make(chan struct{}, 1)}
}

// nodes holds the known nodes and selects the current one: the nearest that is healthy.
type nodes struct {
	log        *slog.Logger
	ctx        context.Context // bounds the background goroutines
	stop       context.CancelFunc
	background sync.WaitGroup

	probeTimeout time.Duration // may be changed before the first request

	directories []*directory // one for each configured node with a Discovery

	chosen        chan struct{} // closed once the first node has been selected, so that requests may be sent
	scanRequested chan struct{} // triggers an early round of node measurements; capacity 1
	nearer        chan *node    // offers the relay a node to move to

	mu      sync.Mutex        // protects the following
	list    []*node           // the configured nodes, followed by the discovered ones
	newest  map[string]uint64 // Raft index of each node's newest signed record, by node id
	current *node
	pinned  bool // a request may have left state at the current node, so only the relay may move to a nearer one
	moves   moveBackoff
}

// newNodePool validates the configured nodes and starts selecting among them in the background.
func newNodePool(given []Node, log *slog.Logger) (*nodes, error) {
	if len(given) == 0 {
		return nil, errors.New("no node to connect to")
	}
	n := &nodes{log: log, chosen: make(chan struct{}), scanRequested: make(chan struct{}, 1), newest: map[string]uint64{}}
	n.probeTimeout = defaultProbeTimeout
	n.nearer = make(chan *node)
	for _, g := range given {
		at, err := url.Parse(g.URL)
		if err != nil || at.Host == "" {
			return nil, fmt.Errorf("%q is not the address of an MCP endpoint; use a URL such as https://127.0.0.1:8443/mcp/accounting", g.URL)
		}
		one := newNode(g, at)
		n.list = append(n.list, one)
		if g.Discovery != nil {
			one.directory = newDirectory(one)
			n.directories = append(n.directories, one.directory)
		}
	}
	n.current = n.list[0]
	n.ctx, n.stop = context.WithCancel(context.Background())
	if len(n.list) == 1 && len(n.directories) == 0 {
		close(n.chosen) // with a single node there is nothing to select, so requests need not wait
		return n, nil
	}
	n.background.Go(n.scanLoop)
	return n, nil
}

// close stops the background goroutines and waits for them.
func (n *nodes) close() {
	n.mu.Lock() // keeps trackRequest from starting a goroutine after Wait
	n.stop()
	n.mu.Unlock()
	n.background.Wait()
}

// send returns the response of one node. It tries another node only if the request was certainly not sent, because a call must not run
// twice.
func (n *nodes) send(ctx context.Context, req request) (*http.Response, error) {
	select {
	case <-n.chosen:
	case <-ctx.Done():
		return nil, newFailure(codeUnreachable, "no Sallyport node has answered yet (%v)", context.Cause(ctx))
	}
	n.pin()
	var dialErrors []string
	tried := map[*node]bool{}
	for node := cmp.Or(req.first, n.next(tried)); node != nil; node = n.next(tried) {
		tried[node] = true
		resp, err := n.exchangeWithLogin(ctx, node, req)
		if err == nil {
			n.adoptResponder(node)
			return resp, nil
		}
		if f := (*failure)(nil); errors.As(err, &f) {
			return nil, f
		}
		if unsent := (*unsentError)(nil); !errors.As(err, &unsent) || ctx.Err() != nil {
			n.requestScan()
			return nil, brokenConnection("the connection to %s broke before the response (%v)", node.URL, err)
		}
		n.markUnreachable(node, err)
		dialErrors = append(dialErrors, fmt.Sprintf("%s: %v", node.URL, err))
	}
	return nil, newFailure(
		codeUnreachable,
		"no Sallyport node can be reached (%s); check the address, the CA certificate (SALLYPORT_CACERT) and that the node is running",
		strings.Join(dialErrors, "; "),
	)
}

// next returns an untried node: first the current one, then the nearest that is ready, then the others in configured order.
func (n *nodes) next(tried map[*node]bool) *node {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.current.condition != unreachable && !tried[n.current] {
		return n.current
	}
	return n.best(func(candidate *node) bool {
		return !tried[candidate] && (!candidate.discovered || len(tried) < maxDialAttempts)
	})
}

// best returns the preferred node among those that allowed accepts, or nil. The caller holds n.mu.
func (n *nodes) best(allowed func(*node) bool) *node {
	var candidates []*node
	for _, candidate := range n.list {
		if allowed(candidate) {
			candidates = append(candidates, candidate)
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	return slices.MinFunc(candidates, byPreference)
}

func byPreference(a, b *node) int {
	if a.condition == ready && b.condition == ready {
		return cmp.Compare(a.rtt, b.rtt)
	}
	return cmp.Compare(a.condition, b.condition)
}

// markUnreachable records that a node cannot be dialled, and selects another.
func (n *nodes) markUnreachable(lost *node, err error) {
	n.mu.Lock()
	if lost.condition != unreachable {
		n.log.Warn("node cannot be reached", "url", lost.URL, "error", err)
	}
	lost.condition = unreachable
	n.selectNode()
	n.mu.Unlock()
	n.requestScan()
}

// adoptResponder switches to a node that has just responded, if the current node is unreachable.
func (n *nodes) adoptResponder(answered *node) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if answered != n.current && n.current.condition == unreachable {
		n.switchTo(answered)
	}
}

func (n *nodes) inUse() *node {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.current
}

// pin makes selectNode stay on the current node while it is healthy, even if another is nearer.
func (n *nodes) pin() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pinned = true
}

// selectNode switches to another node if that node is healthier or clearly nearer. The caller holds n.mu.
func (n *nodes) selectNode() {
	best := n.best(func(*node) bool { return true })
	switch {
	case n.pinned && n.current.condition == unknown: // the node has taken over after a failure, and has yet to be measured
	case best.condition < n.current.condition:
		n.switchTo(best)
	case !n.pinned && best.isClearlyNearerThan(n.current):
		n.switchTo(best)
	}
}

// failOver replaces an unhealthy node with one that has just responded. The caller holds n.mu.
func (n *nodes) failOver(from, to *node) {
	if to.condition != ready {
		to.condition = unknown // the response shows that the recorded condition is outdated
	}
	if n.current == from {
		n.switchTo(to)
	}
}

// switchTo makes a node the current one. If the previous node is unhealthy, its long-lived streams are cancelled so that they reopen on the
// new node. The caller holds n.mu.
func (n *nodes) switchTo(to *node) {
	from := n.current
	n.log.Info("using another node", "url", to.URL, "rtt", to.rtt, "before", from.URL, "which is", from.condition)
	n.current = to
	for _, one := range n.list {
		one.settlesAt = time.Time{}
	}
	if from.condition == ready || from.condition == unknown {
		return
	}
	for f := range from.flights {
		if f.longLived {
			f.cancel(errMoved)
		}
	}
}

// requestScan triggers the next round of node discovery and latency measurements early.
func (n *nodes) requestScan() {
	select {
	case n.scanRequested <- struct{}{}:
	default:
	}
}
