package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file takes a request to the node that holds its client's session at the upstream. Package ledger has the protocol.

// catchUpTimeout is how long a request waits for a record that another node may just have committed.
const catchUpTimeout = time.Second

// errHolderAway means that the holder of a session has certainly not served a request, so that this node may take the session over.
var errHolderAway = errors.New("the node that holds the session cannot serve it")

// holderOf returns the other node that holds the session of a request's client, or "". It also returns the id of the session's record.
func (g *Gateway) holderOf(ctx context.Context, req *pipeline.Request) (holder, recordID string) {
	if req.IsShared || req.Watch != nil {
		return "", ""
	}
	recordID = g.cfg.Ledger.TrackedID(req, req.Upstream)
	if recordID == "" {
		return "", ""
	}
	record := g.cfg.Ledger.Find(recordID)
	if record.State == 0 && g.mayMissRecord(req, recordID) {
		g.catchUpBriefly(ctx)
		record = g.cfg.Ledger.Find(recordID)
	}
	switch {
	case record.State != 0:
		holder = record.Holder
	case req.Client.Home != "" && g.servers.MayKeepSessions(req):
		holder = g.cfg.Ledger.HomeOf(req)
	}
	if holder == g.node.ID {
		return "", recordID
	}
	return holder, recordID
}

// mayMissRecord reports whether a request would open a session without asking the leader, although it may read what a tool call has left
// at another node a moment ago. A tool call finds such a record by the conflict of its own write.
func (g *Gateway) mayMissRecord(req *pipeline.Request, recordID string) bool {
	opensSession := !req.Session.IsAtUpstream() && req.Client.Home == "" && !req.Is("tools/call")
	return opensSession && req.IsAboutItem() && g.servers.MayKeepSessions(req) && !g.servers.HasSessionOf(recordID)
}

func (g *Gateway) catchUpBriefly(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	_ = g.cfg.CatchUp(ctx) // calls need no leader
}

// mayForwardTo reports whether a request may go to the holder of its session. If not, the node that serves it takes the session over.
func (g *Gateway) mayForwardTo(holder string, req *pipeline.Request, u *raftfsm.Upstream) bool {
	view := g.cfg.State.Read()
	self, isSelfKnown := view.Node(g.node.ID)
	other, isOtherKnown := view.Node(holder)
	if !isSelfKnown || !isOtherKnown || other.Removed() || !keyrings.MayOpen(u.Regions, other.Region) || !g.cfg.Peers.IsServing(holder) {
		return false
	}
	if !keyrings.MayOpen(u.Regions, self.Region) { // the request must be forwarded anyway
		return true
	}
	// The holder sees the caller's token, which an edge of another region has no need to.
	isTrusted := other.Role == raftfsm.RoleVoter || other.Region == self.Region
	// The holder would not believe the client's address as an edge reports it.
	policies, _ := g.cfg.Policies.Current()
	losesAddress := self.Role != raftfsm.RoleVoter && policies.ReadsNetwork()
	return isTrusted && !losesAddress && !req.Client.IsForwarded && !req.Caller.HasLocalToken()
}

// wouldDisplace reports whether serving a request would take a session away from a holder that is serving it.
func (g *Gateway) wouldDisplace(holder string, req *pipeline.Request, u *raftfsm.Upstream) bool {
	return holder != g.node.ID && g.cfg.Peers.IsServing(holder) && !g.mayForwardTo(holder, req, u)
}

// withoutHeldSession returns a forwarded list as the request of a client without a record, if another node holds the client's session.
// An edge repeats lists at a voter, so that the voter sees changed tools for itself, and the session must stay at the edge.
func (g *Gateway) withoutHeldSession(req *pipeline.Request) *pipeline.Request {
	if !req.Client.IsForwarded || !catalog.IsCacheable(req) {
		return req
	}
	record := g.cfg.Ledger.Find(g.cfg.Ledger.TrackedID(req, req.Upstream))
	if !g.cfg.Ledger.IsHeldElsewhere(record) || !g.wouldDisplace(record.Holder, req, req.Upstream) {
		return req
	}
	unrecorded := *req
	unrecorded.Client.ID = ""
	return &unrecorded
}

// followSessions reacts when any node records or takes over a session: a former holder lets go, and the client's stream begins to listen.
func (g *Gateway) followSessions(ctx context.Context) {
	g.cfg.Ledger.Follow(ctx, func(record *raftfsm.ServerSession) {
		g.servers.LetGo(record.ID)
		g.aggregate.NoteSession(record)
	})
}
