package permit

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const unknownFactsAdvice = "have the user sign in again, or ask an operator to check the identity provider's groups and claims"

// UnknownFacts returns an explanation if the policies for an upstream depend on a fact about the user that is not known.
// Otherwise it returns "". For a request to /mcp it checks all upstreams that the URL selects.
func (p *Policies) UnknownFacts(req *pipeline.Request, u *raftfsm.Upstream) string {
	if (req.Caller.GroupsUnknown == "" && req.Caller.Unknown == nil) || tokenRestriction(req, u) != "" {
		return ""
	}
	if u.Name != "" {
		return p.Decider.UnknownFacts(queryFor(req, u, "", ""))
	}
	view := p.State.Read()
	set, hasSet := view.Toolset(req.Scope.Toolset)
	for each := range view.Upstreams() {
		isSelected := len(req.Scope.Upstreams) == 0 || slices.Contains(req.Scope.Upstreams, each.Name)
		if reason := p.UnknownFacts(req, each); reason != "" && isSelected && (!hasSet || toolset.Covers(set, each)) {
			return reason
		}
	}
	return ""
}

// WithUnknownFacts adds the explanation from UnknownFacts, if any, to omitted, which maps the names of items missing from a list to
// reasons. The key is "*", because the caller may not be entitled to know which items are affected.
func (p *Policies) WithUnknownFacts(req *pipeline.Request, omitted mcp.Object) mcp.Object {
	if reason := p.UnknownFacts(req, req.Upstream); reason != "" {
		return omitted.Set("*", mcp.Quote(reason))
	}
	return omitted
}

// checkGroupsExpired returns a 401 if the request depends on the user's groups, those have expired, and a new sign-in would renew them. The
// client then tries its refresh token, which is rejected for the same reason, and so opens a browser for the sign-in.
func (d *Authorized) checkGroupsExpired() error {
	req := d.req
	if !req.Caller.SignInRenewsGroups || !req.WantsResponse() || d.authority.cfg.Policies.UnknownFacts(req, req.Upstream) == "" {
		return nil
	}
	d.recordDenial(mcp.CodeDenied, identity.ErrGroupsExpired.Error())
	return pipeline.Unauthorized(identity.ErrGroupsExpired)
}
