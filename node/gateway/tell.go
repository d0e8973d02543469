package gateway

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file repeats the messages that concern a client's whole session at the other nodes that serve it.

const tellTimeout = 10 * time.Second

// tellOtherNodes repeats a message that concerns all of a client's upstream sessions, in the background, at the nodes that may have such
// sessions and have not been told yet.
func (g *Gateway) tellOtherNodes(ctx context.Context, req *pipeline.Request, told []string) {
	concernsAll := req.HTTPMethod == http.MethodDelete || req.Is("notifications/roots/list_changed") || req.Is("logging/setLevel")
	if req.Client.IsForwarded || !concernsAll {
		return
	}
	nodes := g.otherHolders(req)
	for _, u := range g.aggregate.Usable(req) {
		if len(u.Regions) == 0 {
			continue
		}
		if regional, _ := g.cfg.Peers.NodesFor(u); len(regional) > 0 && !slices.Contains(nodes, regional[0]) {
			nodes = append(nodes, regional[0])
		}
	}
	for _, node := range nodes {
		if !slices.Contains(told, node) {
			tell := g.prepareToTell(ctx, req, node)
			task.Go(func() { tell() }) // a node that misses a DELETE ends the sessions when they are idle
		}
	}
}

// prepareToTell returns a function that repeats a client's message at a node, even after the client's request has ended.
func (g *Gateway) prepareToTell(ctx context.Context, req *pipeline.Request, node string) func() (isAccepted bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tellTimeout)
	repeated := req.HTTPRequest(ctx)
	return func() bool {
		defer cancel()
		resp, err := g.cfg.Peers.RoundTrip(node, repeated)
		if err != nil {
			return false
		}
		_ = resp.Body.Close()
		return resp.StatusCode < http.StatusMultipleChoices
	}
}

// shareSubscription implements downstream.OtherNodes. The client's stream may be at any node, now or after it has been reopened.
func (g *Gateway) shareSubscription(ctx context.Context, req *pipeline.Request) {
	if req.Client.IsForwarded || !g.cfg.Ledger.IsInUse() || !g.admitBroadcast(req, "subscription") {
		return
	}
	g.tell(ctx, req, g.reachableNodes(req))
}

// reachableNodes returns the other nodes to which a request in a session may be forwarded.
func (g *Gateway) reachableNodes(req *pipeline.Request) (nodes []string) {
	for node := range g.cfg.State.Read().Nodes() {
		if node.ID != g.node.ID && g.mayForwardTo(node.ID, req, req.Upstream) {
			nodes = append(nodes, node.ID)
		}
	}
	return nodes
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
		isForgotten := isOwn && !g.servers.HasSessionOf(record.ID)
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
