package oversight

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// resolveCallFilter translates the names that pages print into those that audit records and usage totals have.
func resolveCallFilter(ctx context.Context, v raftfsm.View, n usage.Names) (_ usage.Names, err error) {
	if strings.EqualFold(n.Agent, wire.AgentLabel(raftfsm.AgentInteractive)) {
		n.Agent = raftfsm.AgentInteractive
	}
	n.Upstream, n.Tool = splitToolFilter(v, n.Upstream, n.Tool)
	n.Tool = policy.FullToolName(v, n.Upstream, n.Tool)
	n.User, err = lookup.FindCaller(ctx, v, n.User)
	return n, err
}

// splitToolFilter separates UPSTREAM/TOOL or UPSTREAM__TOOL. The name stays whole if it is a tool's own, or if its upstream contradicts
// the filter by upstream, which is given as within.
func splitToolFilter(v raftfsm.View, within, name string) (upstream, tool string) {
	upstream, tool, isQualified := toolname.Split(name)
	if !isQualified {
		return within, name
	}
	_, isUpstream := v.Upstream(upstream)
	_, isTool := v.Tool(upstream, tool)
	hasSlash := name == raftfsm.ToolID(upstream, tool)
	switch {
	case hasSlash && isTool && within == "": // a server must not hide another's tool by giving this name to one of its own
		return upstream, tool
	case !toolname.IsPattern(name) && hasTool(v, within, name):
		return within, name
	case !hasSlash && !isUpstream: // with a slash, the upstream may be a deleted one, whose calls are still shown
		return within, name
	case within == "" || toolname.Match(within, upstream):
		return upstream, tool
	case toolname.Match(upstream, within):
		return within, tool
	}
	return within, name
}

// selectUpstreams returns the upstreams that match a name or a pattern. An empty one matches all.
func selectUpstreams(v raftfsm.View, pattern string) (selected []*raftfsm.Upstream) {
	for u := range v.Upstreams() {
		if toolname.Match(cmp.Or(pattern, "*"), u.Name) {
			selected = append(selected, u)
		}
	}
	return selected
}

// hasTool reports whether a matching upstream has listed a matching tool.
func hasTool(v raftfsm.View, upstream, tool string) bool {
	for _, u := range selectUpstreams(v, upstream) {
		for t := range v.Tools(u.Name) {
			if toolname.Match(tool, t.Name) {
				return true
			}
		}
	}
	return false
}

// describeUnknownNames explains an empty result by the names of a resolved filter that match nothing. Such names are not refused
// beforehand, because records outlive what they name, and a denial may name something that never existed.
func describeUnknownNames(ctx context.Context, v raftfsm.View, n usage.Names) (problems []string) {
	if _, exists := v.Agent(n.Agent); !exists && n.Agent != "" && n.Agent != raftfsm.AgentInteractive {
		problems = append(problems, fmt.Sprintf("there is no agent %q", n.Agent))
	}
	switch _, exists := v.User(n.User); {
	case n.User == "":
	case route.Caller(ctx).Role == wire.RoleTeam: // the answer must not reveal who exists
		problems = append(problems, fmt.Sprintf("no call by %q was found, and a team cannot look up whether that user exists", n.User))
	case !exists: // a person who calls with the identity provider's own token has no record
		problems = append(problems, fmt.Sprintf("there is no user %q among those who have signed in", n.User))
	}
	switch {
	case n.Upstream != "" && len(selectUpstreams(v, n.Upstream)) == 0:
		problems = append(problems, fmt.Sprintf("there is no server %q", n.Upstream))
	case n.Tool == "" || hasTool(v, n.Upstream, n.Tool):
	case n.Upstream == "":
		problems = append(problems, fmt.Sprintf("no server has listed a tool that matches %q", n.Tool))
	default:
		problems = append(problems, fmt.Sprintf("the server %s has listed no tool that matches %q", n.Upstream, n.Tool))
	}
	return problems
}
