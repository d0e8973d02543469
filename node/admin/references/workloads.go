package references

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/workloadclaim"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// clientPattern reports an entry of an agent's clients that has a star and matches nothing. Only an earlier release, or a later change
// of the identity provider, can have left one that a write would refuse.
func (c *checker) clientPattern(entry string) string {
	if !strings.Contains(entry, "*") {
		return ""
	}
	if problem := manifest.ClientPatternProblem(c.view, entry); problem != "" {
		return problem
	}
	name, _, _ := strings.Cut(entry, "#")
	return c.provider(name)
}

// checkRuleClaims reports the conditions on claims that no workload can meet.
func (c *checker) checkRuleClaims(at string, rule manifest.Rule, isDeny bool) {
	names := rule.ClaimNames()
	for _, field := range slices.Sorted(maps.Keys(names)) {
		c.report(at+field, identity.UnkeptClaimProblem(c.view, names[field]))
	}
	c.checkClaimValues(at+"/claims/", rule.Claims)
	c.checkClaimValues(at+"/unlessClaims/", rule.UnlessClaims)
	if len(names) == 0 || isDeny {
		return
	}
	const never = ", so this rule on claims never lets them call: "
	if len(rule.Users)+len(rule.Groups)+len(rule.EveryoneAt) > 0 {
		c.report(at, "people are no workloads"+never+"name agents or roles")
	}
	c.reportEach(at+"/agents", rule.Agents, func(name string) string {
		if agent, exists := c.view.Agent(name); exists && len(agent.Clients) == 0 {
			return "agent " + name + " has only gateway tokens" + never + "list its workloads in its spec.clients"
		}
		return ""
	})
	c.reportEach(at+"/roles", rule.Roles, func(name string) string {
		if c.role(name) == "" && !c.hasWorkloads(name) {
			return "no agent of role " + name + " has spec.clients" + never + "give the role to an agent that lists workloads"
		}
		return ""
	})
}

func (c *checker) checkClaimValues(at string, claims manifest.Claims) {
	c.report(at+"ref", claims.RefProblem())
	for _, name := range slices.Sorted(maps.Keys(claims)) {
		if problem := manifest.ClaimValueProblem(claims[name]); problem != "" {
			c.report(at+name, problem+", or use `like` in Cedar")
		}
	}
}

func (c *checker) hasWorkloads(role string) bool {
	var members []string
	if r, ok := c.view.Role(role); ok {
		members = r.Agents
	}
	return slices.ContainsFunc(c.agentsWithClients(), func(a *raftfsm.Agent) bool {
		return slices.Contains(a.Roles, role) || slices.Contains(members, a.Name)
	})
}

func agentsWithClients(v raftfsm.View) (agents []*raftfsm.Agent) {
	for a := range v.Agents() {
		if len(a.Clients) > 0 {
			agents = append(agents, a)
		}
	}
	return agents
}

// checkCedarClaims is checkRuleClaims for Cedar text, which can also take a claim for a label of the agent.
func (c *checker) checkCedarClaims(text string) {
	var problems []string
	for _, use := range policy.ClaimUses(text) {
		for _, name := range use.Claims {
			problems = append(problems, identity.UnkeptClaimProblem(c.view, name))
		}
		for _, name := range use.Labels {
			problems = append(problems, c.mistakenLabel(name))
		}
		for _, ref := range use.Refs {
			if !slices.Contains(use.Claims, "ref_type") {
				problems = append(problems, manifest.Claims{"ref": ref}.RefProblem())
			}
		}
	}
	slices.Sort(problems)
	for _, problem := range slices.Compact(problems) {
		c.report("/spec/cedar", problem)
	}
}

func (c *checker) mistakenLabel(name string) string {
	const mistake = "principal.getTag(%q) is a label of the agent, and not the claim of identity provider %s: " +
		"write context.workload.getTag(%[1]q), or, if you mean the label, "
	for p := range c.view.IdentityProviders() {
		switch {
		case !identity.HasOnlyWorkloads(p):
			continue
		case slices.Contains(p.Attributes, name):
			return fmt.Sprintf(mistake+"remove it from spec.claims.attributes there", name, p.Name)
		case workloadclaim.IsKept(name, nil) && !c.isLabelOfAnAgent(name):
			return fmt.Sprintf(mistake+"give it to an agent", name, p.Name)
		}
	}
	return ""
}

func (c *checker) isLabelOfAnAgent(name string) bool {
	for a := range c.view.Agents() {
		if _, has := a.Labels[name]; has {
			return true
		}
	}
	return false
}
