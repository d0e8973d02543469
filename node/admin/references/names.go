package references

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Limits for one resource. The number of comparisons is patterns times upstreams times tools.
const (
	maxSteps    = 200_000
	maxWarnings = 100
)

// index holds the lookups that are too slow to repeat for each resource. Each is built when it is first needed.
type index struct {
	view              raftfsm.View
	upstreams         func() []*raftfsm.Upstream
	restAPIs          func() []*raftfsm.Upstream
	agentRoles        func() map[string]bool
	agentsWithClients func() []*raftfsm.Agent
	servers           func() map[string][]*raftfsm.Upstream // by ServerOf
	forbids           func() []policy.Prohibition           // the central ones
	guards            map[*raftfsm.Upstream][]guard

	representatives map[string][]*raftfsm.Upstream // by ServerOf
	directories     map[string]*directory          // by identity provider
	emptyRoles      map[string]bool                // the results of lacksMembers
	usableGroups    map[string]bool                // the results of hasUnblockedSCIMUser

	serverByUpstream map[*raftfsm.Upstream]string // the results of serverOf
}

func newIndex(v raftfsm.View) *index {
	x := &index{
		view:      v,
		guards:    map[*raftfsm.Upstream][]guard{},
		upstreams: sync.OnceValue(func() []*raftfsm.Upstream { return slices.Collect(v.Upstreams()) }),
		agentRoles: sync.OnceValue(func() map[string]bool {
			roles := map[string]bool{}
			for a := range v.Agents() {
				for _, role := range a.Roles {
					roles[role] = true
				}
			}
			return roles
		}),
		agentsWithClients: sync.OnceValue(func() []*raftfsm.Agent { return agentsWithClients(v) }),
		representatives:   map[string][]*raftfsm.Upstream{},
		directories:       map[string]*directory{},
		emptyRoles:        map[string]bool{},
		usableGroups:      map[string]bool{},
		serverByUpstream:  map[*raftfsm.Upstream]string{},
	}
	x.restAPIs = sync.OnceValue(func() []*raftfsm.Upstream {
		return slices.DeleteFunc(slices.Clone(x.upstreams()), func(u *raftfsm.Upstream) bool { return !u.IsREST() })
	})
	x.servers, x.forbids = sync.OnceValue(x.upstreamsByServer), sync.OnceValue(x.centralForbids)
	return x
}

// checker collects the warnings about one resource. Its methods named after a kind of name return the problem with that name, or "".
type checker struct {
	*index
	ctx      context.Context
	head     *manifest.Envelope
	steps    int
	warnings []Warning
	// noted counts the warnings that are notes. They have their own limit, because stopping the check fails a strict change.
	noted int
	// unlisted is an upstream that has listed no tools, so that a name could not be compared with them.
	unlisted string
	// notes are only for the author of a change, because they may describe what was intended.
	notes []Warning
}

func (c *checker) mustStop() bool {
	return c.steps > maxSteps || len(c.warnings)-c.noted >= maxWarnings || c.ctx.Err() != nil
}

func (c *checker) report(pointer, problem string) { c.reportName(pointer, "", problem) }

// reportName reports a problem with the name that a field holds.
func (c *checker) reportName(pointer, name, problem string) {
	c.addWarning(Warning{Pointer: pointer, Message: problem, about: name})
}

// addWarning adds a warning about the resource that is being checked, unless its message is empty.
func (c *checker) addWarning(w Warning) {
	if w.Message == "" || c.mustStop() || (w.IsNote && c.noted >= maxWarnings) {
		return
	}
	if w.IsNote {
		c.noted++
	}
	w.Kind, w.Name = c.head.Kind, c.head.Metadata.Name
	c.warnings = append(c.warnings, w)
}

func (c *checker) noteForAuthor(pointer, problem string) {
	if len(c.notes) < maxWarnings {
		c.notes = append(c.notes, Warning{Kind: c.head.Kind, Name: c.head.Metadata.Name, Pointer: pointer, Message: problem, IsNote: true})
	}
}

func (c *checker) reportEach(pointer string, names []string, problem func(name string) string) {
	for i, name := range names {
		if !c.mustStop() {
			c.reportName(fmt.Sprint(pointer, "/", i), name, problem(name))
		}
	}
}

func missing(kind, name string) string {
	return fmt.Sprintf("there is no %s %s: check the spelling, or apply it too; "+
		"if it was deleted, remove the name here, or a new %[1]s of that name will take its place", kind, name)
}

func (c *checker) agent(name string) string {
	if _, ok := c.view.Agent(name); ok || name == raftfsm.AgentInteractive {
		return ""
	}
	return missing("agent", name)
}

func (c *checker) role(name string) string {
	if _, ok := c.view.Role(name); ok || c.agentRoles()[name] {
		return ""
	}
	return missing("role", name)
}

// approver checks the name of those who approve calls.
func (c *checker) approver(name string) string {
	switch role, exists := c.view.Role(name); {
	case name == policytext.ApproverUser:
	case !exists:
		return missing("role", name)
	case len(role.Users)+len(role.Groups) == 0:
		return "role " + name + " has no users or groups, so no call can be approved"
	case c.needsAdministrator(name):
		return "role " + name + " approves calls but is not protected, so an operator can act as its members: an administrator can protect it"
	case !role.Protected:
		return "role " + name + " approves calls but is not protected, so an operator can act as its members: set spec.protected in the role"
	}
	return ""
}

// needsAdministrator reports whether the only problem of a team's approver is that the role is not protected. A team cannot correct that,
// so the warning is a note.
func (c *checker) needsAdministrator(approver string) bool {
	role, exists := c.view.Role(approver)
	return exists && len(role.Users)+len(role.Groups) > 0 && !role.Protected && c.isTeams()
}

// isTeams reports whether a team owns the resource that is being checked.
func (c *checker) isTeams() bool {
	return c.head != nil && manifest.Owner(c.view, c.head.Kind, c.head.Metadata.Name) != nil
}

// userOrGroup checks only the identity provider of IDP#NAME, because users and groups are not declared.
func (c *checker) userOrGroup(id string) string {
	provider, _, isQualified := strings.Cut(id, "#")
	if !isQualified {
		return id + " names no identity provider: write IDENTITY-PROVIDER#NAME"
	}
	return c.provider(provider)
}

func (c *checker) provider(name string) string {
	if _, ok := c.view.IdentityProvider(name); ok {
		return ""
	}
	return missing("identity provider", name)
}

func (c *checker) upstream(name string) string {
	if _, ok := c.view.Upstream(name); ok {
		return ""
	}
	return missing("server", name)
}

func (c *checker) label(label string) string {
	key, value, _ := strings.Cut(label, "=")
	if len(c.upstreamsWhere(func(u *raftfsm.Upstream) bool { has, ok := u.Labels[key]; return ok && has == value })) > 0 {
		return ""
	}
	return "no server has the label " + label
}

// item checks only the upstream of a prompt or resource, because the gateway does not record those.
func (c *checker) item(id string) string {
	pattern, _, _ := strings.Cut(id, "/")
	switch {
	case !toolname.IsPattern(pattern):
		return c.upstream(pattern)
	case len(c.upstreamsMatching(pattern)) == 0:
		return "no server matches " + pattern + ": check the pattern, or add the server"
	}
	return ""
}

// tool checks a name of the form UPSTREAM/TOOL.
func (c *checker) tool(id string) string { return c.toolBy(toolname.Selects, id) }

// permittedTool is like tool, but for Cedar, which does not know the shortened names of /mcp.
func (c *checker) permittedTool(id string) string {
	return c.toolBy(func(id, upstream, tool string) bool { return toolname.Match(id, raftfsm.ToolID(upstream, tool)) }, id)
}

func (c *checker) toolBy(selects func(name, upstream, tool string) bool, id string) string {
	upstream, tool, _ := strings.Cut(id, "/")
	if _, ok := c.view.Tool(upstream, tool); ok {
		return ""
	}
	if problem := c.item(id); problem != "" || c.maySelect(selects, id, c.upstreamsMatching(upstream)) {
		return problem
	}
	return c.noTool(selects, id, c.upstreamsMatching(upstream))
}

// toolWithin checks a name whose upstream is optional, because another field has selected the upstreams in scope.
func (c *checker) toolWithin(scope []string, name string) string {
	// Any name can be that of a tool that is not listed yet. One with / or __ is far more likely to begin with an upstream.
	if upstream, _, isQualified := toolname.Split(name); isQualified && !c.matchesOwnName(scope, name) {
		if !slices.ContainsFunc(scope, func(u string) bool { return toolname.Match(upstream, u) }) {
			return cmp.Or(c.item(upstream), name+" is not a tool of the servers that this resource applies to")
		}
		scope = slices.DeleteFunc(slices.Clone(scope), func(u string) bool { return !toolname.Match(upstream, u) })
	}
	if len(scope) == 0 || c.maySelect(toolname.SelectsWithin, name, scope) {
		return "" // the field that selects no upstream has its own warning
	}
	return c.noTool(toolname.SelectsWithin, name, scope)
}

// isList reports whether the name of a tool is probably several names. MCP advises against commas in a name, but a server may list one.
func isList(name string) bool { return strings.Contains(name, ",") }

func (c *checker) noTool(selects func(name, upstream, tool string) bool, name string, upstreams []string) string {
	for _, upstream := range upstreams {
		for t := range c.view.ToolRecords(upstream) {
			c.steps++
			if t.IsGone() && selects(name, upstream, t.Name) {
				return name + " is no longer listed: if the server has renamed it, use the new name, which sallyport tool list " + upstream + " shows"
			}
		}
	}
	if isList(name) {
		return strconv.Quote(name) + " has a comma, and is read as the name of one tool: make each tool an item of its own"
	}
	return "no tool that has been listed so far matches " + name + ": check the spelling with sallyport tool list SERVER"
}

// hasTool reports whether one of the upstreams has listed a tool whose own name is name.
func (c *checker) hasTool(upstreams []string, name string) bool {
	c.steps += len(upstreams)
	return slices.ContainsFunc(upstreams, func(u string) bool { _, ok := c.view.Tool(u, name); return ok })
}

// matchesOwnName is hasTool for a name that may be a pattern.
func (c *checker) matchesOwnName(upstreams []string, name string) bool {
	if !toolname.IsPattern(name) {
		return c.hasTool(upstreams, name)
	}
	return slices.ContainsFunc(upstreams, func(upstream string) bool {
		for t := range c.view.Tools(upstream) {
			c.steps++
			if c.steps > maxSteps || toolname.Match(name, t.Name) {
				return true
			}
		}
		return false
	})
}

// maySelect reports whether name selects a tool of one of the upstreams, or could once one of them has listed its tools.
func (c *checker) maySelect(selects func(name, upstream, tool string) bool, name string, upstreams []string) bool {
	return c.hasTool(upstreams, name) || slices.ContainsFunc(upstreams, func(upstream string) bool {
		isListed := false
		for t := range c.view.Tools(upstream) {
			c.steps++
			if isListed = true; c.steps > maxSteps || selects(name, upstream, t.Name) {
				return true
			}
		}
		if isListed || isList(name) {
			return false
		}
		if name != "*" && !strings.HasSuffix(name, "/*") {
			c.unlisted = upstream
		}
		return true
	})
}

func (c *checker) upstreamsMatching(pattern string) []string {
	if _, ok := c.view.Upstream(pattern); ok {
		return []string{pattern}
	}
	return c.upstreamsWhere(func(u *raftfsm.Upstream) bool { return toolname.Match(pattern, u.Name) })
}

func (c *checker) upstreamsWhere(wanted func(*raftfsm.Upstream) bool) (names []string) {
	for _, u := range c.upstreams() {
		c.steps++
		if wanted(u) {
			names = append(names, u.Name)
		}
	}
	return names
}
