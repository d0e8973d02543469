package references

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (x *index) check(ctx context.Context, r manifest.Resource) *checker {
	c := &checker{index: x, ctx: ctx, head: r.Head()}
	switch r := r.(type) {
	case *manifest.Cluster:
		c.checkCluster(&r.Spec)
	case *manifest.Team:
		c.checkTeamAdmins(r.Spec.Admins)
	case *manifest.IdentityProvider:
		c.checkProviderAdmins(&r.Spec)
	case *manifest.Upstream:
		c.checkToolLimits(r.Spec.ToolLimits)
		c.checkKeys(&r.Spec)
		if w, found := x.secondName(new(r.Record())); found && w.IsNote {
			c.notes = append(c.notes, w)
		} else if found {
			c.warnings = append(c.warnings, w)
		}
		if a := r.Spec.Credential.Assertion; a != nil {
			c.reportEach("/spec/credential/assertion/groups", a.Groups, c.userOrGroup)
		}
	case *manifest.Agent:
		c.reportEach("/spec/pinnedTools", r.Spec.PinnedTools, c.tool)
		c.reportEach("/spec/clients", r.Spec.Clients, c.clientPattern)
		if r.Spec.Owner != "" {
			c.report("/spec/owner", c.userOrGroup(r.Spec.Owner))
		}
	case *manifest.Role:
		c.reportEach("/spec/agents", r.Spec.Agents, c.agent)
		c.checkPermittedGroups("/spec/groups", r.Spec.Groups)
		c.checkPermittedUsers("/spec/users", r.Spec.Users)
	case *manifest.Policy:
		c.checkPolicy(&r.Spec)
	case *manifest.Redaction:
		c.checkSelection(r.Spec.Agents, r.Spec.Groups, r.Spec.Upstreams, r.Spec.Tools)
	case *manifest.Check:
		c.checkSelection(r.Spec.Agents, r.Spec.Groups, r.Spec.Upstreams, r.Spec.Tools)
		if r.Spec.Approver != "" {
			c.report("/spec/approver", c.approver(r.Spec.Approver))
			c.checkApproverMembers("/spec/approver", "", r.Spec.Approver)
		}
	case *manifest.Toolset:
		c.checkToolset(&r.Spec)
	}
	c.checkTeamResource(r)
	if c.mustStop() {
		c.warnings = append(c.warnings, Warning{
			Kind: c.head.Kind, Name: c.head.Metadata.Name, Pointer: "/spec", Message: "the remaining names were not checked",
		})
	}
	return c
}

func pointerTo(parent, key string) string { return string(jsontext.Pointer(parent).AppendToken(key)) }

func (c *checker) checkCluster(s *manifest.ClusterSpec) {
	for _, upstream := range slices.Sorted(maps.Keys(s.Methods)) {
		c.report(pointerTo("/spec/methods", upstream), c.upstream(upstream))
	}
	for _, upstream := range slices.Sorted(maps.Keys(s.SecretPaths)) {
		c.report(pointerTo("/spec/secretPaths", upstream), c.upstream(upstream))
	}
}

// checkKeys gives only notes about the URL, so that a strict pipeline can still apply one that is stored.
func (c *checker) checkKeys(s *manifest.UpstreamSpec) {
	for _, p := range s.KeyAdvice() {
		c.addWarning(Warning{Pointer: p.Pointer, Message: p.Message, IsNote: p.Pointer == "/spec/url", Remedy: manifest.ClearKeyRemedy})
	}
	if problem := s.PlaceholderProblem(); problem != "" {
		c.addWarning(Warning{Pointer: "/spec/url", Message: problem, IsNote: true})
		return
	}
	for _, name := range s.UnfilledPlaceholders() {
		placeholder := s.HideKeysIn(manifest.PathPlaceholder(name))
		c.noteForAuthor("/spec/url", "has "+placeholder+", which is sent as it is: give its value in spec.credential.path")
	}
}

func (c *checker) checkToolLimits(limits map[string]manifest.Limits) {
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		at := pointerTo("/spec/toolLimits", name)
		c.report(at, c.toolWithin([]string{c.head.Metadata.Name}, name))
		if limits[name] == (manifest.Limits{}) {
			c.report(at, "limits nothing: give perMinute, perDay or atOnce")
		}
	}
}

func (c *checker) checkPolicy(s *manifest.PolicySpec) {
	if len(s.Rules()) == 0 {
		c.checkCedar(s.Cedar)
		c.checkCedarClaims(s.Cedar)
	}
	for i, rule := range s.Rules() {
		at := fmt.Sprint(s.RulesPointer(), "/", i)
		c.reportEach(at+"/agents", rule.Agents, c.agent)
		c.reportEach(at+"/roles", rule.Roles, c.role)
		c.reportEach(at+"/everyoneAt", rule.EveryoneAt, c.provider)
		if len(s.Deny) > 0 {
			c.checkDeniedPeople(at, rule)
		} else {
			c.checkPermittedPeople(at, rule)
		}
		c.checkItems(at, rule.Tools, rule.Prompts, rule.Resources)
		if after := rule.After; after != nil {
			c.checkItems(at+"/after", after.Tools, after.Prompts, after.Resources)
		}
		c.checkArguments(at+"/arguments", rule.Tools, rule.Arguments)
		c.checkArguments(at+"/unless", rule.Tools, rule.Unless)
		c.checkLimitedNames(at+"/unless", rule.Tools, rule.Unless)
		c.checkRuleClaims(at, rule, len(s.Deny) > 0)
		if end := rule.End(); !end.IsZero() && end.Before(time.Now()) {
			c.noteForAuthor(at+"/until", "has passed, so the rule has no effect: remove the rule, or give a later date")
		}
		if a := rule.Approval; a != nil {
			c.addWarning(Warning{Pointer: at + "/approval/by", Message: c.approver(a.By), IsNote: c.needsAdministrator(a.By), about: a.By})
			c.checkApproverMembers(at+"/approval/by", "", a.By)
			c.checkArguments(at+"/approval/unless", rule.Tools, a.Unless)
		}
	}
}

func (c *checker) checkCedar(text string) {
	found, err := policy.References(c.head.Metadata.Name, text)
	if err != nil {
		c.report("/spec/cedar", err.Error())
	}
	for _, r := range found {
		if c.mustStop() {
			return
		}
		position := fmt.Sprintf("%s:%d:%d: ", c.head.Metadata.Name, r.Line, r.Column)
		if problem := c.entity(r); problem != "" {
			isNote := r.Type == policy.TypeApprover && c.needsAdministrator(r.ID)
			c.addWarning(Warning{Pointer: "/spec/cedar", Message: position + problem, IsNote: isNote})
		} else {
			c.checkPeople(position, r)
		}
		if r.Type == policy.TypeApprover {
			c.checkApproverMembers("/spec/cedar", position, r.ID)
		}
	}
}

func (c *checker) entity(r policy.Reference) string {
	switch r.Type {
	case "Agent":
		return c.agent(r.ID)
	case "Role":
		return c.role(r.ID)
	case policy.TypeApprover:
		return c.approver(r.ID)
	case "User", "Group":
		return c.userOrGroup(r.ID)
	case "Provider":
		return c.provider(r.ID)
	case "Upstream":
		return c.upstream(r.ID)
	case "Label":
		return c.label(r.ID)
	case "Resource":
		return c.item(r.ID)
	case "Tool", "Prompt":
		return c.namedEntity(r)
	case policy.TypeToolPattern:
		if c.item(r.ID) == "" { // a missing upstream has its own warning
			return c.permittedTool(r.ID)
		}
	}
	return ""
}

// namedEntity checks a tool or prompt in Cedar, whose entity ids are compared literally.
func (c *checker) namedEntity(r policy.Reference) string {
	switch canonical := toolname.Canonical(r.ID); {
	case toolname.IsPattern(r.ID):
		return fmt.Sprintf(`%s::%q matches nothing, because * is no wildcard in an entity: use resource.name like "PATTERN"`, r.Type, r.ID)
	case canonical != r.ID:
		return fmt.Sprintf("%s::%q matches nothing: write %[1]s::%[3]q", r.Type, r.ID, canonical)
	case !strings.Contains(r.ID, "/"):
		return fmt.Sprintf(`%s::%q names no server: write %[1]s::"SERVER/%[2]s"`, r.Type, r.ID)
	case r.Type == "Tool":
		return c.permittedTool(r.ID)
	}
	return c.item(r.ID)
}

// checkSelection checks the fields by which redactions and checks select calls.
func (c *checker) checkSelection(agents, groups, upstreams, tools []string) {
	c.reportEach("/spec/agents", agents, c.agent)
	c.reportEach("/spec/groups", groups, c.userOrGroup)
	for i, group := range groups {
		c.checkGuardedGroup(fmt.Sprint("/spec/groups/", i), "", group)
	}
	c.reportEach("/spec/upstreams", upstreams, c.upstream)
	if len(tools) > 0 {
		scope := c.upstreamsWhere(func(u *raftfsm.Upstream) bool { return len(upstreams) == 0 || slices.Contains(upstreams, u.Name) })
		c.reportEach("/spec/tools", tools, func(name string) string {
			if len(upstreams) == 0 && len(scope) == 0 {
				return cmp.Or(c.toolWithin(scope, name), "there is no server that could have the tool "+name)
			}
			return c.toolWithin(scope, name)
		})
	}
}

func (c *checker) checkToolset(s *manifest.ToolsetSpec) {
	for i, choice := range s.Include {
		if c.mustStop() {
			return
		}
		at := fmt.Sprint("/spec/include/", i)
		scope := c.upstreamsWhere(func(u *raftfsm.Upstream) bool { return toolset.MatchesUpstream(raftfsm.ToolsetChoice(choice), u) })
		if len(scope) == 0 {
			c.reportName(at, choice.Upstream, strings.TrimSpace(choice.Upstream+" matches no server"))
		}
		c.reportEach(at+"/tools", choice.Tools, func(name string) string { return c.toolWithin(scope, name) })
	}
	for i, item := range s.Items {
		switch at := fmt.Sprint("/spec/items/", i); {
		case c.mustStop():
			return
		case item.Tool != "":
			c.reportName(at+"/tool", item.Tool, c.tool(item.Tool))
		default:
			c.reportName(at, item.Prompt+item.Resource, c.item(item.Prompt+item.Resource))
		}
	}
}

// checkItems reports the unknown items of a rule. A whole server stands in all three lists, and is reported once.
func (c *checker) checkItems(at string, tools, prompts, resources []string) {
	otherItem := func(id string) string {
		if slices.Contains(tools, id) {
			return ""
		}
		return c.item(id)
	}
	c.reportEach(at+"/tools", tools, c.permittedTool)
	c.reportEach(at+"/prompts", prompts, otherItem)
	c.reportEach(at+"/resources", resources, otherItem)
}
