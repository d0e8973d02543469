package server

import (
	"net/url"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// needsFreshGroups reports whether an MCP client must sign in again: its user's groups have expired, and a policy for an upstream of the
// authorization's resource depends on them.
func needsFreshGroups(view raftfsm.View, rules *policy.Engine, a *raftfsm.Authorization, now time.Time) bool {
	user, ok := view.User(a.User)
	if !ok {
		return false
	}
	if p, ok := view.IdentityProvider(user.IdP); !ok || !identity.GroupsExpired(view, p, user, now) {
		return false
	}
	r := policy.NewRequest(view.AgentOrEmpty(a.Agent), now)
	r.User, r.Facts = user.ID, identity.FactsOf(view, user.ID, now)
	name := "" // of the upstream or tool set, empty if the resource is /mcp or the whole gateway
	if resource, err := url.Parse(a.Resource); err == nil {
		_, name, _ = strings.Cut(resource.Path, "/mcp/")
	}
	setName, isSet := strings.CutPrefix(name, "sets/")
	set, setExists := view.Toolset(setName)
	for u := range view.Upstreams() {
		isNamed := name == "" || name == u.Name
		covered := isNamed || (isSet && setExists && toolset.Covers(set, u))
		r.Upstream = u.Name
		if covered && rules.UnknownFacts(r) != "" {
			return true
		}
	}
	return false
}
