package permit

import (
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// bindVersion replaces the request with a copy whose caller, upstream, policies, redactions and checks all come from one view of the
// state, and returns that view. The caller and the upstream were looked up before the body was read, so a change may have been committed
// since.
func (d *Authorized) bindVersion() (view raftfsm.View, err error) {
	cfg := &d.authority.cfg
	req := &d.bound
	*req, d.req = *d.req, req
	req.Policies, view = cfg.Policies.Decider.Current()
	req.Redactions = cfg.Redactions.At(view)
	req.Checks = cfg.Checks.At(view)
	if !req.Admin {
		// An error means that the caller's access has ended, for which the request's guard refuses it.
		if caller, err := cfg.Policies.Callers.At(view, req.Caller); err == nil {
			req.Caller = caller
		}
	}
	if req.IsAggregate() {
		return view, nil
	}
	u, exists := d.authority.upstreams.Find(view, req.Upstream.Name, raftfsm.View.Upstream)
	if !exists {
		return view, pipeline.NoUpstream(req.Upstream.Name)
	}
	req.Upstream = u
	return view, nil
}
