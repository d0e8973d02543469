package permit

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const unknownGroupsAdvice = "have the user sign in again, or ask an operator to check where the identity provider's groups come from"

// UnknownGroups returns an explanation if the policies for an upstream depend on the user's groups and those groups are not known.
// Otherwise it returns "". For a request to /mcp it checks all upstreams that the URL selects.
func (p *Policies) UnknownGroups(req *pipeline.Request, u *raftfsm.Upstream) string {
	if req.Caller.GroupsUnknown == "" || tokenRestriction(req, u) != "" {
		return ""
	}
	if u.Name != "" {
		return p.Decider.UnknownGroups(queryFor(req, u, "", ""))
	}
	view := p.State.Read()
	set, hasSet := view.Toolset(req.Scope.Toolset)
	for each := range view.Upstreams() {
		isSelected := len(req.Scope.Upstreams) == 0 || slices.Contains(req.Scope.Upstreams, each.Name)
		if reason := p.UnknownGroups(req, each); reason != "" && isSelected && (!hasSet || toolset.Covers(set, each)) {
			return reason
		}
	}
	return ""
}

// WithUnknownGroups adds the explanation from UnknownGroups, if any, to omitted, which maps the names of items missing from a list to
// reasons. The key is "*", because the caller may not be entitled to know which items are affected.
func (p *Policies) WithUnknownGroups(req *pipeline.Request, omitted mcp.Object) mcp.Object {
	if reason := p.UnknownGroups(req, req.Upstream); reason != "" {
		return omitted.Set("*", mcp.Quote(reason))
	}
	return omitted
}

// checkGroupsExpired returns a 401 if the request depends on the user's groups, those have expired, and a new sign-in would renew them. The
// client then tries its refresh token, which is rejected for the same reason, and so opens a browser for the sign-in.
func (d *Authorized) checkGroupsExpired() error {
	req := d.req
	if !req.Caller.SignInRenewsGroups || !req.WantsResponse() || d.authority.cfg.Policies.UnknownGroups(req, req.Upstream) == "" {
		return nil
	}
	d.recordDenial(identity.ErrGroupsExpired.Error())
	return pipeline.Unauthorized(identity.ErrGroupsExpired)
}
