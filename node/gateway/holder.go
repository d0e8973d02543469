package gateway

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/internal/task"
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
	case req.Client.Home != "" && g.backend.MayKeepSessions(req):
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
	return opensSession && req.IsAboutItem() && g.backend.MayKeepSessions(req) && !g.backend.HasSessionOf(recordID)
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

// shareSubscription implements downstream.OtherNodes. The client's stream may be at any node, now or after it has been reopened.
func (g *Gateway) shareSubscription(ctx context.Context, req *pipeline.Request) {
	if req.Client.IsForwarded || !g.cfg.Ledger.IsInUse() || !g.admitBroadcast(req, "subscription") {
		return
	}
	var nodes []string
	for node := range g.cfg.State.Read().Nodes() {
		if node.ID != g.node.ID && g.mayForwardTo(node.ID, req, req.Upstream) {
			nodes = append(nodes, node.ID)
		}
	}
	g.tell(ctx, req, nodes)
}

// otherHolders returns the nodes to which a message about all of a client's sessions is forwarded.
func (g *Gateway) otherHolders(req *pipeline.Request) (nodes []string) {
	add := func(holder string, u *raftfsm.Upstream) {
		if holder != "" && holder != g.node.ID && !slices.Contains(nodes, holder) && g.mayForwardTo(holder, req, u) {
			nodes = append(nodes, holder)
		}
	}
	add(req.Client.Home, pipeline.AllUpstreams())
	for _, record := range g.cfg.Ledger.RecordsOf(req) {
		if u, exists := g.cfg.State.Read().Upstream(record.Upstream); exists {
			add(record.Holder, u)
		}
	}
	return nodes
}

// gatherSessionsToEnd precedes the DELETE of a session that the gateway keeps. It repeats the DELETE at the holders of the client's
// sessions, and returns the nodes that have accepted it. A session that no live node has in its pool is continued, so that it can be ended.
func (g *Gateway) gatherSessionsToEnd(ctx context.Context, req *pipeline.Request) (told []string) {
	if !g.cfg.Ledger.IsInUse() {
		return nil
	}
	if !req.Client.IsForwarded {
		if req.Client.Home == "" {
			g.catchUpBriefly(ctx)
		}
		told = g.tell(ctx, req, g.otherHolders(req))
	}
	var continuing task.WaitGroup
	for _, record := range g.cfg.Ledger.RecordsOf(req) {
		isOwn := record.Holder == g.node.ID
		isForgotten := isOwn && !g.backend.HasSessionOf(record.ID)
		isAbandoned := !isOwn && !req.Client.IsForwarded && !slices.Contains(told, record.Holder)
		if record.State == raftfsm.SessionOpen && (isForgotten || isAbandoned) {
			continuing.Go(func() { g.listInSession(ctx, req, record) })
		}
	}
	continuing.Wait()
	return told
}

// listInSession has a node continue a recorded session, by a request that changes nothing. After a failure, the upstream's own idle limit
// ends the session.
func (g *Gateway) listInSession(ctx context.Context, req *pipeline.Request, record raftfsm.ServerSession) {
	u, exists := g.cfg.State.Read().Upstream(record.Upstream)
	if !exists || g.cfg.Ledger.TrackedID(req, u) != record.ID {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	if list, err := req.NewSubrequest(u, jsontext.Value("1"), "tools/list", nil); err == nil {
		_ = subrequests{g}.Subrequest(ctx, list, new(pipeline.Receiver))
	}
}

// tell repeats a client's message at other nodes, and returns those that have accepted it. It modifies nodes.
func (g *Gateway) tell(ctx context.Context, req *pipeline.Request, nodes []string) []string {
	var telling task.WaitGroup
	for i, node := range nodes {
		send := g.prepareToTell(ctx, req, node)
		telling.Go(func() {
			if !send() {
				nodes[i] = ""
			}
		})
	}
	telling.Wait()
	return slices.DeleteFunc(nodes, func(node string) bool { return node == "" })
}

// followSessions reacts when any node records or takes over a session: a former holder lets go, and the client's stream begins to listen.
func (g *Gateway) followSessions(ctx context.Context) {
	g.cfg.Ledger.Follow(ctx, func(record *raftfsm.ServerSession) {
		g.backend.LetGo(record.ID)
		g.aggregate.NoteSession(record)
	})
}
