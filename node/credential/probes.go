package credential

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/credential/availability"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

const probeInterval = 10 * time.Second // between rounds

// RunProbes calls ProbeUpstreams periodically until ctx ends.
func (h *Health) RunProbes(ctx context.Context) {
	health.ReportJob(ctx, nil)
	for range retry.Ticks(ctx, probeInterval) {
		h.ProbeUpstreams(ctx)
		h.m.forgetStaleFailures()
	}
}

// ProbeUpstreams probes the upstreams whose calls fail.
func (h *Health) ProbeUpstreams(ctx context.Context) {
	view := h.m.store.Read()
	self, isKnown := view.Node(h.m.refresh.Node)
	mayProbeIdle := func(u *raftfsm.Upstream) bool { return !isKnown || mayProbe(self, u) }
	h.calls.Recheck(ctx, view, mayProbeIdle, h.probe, h.m.now())
}

// RunIdleProbes probes idle upstreams until ctx ends. It runs apart from RunProbes, so that the timeouts of forgotten servers do not delay
// the recovery of those in use.
func (h *Health) RunIdleProbes(ctx context.Context, members func() []cluster.Member) {
	health.ReportJob(ctx, nil)
	for range retry.Ticks(ctx, probeInterval) {
		h.probeIdleUpstreams(ctx, members())
	}
}

func (h *Health) probeIdleUpstreams(ctx context.Context, members []cluster.Member) {
	isOwnJob := func(u *raftfsm.Upstream) bool { return isProber(h.m.refresh.Node, members, u) }
	h.calls.ProbeIdle(ctx, h.m.store.Read(), isOwnJob, h.probe, h.m.now())
}

// isProber reports whether a node probes an idle upstream: whether it has the lowest id among the live members of its region that may.
// Nodes that disagree on who is alive only send a probe twice.
func isProber(node string, members []cluster.Member, u *raftfsm.Upstream) bool {
	i := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Record.ID == node })
	if i < 0 || !mayProbe(members[i].Record, u) {
		return false
	}
	region := members[i].Record.Region
	return !slices.ContainsFunc(members, func(m cluster.Member) bool {
		return m.Record.Region == region && m.Record.ID < node && m.Healthy() && mayProbe(m.Record, u)
	})
}

// mayProbe leaves an upstream without regions to the voters, because a site's firewall may keep an edge from servers that it never needs.
func mayProbe(n *raftfsm.Node, u *raftfsm.Upstream) bool {
	if len(u.Regions) == 0 {
		return n.Role == raftfsm.RoleVoter
	}
	return slices.Contains(u.Regions, n.Region)
}

// probe implements availability.Probe. The request carries no secret, not even the query of the upstream's URL. Only a client certificate
// is used, because the handshake would fail without it.
func (h *Health) probe(ctx context.Context, u *raftfsm.Upstream) (int, error) {
	var request anonymousRequest
	status, _, err := h.m.pool.probe(ctx, u, &request)
	if cause, ok := errors.AsType[net.Error](err); ok && cause.Timeout() && request.hasConnected.Load() {
		return 0, availability.ErrSlow
	}
	if err == nil && u.IsREST() && !availability.IsDownStatus(status) { // the URL itself is no operation, so a working API may send anything
		return http.StatusOK, nil
	}
	return status, err
}

// anonymousRequest is a transport.Authorizer that adds nothing, and only notes that its request has got a connection.
type anonymousRequest struct{ hasConnected atomic.Bool }

func (r *anonymousRequest) Authorize() (transport.Authorization, error) {
	r.hasConnected.Store(true)
	return transport.Authorization{}, nil
}
