package bridge

import (
	"context"
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
)

// sendPastStaleNodes sends a request, and repeats it at another node if a node proves that it has refused the request unsent. If no node
// serves the request, it returns a refusal.
func (r *relay) sendPastStaleNodes(ctx context.Context, req request) (*http.Response, error) {
	for left := maxRetries; ; left-- {
		resp, err := r.nodes.send(ctx, req)
		if err != nil || left == 0 || !isUnavailable(resp) {
			return resp, err
		}
		peek(resp) // keep the refusal readable, because a failover may cancel its request
		current := r.nodes.inUse()
		switch {
		case current.URL != resp.Request.URL.String(): // another request has failed over already
		case r.nodes.failOverIfUnready(ctx, resp.Request.URL):
		case isNotServed(resp):
			return r.sendPastReadyNode(ctx, current, req, resp)
		default:
			return resp, nil
		}
		r.log.Info("repeating a refused request at another node", "refused by", resp.Request.URL)
		drain(resp)
	}
}

func isNotServed(resp *http.Response) bool { return resp.Header.Get(move.HeaderNotServed) != "" }

// isUnavailable reports whether a node has refused a request unsent, for a reason of its own. A stale node responds with 503 to a token
// that is newer than its state.
func isUnavailable(resp *http.Response) bool {
	return isNotServed(resp) || (resp.StatusCode == http.StatusServiceUnavailable && mcp.IsRefusal(resp, peek(resp)))
}

// sendPastReadyNode handles the refusal of a node that still serves other calls, as it does under an onStale allowance. The client leaves
// such a node only if that loses no state, and only for a node that does better: without a leader, all nodes refuse alike.
func (r *relay) sendPastReadyNode(ctx context.Context, from *node, req request, refusal *http.Response) (*http.Response, error) {
	searching, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	to := r.nodes.alternative(searching, from)
	if to == nil {
		return refusal, nil
	}
	scope := r.askMovable(ctx, from)
	if !scope.AllowsMove() || r.copyLogLevel(ctx, to, scope) != nil {
		return refusal, nil
	}
	drain(refusal)
	req.first = to
	resp, err := r.nodes.send(ctx, req)
	if err != nil || isUnavailable(resp) || resp.Request.URL.String() != to.URL {
		return resp, err
	}
	if r.askMovable(ctx, from).AllowsMove() { // ask again, because other calls have continued at that node
		r.nodes.replaceRefusingNode(from, to, scope == move.All)
	}
	return resp, nil
}

// replaceRefusingNode switches to the node that has served a refused call, because the call may have left state there.
func (n *nodes) replaceRefusingNode(from, to *node, withStreams bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.current == from {
		n.leaveHealthyNode(to, withStreams)
	}
}
