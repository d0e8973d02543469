package rpc

import (
	"context"
	"fmt"
	"math"
	"time"

	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/internal/lru"
)

// Callers says who may send a request.
type Callers string

// The classes of callers.
const (
	Voters  Callers = "voters"
	Members Callers = "members" // voters and edges
	Anyone  Callers = "anyone"  // also nodes that have not joined yet, and so have no certificate
)

// Route names a request between nodes, with its permitted callers and its bounds. The zero Route admits no caller.
type Route struct {
	// Pattern is a pattern of http.ServeMux. For a request with a typed handler, it is only the path.
	Pattern  string
	Callers  Callers
	MaxBytes int64 // the limit on the request's body
	// EdgeRate limits each edge by itself. Voters have no limit, because they hold all keys anyway.
	EdgeRate Rate
}

// ForVoters returns a route that only voters may call.
func ForVoters(pattern string, maxBytes int64) Route {
	return Route{Pattern: pattern, Callers: Voters, MaxBytes: maxBytes}
}

// ForMembers returns a route that edges may call too. The handler must not believe what an edge says about anything but itself.
func ForMembers(pattern string, maxBytes int64, edgeRate Rate) Route {
	return Route{Pattern: pattern, Callers: Members, MaxBytes: maxBytes, EdgeRate: edgeRate}
}

// ForAnyone returns a route for nodes that are joining. It has no rate: its callers cannot be told apart, so a stranger could use up the
// limit and keep the replacement for a lost voter out.
func ForAnyone(pattern string, maxBytes int64) Route {
	return Route{Pattern: pattern, Callers: Anyone, MaxBytes: maxBytes, EdgeRate: Unlimited()}
}

// Rate is a token bucket.
type Rate struct {
	PerSecond float64
	Burst     int
}

// PerSecond returns the rate of n requests a second, after an initial burst.
func PerSecond(n float64, burst int) Rate { return Rate{n, burst} }

// Unlimited is the rate of a request that must never be held back, or that any client could send as well. Its handler must not write to
// the Raft log or call an outside service on an edge's word alone.
func Unlimited() Rate { return Rate{PerSecond: math.MaxFloat64} }

// String describes the rate.
func (r Rate) String() string {
	if r == Unlimited() {
		return "unlimited"
	}
	return fmt.Sprintf("%g/s, burst %d", r.PerSecond, r.Burst)
}

const (
	// maxDelay is how long a request waits for its turn before it is refused. Waiting makes a busy node slower without failing its calls,
	// also if its version knows of no limits.
	maxDelay = 2 * time.Second
	// maxNodes exceeds the size of any cluster. It only keeps the ids of removed nodes from piling up.
	maxNodes = 1 << 14
)

// Limiter applies a Rate to each node separately.
type Limiter struct {
	rate    Rate
	buckets lru.Cache[string, *rate.Limiter]
}

// NewLimiter returns a Limiter at which every node starts with a full burst.
func NewLimiter(r Rate) *Limiter {
	return &Limiter{r, lru.New[string, *rate.Limiter](lru.Limits{Entries: maxNodes})}
}

func (l *Limiter) bucketOf(node string) *rate.Limiter {
	return l.buckets.GetOrPut(node, func() *rate.Limiter { return rate.NewLimiter(rate.Limit(l.rate.PerSecond), l.rate.Burst) })
}

// Allow counts an event, and reports whether the node is within the rate.
func (l *Limiter) Allow(node string) bool { return l.bucketOf(node).Allow() }

// Wait blocks until it is the turn of a node's request. It fails immediately if that would take longer than maxDelay.
func (l *Limiter) Wait(ctx context.Context, node string) error {
	if l.rate == Unlimited() {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, maxDelay)
	defer cancel()
	if l.bucketOf(node).Wait(waiting) != nil {
		return fmt.Errorf("node %s sends this request too often (the limit is %s): try again later", node, l.rate)
	}
	return nil
}
