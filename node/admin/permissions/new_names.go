package permissions

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
)

// maxDescribedServers bounds the work for each agent, of which one change can create thousands.
const maxDescribedServers = 5

// DescribeExistingAccess says what the policies permit for each of some new names. A name without access has no entry.
func (in Inspector) DescribeExistingAccess(names []Name) map[Name]string {
	texts := map[Name]string{}
	allPermits := sync.OnceValue(func() (permits []policytext.Clause) {
		for p := range in.View.Policies() {
			permits = append(permits, policy.PermitsOf(p, in.Now)...)
		}
		return permits
	})
	for _, n := range names {
		var phrases []string
		lead := "existing rules already give it access to "
		switch n.Kind {
		case manifest.KindUpstream:
			lead = "existing rules already give access to it, for "
			for _, c := range in.Policies.PermitsOn(n.Name, in.Now) {
				phrases = append(phrases, fmt.Sprintf("%s (policy %s)", describeHolder(c), c.Policy))
			}
			phrases = sortedSet(phrases)
		case manifest.KindAgent:
			phrases = in.describeServersOf(wire.Grantee{Agent: n.Name})
		default:
			lead = "existing rules already give its members access to "
			for _, c := range allPermits() {
				if in.reachesMembers(c, n) {
					phrases = append(phrases, fmt.Sprintf("%s (policy %s, for %s)", describeServers(c), c.Policy, describeHolder(c)))
				}
			}
			phrases = sortedSet(phrases)
		}
		if len(phrases) > 0 {
			texts[n] = lead + wire.SomeOf(phrases, len(phrases))
		}
	}
	return texts
}

// describeHolder does not claim that a permit is for all callers if its condition may select some.
func describeHolder(c policytext.Clause) string {
	if strings.HasPrefix(c.Holder, "every") && c.Condition != "" {
		return c.Holder + " who meets a condition"
	}
	return c.Holder
}

func describeServers(c policytext.Clause) string {
	if upstream, _, _ := strings.Cut(c.Scope, "/"); upstream != "*" {
		return upstream
	}
	return "any matching server"
}

// describeServersOf returns phrases such as "desk (policy support, for role bots)".
func (in Inspector) describeServersOf(g wire.Grantee) (phrases []string) {
	s := in.subject(g)
	for u := range in.upstreamsOf(s) {
		if !s.survey.MayConcern(u.Name) {
			continue
		}
		policies, holders := s.findPermitsAt(u.Name)
		if len(policies) == 0 {
			continue
		}
		if len(phrases) == maxDescribedServers {
			return append(phrases, "more, which `sallyport describe "+g.String()+"` lists")
		}
		phrases = append(phrases, fmt.Sprintf("%s (%s, for %s)", u.Name, describePolicies(policies), wire.SomeOf(holders, len(holders))))
	}
	return phrases
}

func (s *subject) findPermitsAt(upstream string) (policies, holders []string) {
	for _, action := range []string{callTool, "prompts/get", "resources/read"} {
		outlook := s.survey.Outlook(action, upstream, "")
		for _, c := range outlook.Clauses {
			if c.Effect != policytext.EffectPermit || outlook.Verdict == policytext.Denied {
				continue
			}
			policies = append(policies, c.Policy)
			holders = append(holders, describeHolder(c))
		}
	}
	return policies, sortedSet(holders)
}

// reachesMembers reports whether a permit is for a role, or may apply to users of an identity provider.
func (in Inspector) reachesMembers(c policytext.Clause, n Name) bool {
	kind, id, _ := strings.Cut(c.Holder, " ")
	if n.Kind == manifest.KindRole {
		return nameOfCaller(kind, id) == n || strings.Contains(c.Condition, "Role::"+strconv.Quote(n.Name))
	}
	switch kind {
	case "user", "group", "provider":
		return nameOfCaller(kind, id) == n
	case "role":
		isAtProvider := func(member string) bool { return strings.HasPrefix(member, n.Name+"#") }
		role, exists := in.View.Role(id)
		return exists && slices.ContainsFunc(slices.Concat(role.Groups, role.Users), isAtProvider)
	}
	return c.Holder == "everyone" || c.Holder == "every user"
}
