package ledger

import (
	"cmp"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// This file keeps a flood of new sessions out of Raft.

// An agent or a user may cause this many of each in a minute, at each node.
const (
	recordedClientsPerMinute = 60
	// writesPerMinute counts the writes that need a caller's token. Each of the others ends a session that one of those has recorded.
	writesPerMinute = 600
	// edgeWritesPerMinute is the leader's own limit for all writes of an edge, which may be compromised. No other edge reaches it.
	edgeWritesPerMinute = 4 * writesPerMinute
)

// allowances holds the token buckets of agents and users.
type allowances struct {
	buckets lru.Cache[allowanceKey, *rate.Limiter]
}

type allowanceKey struct {
	// node is the edge whose writes the leader counts, or empty if a node counts its own.
	node, party string
	perMinute   int
}

func newAllowances() allowances {
	return allowances{lru.New[allowanceKey, *rate.Limiter](lru.Limits{Entries: maxRemembered, Idle: time.Minute})}
}

func (a allowances) take(key allowanceKey, count int) bool {
	newBucket := func() *rate.Limiter { return rate.NewLimiter(rate.Limit(key.perMinute)/60, key.perMinute) }
	return a.buckets.GetOrPut(key, newBucket).AllowN(time.Now(), count)
}

// takeWrite counts a write against its party's allowance. A large description counts as several writes.
func (a allowances) takeWrite(node string, w Write, perMinute int) bool {
	const bytesPerWrite = 2 << 10
	return a.take(allowanceKey{node, cmp.Or(w.Record.User, w.Record.Agent), perMinute}, 1+len(w.Description)/bytesPerWrite)
}

// PinIfFlooding is called when a client begins a session at /mcp. If its caller has begun too many, the client is pinned to this node:
// its sessions at upstreams get no records, and its session id must name this node, so that the others forward to it.
func (l *Ledger) PinIfFlooding(req *pipeline.Request, clientID string) (isPinned bool) {
	key := allowanceKey{party: cmp.Or(req.Caller.UserID(), req.Caller.Agent.Name), perMinute: recordedClientsPerMinute}
	if !l.IsInUse() || l.allowances.take(key, 1) {
		return false
	}
	l.pinned.Put(clientID, struct{}{})
	return true
}

func (l *Ledger) isPinnedLocked(clientID string) bool {
	_, isPinned := l.pinned.Get(clientID)
	return isPinned
}

// HomeOf returns the node to which the request's client is pinned, or "" if there is none or that node may not serve the upstream.
func (l *Ledger) HomeOf(req *pipeline.Request) string {
	home, regions := req.Client.Home, req.Upstream.Regions
	if home == "" || len(regions) == 0 {
		return home
	}
	if node, ok := l.cfg.Read().Node(home); ok && slices.Contains(regions, node.Region) {
		return home
	}
	return ""
}
