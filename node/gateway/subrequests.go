package gateway

import (
	"context"
	"errors"

	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// subrequests serves the requests that /mcp makes to single upstreams. Each is authorized, audited and watched for revocation like a
// client's own request.
type subrequests struct{ *Gateway }

// Subrequest implements aggregate.Upstreams.
func (s subrequests) Subrequest(ctx context.Context, req *pipeline.Request, to pipeline.Sink) error {
	holder := &permit.Holder{Policies: s.policies, Request: req}
	out := pipeline.NewResponse(s.cfg.Monitor.Guard(ctx, holder, access.Terms{}), to)
	defer out.Guard.Close()
	err := req.AwaitTurn(out.Guard.Context(), turn.Steps)
	failure := s.run(req, &out, err)
	if failure == nil {
		return nil
	}
	if errors.Is(context.Cause(ctx), pipeline.ErrTimeout) {
		s.cfg.Calls.observeTimeout(req, &out.Outcome)
	}
	return failure
}

// IsLocal implements aggregate.Upstreams.
func (s subrequests) IsLocal(u *raftfsm.Upstream) bool {
	if len(u.Regions) == 0 {
		return true
	}
	nodes, err := s.cfg.Peers.NodesFor(u)
	return nodes == nil && err == nil
}

// IsInstalling implements aggregate.Upstreams.
func (s subrequests) IsInstalling(u *raftfsm.Upstream) bool { return s.servers.IsInstalling(u) }

// HasOwnSession implements aggregate.Upstreams.
func (s subrequests) HasOwnSession(req *pipeline.Request, u *raftfsm.Upstream) bool {
	routed := *req
	routed.Upstream = u
	return s.servers.HasOwnSession(&routed)
}

// HolderOf implements aggregate.Upstreams.
func (s subrequests) HolderOf(req *pipeline.Request, u *raftfsm.Upstream) string {
	if record := s.cfg.Ledger.Find(s.cfg.Ledger.TrackedID(req, u)); record.State == raftfsm.SessionOpen {
		return record.Holder
	}
	return ""
}

// WouldDisplace implements aggregate.Upstreams.
func (s subrequests) WouldDisplace(holder string, req *pipeline.Request, u *raftfsm.Upstream) bool {
	return s.wouldDisplace(holder, req, u)
}
