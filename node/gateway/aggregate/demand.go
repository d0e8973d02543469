package aggregate

import (
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// When a client's request causes a fetch, the upstream session that is used for lists is replaced if it is older than this, because some
// servers choose their tools when a session begins. The limit is lower for a client that lists again, since it probably expects a change.
const maxSessionAge, maxSessionAgeForRepeat = 5 * time.Minute, 30 * time.Second

// demand describes the list that a client's request needs of one upstream.
type demand struct {
	target
	query catalog.Query
	// served is what the client got last time, and isRepeat says whether it has asked for this list before.
	served   catalog.Cell
	isRepeat bool
	// acceptsFailure lets a recent failure answer the demand.
	acceptsFailure bool
	isLaterPage    bool
}

func (d *demand) maxSessionAge() time.Duration {
	if d.isRepeat {
		return maxSessionAgeForRepeat
	}
	return maxSessionAge
}

func (r reader) demand(u *raftfsm.Upstream, method string) *demand {
	t := r.target(u)
	return &demand{target: t, query: r.query(t, method)}
}

// recentTools returns a demand for an upstream's tools that accepts a list up to maxAge old, or a recent failure. Search and policies use
// it, because they need the same list for request after request.
func (r reader) recentTools(t target, maxAge time.Duration) *demand {
	d := &demand{target: t, query: r.query(t, "tools/list"), acceptsFailure: true}
	d.query.MaxAge = maxAge
	return d
}

// recentList returns the demands for a list in which a bare address is looked up.
func (r reader) recentList(method string) func(*raftfsm.Upstream) *demand {
	return func(u *raftfsm.Upstream) *demand {
		d := r.demand(u, method)
		d.query.MaxAge = minRefetch
		d.acceptsFailure = true
		return d
	}
}

// toolsForCall is recentTools for checking a call. A session that has not been listed yet uses the shared list, to spare the call a fetch.
func (r reader) toolsForCall(u *raftfsm.Upstream, maxAge time.Duration) *demand {
	d := r.recentTools(r.target(u), maxAge)
	if d.sharing == bySession && r.catalog.Entries.Status(d.query).List == nil {
		if earlier := r.recentTools(r.sharedTarget(u, d.isLocal), maxAge); r.catalog.Entries.Status(earlier.query).State == catalog.Current {
			return earlier
		}
	}
	return d
}

// clientDemand returns the demand of a client's own list or handshake. A stored list within its ttlMs always meets it. The cases below
// decide how recent a list must be once its ttlMs has ended.
func (r reader) clientDemand(client catalog.ClientKey, m *mcp.Message, u *raftfsm.Upstream) *demand {
	d := r.demand(u, m.Method)
	q, watched := &d.query, r.watchers.find(r.watcherKey(d.target))
	served, lastListed := r.catalog.Clients.Served(client, d.slot(m.Method))
	d.served, d.isRepeat = served, lastListed > 0 && m.Cursor == "" && m.Method != "server/discover"
	q.MaxAge = catalog.ShareTime
	switch {
	case m.Cursor != "": // the first page has just asked every upstream
		d.acceptsFailure, d.isLaterPage = true, true
	case served.IsOutdated: // the list that the client has missed may have arrived since
		q.After = served.AsOf
	case d.isLocal && d.sharing == bySession, watched == nil && !isPersonal(u): // the list may have changed unnoticed
		q.After, q.MaxAge = lastListed, 0
	case m.Method == "server/discover": // a redeployed server may have other capabilities
		q.After = watched.last("tools").latest()
	case d.isRepeat: // the client wants to know of changes since its last list
		q.After, q.RenewedAfter, q.Known = lastListed, lastListed, served.List
	case d.sharing == byAll:
		q.RenewedAfter = r.catalog.Changes.Now().Add(-maxSessionAge)
	}
	q.After = max(q.After, r.lastUse(r.req, u).ended)
	return d
}
