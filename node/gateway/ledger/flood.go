package ledger

import (
	"cmp"
	"slices"

	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// This file keeps a flood of new sessions out of Raft.

// An agent or a user may cause this many of each in a minute, at each node.
const (
	recordedClientsPerMinute = 60
	// writesPerMinute counts the writes that need a caller's token. Each of the others ends a session that one of those has recorded.
	writesPerMinute = 600
)

type allowanceKey struct {
	party     string
	perMinute int
}

func (l *Ledger) takeAllowance(agent, user string, perMinute int) bool {
	newLimiter := func() *rate.Limiter { return rate.NewLimiter(rate.Limit(perMinute)/60, perMinute) }
	return l.allowances.GetOrPut(allowanceKey{cmp.Or(user, agent), perMinute}, newLimiter).Allow()
}

// PinIfFlooding is called when a client begins a session at /mcp. If its caller has begun too many, the client is pinned to this node:
// its sessions at upstreams get no records, and its session id must name this node, so that the others forward to it.
func (l *Ledger) PinIfFlooding(req *pipeline.Request, clientID string) (isPinned bool) {
	if !l.IsInUse() || l.takeAllowance(req.Caller.Agent.Name, req.Caller.UserID(), recordedClientsPerMinute) {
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
