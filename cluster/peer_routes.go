package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Every request between nodes is registered through router.handle, which checks the caller and the bounds of its rpc.Route before the
// handler runs. TestRoutesBetweenNodes in node/server lists them all.

// Peer identifies the node that sent a request. It is zero for a node that has not joined yet.
type Peer struct{ ID, Role string }

// IsVoter reports whether the peer has the voter role.
func (p Peer) IsVoter() bool { return p.Role == string(raftfsm.RoleVoter) }

// MayServe reports whether the peer may ask for what a call to u needs, such as a token or an approval. A voter always may, because it has
// the keys of all regions anyway. Any other peer must be a known node in one of the upstream's regions.
func (p Peer) MayServe(view raftfsm.View, u *raftfsm.Upstream) bool {
	if p.IsVoter() {
		return true
	}
	node, isKnown := view.Node(p.ID)
	return isKnown && keyrings.MayOpen(u.Regions, node.Region)
}

type peerKey struct{}

// PeerOf returns the sender of a request from another node. ctx is the request's context.
func PeerOf(ctx context.Context) Peer {
	p, _ := ctx.Value(peerKey{}).(Peer)
	return p
}

// router serves the routes of one protocol between nodes.
type router struct {
	*replica
	mux    http.ServeMux
	routes []rpc.Route
}

// excessNotice is how long an edge's refused requests remain visible as a condition.
const excessNotice = 10 * time.Minute

// handle registers h behind the checks of its route. refuse writes an error in the format that the route's callers read.
func (rt *router) handle(route rpc.Route, refuse func(http.ResponseWriter, error), h http.Handler) {
	rt.routes = append(rt.routes, route)
	limiter := rpc.NewLimiter(route.EdgeRate)
	rt.mux.HandleFunc(route.Pattern, func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		from, err := rt.authenticate(ctx)
		if err == nil {
			err = checkCaller(route, from)
		}
		if err == nil && !from.IsVoter() {
			if err = limiter.Wait(ctx, from.ID); err != nil && ctx.Err() == nil {
				rt.conditions.Check(health.Edge, from.ID+"/requests").Notice(fmt.Sprintf("%s: %v", route.Pattern, err),
					"If its load does not explain this, remove the edge with `sallyport node remove --compromised`.", excessNotice)
			}
		}
		if err != nil {
			refuse(w, err)
			return
		}
		r = r.WithContext(context.WithValue(ctx, peerKey{}, from))
		r.Body = http.MaxBytesReader(w, r.Body, route.MaxBytes)
		h.ServeHTTP(w, r)
	})
}

// authenticate returns the sender of a request. It verifies the certificate again, since the node may have been removed after the
// handshake.
func (rt *router) authenticate(ctx context.Context) (Peer, error) {
	chain := transport.PeerCertificates(ctx)
	if len(chain) == 0 {
		return Peer{}, nil // only the join protocol accepts connections without a certificate
	}
	id, err := rt.dir.Verify(chain)
	if err != nil {
		return Peer{}, err
	}
	if rt.isVoter(id.Node) { // a promoted edge keeps the connections that it opened with its old certificate
		id.Role = string(raftfsm.RoleVoter)
	}
	return Peer{id.Node, id.Role}, nil
}

func checkCaller(route rpc.Route, from Peer) error {
	admittedAsMember := route.Callers == rpc.Members && from.ID != ""
	admittedAsVoter := route.Callers == rpc.Voters && from.IsVoter()
	if route.Callers == rpc.Anyone || admittedAsMember || admittedAsVoter {
		return nil
	}
	return fmt.Errorf("%w: only %s may send the request %s", ErrRefused, route.Callers, route.Pattern)
}

// handleTyped registers f for the POST requests of a route, whose Pattern is a path.
func handleTyped[In, Out any](rt *router, p rpc.Protocol, route rpc.Route, f func(context.Context, Peer, In) (Out, error)) {
	route.Pattern = http.MethodPost + " " + route.Pattern
	rt.handle(route, p.WriteError, rpc.Handler(p, func(ctx context.Context, in In) (Out, error) { return f(ctx, PeerOf(ctx), in) }))
}

// serve registers f for one of this package's own requests.
func serve[In, Out any](rt *router, route rpc.Route, f func(context.Context, Peer, In) (Out, error)) {
	handleTyped(rt, peerProtocol(), route, f)
}

// Handle registers a handler for HTTP requests from other nodes. It must be called before Start. The handler finds the sender with PeerOf.
func (pn *peerNet) Handle(route rpc.Route, h http.Handler) {
	pn.members.handle(route, func(w http.ResponseWriter, err error) {
		status := http.StatusServiceUnavailable
		if errors.Is(err, ErrRefused) {
			status = http.StatusForbidden
		}
		http.Error(w, err.Error(), status)
	}, h)
}

// Routes returns all requests that this node accepts from other nodes.
func (pn *peerNet) Routes() []rpc.Route { return slices.Concat(pn.members.routes, pn.joiners.routes) }
