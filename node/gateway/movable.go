package gateway

import (
	"context"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// answerMovable tells a client what it may move to another node. No credential is used and no upstream is asked. It returns errAnswered
// if it succeeds.
func (g *Gateway) answerMovable(in *inbound, w http.ResponseWriter) error {
	if err := in.admit(&in.request); err != nil {
		return err
	}
	w.Header().Set(move.HeaderScope, string(g.movableScope(in.response.Guard.Context(), &in.request)))
	if _, err := in.response.Guard.Check(); err != nil || in.response.Guard.HasUsedAllowance() {
		w.Header().Set(move.HeaderCutOff, "1")
	}
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
	return errAnswered
}

func (g *Gateway) movableScope(ctx context.Context, req *pipeline.Request) move.Scope {
	isLegacy := req.Session != nil || req.Header.Get(mcp.HeaderVersion) != "" // a modern client names its version only in a POST
	switch {
	case g.servers.HoldsState(req), g.sessions.HasSubscriptions(req), g.mayHaveStateInOtherRegions(ctx, req):
		return move.Nothing
	case isLegacy && !req.UsesGatewaySession():
		return move.Calls
	}
	return move.All
}

// mayHaveStateInOtherRegions repeats the client's question at the nodes to which this one forwards its calls. State at one of those keeps
// the client here as well, because the client's next node might forward to a different one.
func (g *Gateway) mayHaveStateInOtherRegions(ctx context.Context, req *pipeline.Request) bool {
	nodes := g.forwardingTargets(req)
	if len(nodes) == 0 {
		return false
	}
	if !g.admitBroadcast(req, "movable") {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	var questions task.WaitGroup
	var withoutState atomic.Int64
	for _, node := range nodes {
		questions.Go(func() {
			resp, err := g.cfg.Peers.RoundTrip(node, req.HTTPRequest(ctx))
			if err != nil {
				return
			}
			defer resp.Body.Close()
			if move.ScopeOf(resp).AllowsMove() {
				withoutState.Add(1)
			}
		})
	}
	questions.Wait()
	return withoutState.Load() < int64(len(nodes))
}

// forwardingTargets returns the other nodes that may serve the calls which the caller sends to the request's endpoint.
func (g *Gateway) forwardingTargets(req *pipeline.Request) (nodes []string) {
	if req.Client.IsForwarded {
		return nil
	}
	for _, u := range g.aggregate.Usable(req) {
		if len(u.Regions) > 0 && (req.IsAggregate() || u.Name == req.Upstream.Name) {
			serving, _ := g.cfg.Peers.NodesFor(u) // a region without a live node holds no sessions
			nodes = append(nodes, serving...)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
