package gateway

import (
	"context"
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// This file decides which node serves a request.

// findRoute returns the nodes of which one must serve a request. It has none if this node must. If the request carries input for which an
// earlier call is waiting, it goes to the node that runs that call. Otherwise it goes to the holder of its session, unless that is among
// the nodes that are away, and it must be served in one of the upstream's regions.
func (g *Gateway) findRoute(ctx context.Context, req *pipeline.Request, away []string) (remote, error) {
	route := remote{peers: g.cfg.Peers}
	view := g.cfg.State.Read()
	if _, isStopped := view.Stopped(req.Upstream.Name); isStopped || req.Caller.CheckSuspension(view) != nil {
		return route, nil // this node refuses it: the other one may not know of the stop yet
	}
	switch node := g.waitingNode(req); {
	case node == g.node.ID:
		return route, nil
	case node != "" && g.isOtherLiveNode(node):
		route.nodes = []string{node}
		return route, nil
	}
	holder, recordID := g.holderOf(ctx, req)
	route.isToHolder = holder != "" && !slices.Contains(away, holder) && g.mayForwardTo(holder, req, req.Upstream)
	var err error
	if route.isToHolder {
		route.nodes = []string{holder}
	} else {
		route.nodes, err = g.regionalNodes(req)
	}
	if err != nil {
		return route, err
	}
	if holder != "" && route.nodes == nil {
		g.cfg.Ledger.TakeOver(req, recordID)
	}
	g.reportDepartureLater(req, route.nodes)
	return route, nil
}

// waitingNode returns the node at which a call or a task waits for the request, or "".
func (g *Gateway) waitingNode(req *pipeline.Request) string {
	if at, ok := g.sealer.Continues(req); ok {
		return at.Node
	}
	return g.taskNode(req)
}

// regionalNodes returns the nodes of the upstream's regions, or nil if this node may serve the request.
func (g *Gateway) regionalNodes(req *pipeline.Request) ([]string, error) {
	if len(req.Upstream.Regions) == 0 || req.Admin {
		return nil, nil
	}
	nodes, err := g.cfg.Peers.NodesFor(req.Upstream)
	switch {
	case err == nil:
		return nodes, nil
	case !req.WantsResponse():
		return nil, pipeline.Problem(http.StatusServiceUnavailable, "unavailable", err.Error())
	}
	failure := pipeline.GatewayFailure(pipeline.UpstreamError, mcp.CodeUpstream, err.Error())
	failure.Err = pipeline.Outage{Err: err}
	return nil, failure
}

// taskNode returns the node that has the session of the request's task, if the gateway has taken over the client's session, or else "".
// Such a client could ask any node about its tasks before the takeover.
func (g *Gateway) taskNode(req *pipeline.Request) string {
	isTakenOver := req.Session != nil && req.Session.Outdated != nil
	if !isTakenOver || !req.IsTaskRequest() || req.Client.IsForwarded {
		return ""
	}
	if g.cfg.Ledger.TrackedID(req, req.Upstream) != "" { // the record's holder has the tasks
		return ""
	}
	opened, _ := g.sealer.OpenTask(req, req.Message.TaskID) // an invalid id is refused later
	return opened.Session.Node
}

func (g *Gateway) isOtherLiveNode(node string) bool {
	return node != g.node.ID && g.cfg.Peers.IsAlive(node)
}
