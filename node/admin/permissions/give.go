package permissions

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Give plans a grant to a party. approvers is zero unless the grant has an ApproverGroup. The access gets a policy of its own, so that a
// policy which is kept in files never changes.
func (in Inspector) Give(g wire.Grant, who, approvers Party) (Plan, error) {
	if g.HostedDomain != "" {
		who.Description += " in the domain " + g.HostedDomain
	}
	p := Plan{party: who, grant: &g, target: target{upstream: g.Upstream}}
	for _, tool := range g.Tools {
		p.target.tools = append(p.target.tools, policy.FullToolName(in.View, g.Upstream, tool))
	}
	p.target.tools = sortedSet(p.target.tools)
	if g.PromptsAndResources && len(g.Own) == 0 { // rules cannot limit what a prompt or a resource is about
		p.target.others = []string{"*"}
	}
	if err := in.checkGrant(g, who); err != nil {
		return p, err
	}
	if g.ReadOnly {
		if err := in.narrowToReadOnly(&p); err != nil {
			return p, err
		}
	}
	in.findExceptions(&p)
	if g.LiftException {
		err := in.finishLifting(&p)
		return p, err
	}

	if in.Team == nil && in.isUnprovenDirectoryID(who.User) {
		addCaveat(&p.preview, "The id "+who.User+" comes from SCIM, and nobody has signed in with an id from that directory yet. If the "+
			"person signs in with another id, this permit does not hold: give the access again then.")
	}
	rule := ruleOf(who.Holder)
	rule.HostedDomain, rule.Until = g.HostedDomain, g.Until
	addClaims(g, &rule)
	document := in.policyFor(p, rule)
	if len(document.Spec.Allow) > 0 {
		p.inheritTerms(&rule, document.Spec.Allow[0], in.Now)
	}
	terms := "without an end date"
	if rule.Until != "" {
		terms = "until " + rule.Until
	}
	terms += describeClaims(g)
	if approvers.Group != "" {
		rule.Approval = &manifest.Approval{By: in.roleOf(approvers, &p)}
		terms += ". Each tool call needs approval by another person in " + approvers.Description
	} else if rule.Approval != nil {
		terms += ". Tool calls still need " + policytext.DescribeApprovers([]string{rule.Approval.By})
	}
	document.Spec.Allow = p.target.rules(rule)
	p.write(document)
	p.rule = rule
	p.preview.Summary = fmt.Sprintf("Policy %s permits %s to use %s, %s.", document.Metadata.Name, who.Description, p.target, terms)
	err := in.dropUnusedRoles(&p)
	return p, err
}

func addClaims(g wire.Grant, rule *manifest.Rule) {
	if len(g.Claims) > 0 {
		rule.Claims = g.Claims
	}
	if len(g.Own) > 0 {
		rule.Arguments = map[string]manifest.Argument{}
	}
	for argument, claim := range g.Own {
		rule.Arguments[argument] = manifest.Argument{Claim: claim}
	}
}

// describeClaims returns the sentences about claims, each after a full stop.
func describeClaims(g wire.Grant) (text string) {
	if len(g.Claims) > 0 {
		text = ". The caller must be a workload with " + strings.Join(g.Claims.List(), " and ")
	}
	for _, argument := range slices.Sorted(maps.Keys(g.Own)) {
		text += ". The argument " + argument + " must equal the caller's claim " + g.Own[argument]
	}
	return text
}

// isUnprovenDirectoryID reports whether a user is known only from a directory whose ids may not be those of sign-ins, as with Entra ID's
// default mapping. One sign-in of any provisioned user shows that the mapping is right.
func (in Inspector) isUnprovenDirectoryID(id string) bool {
	entry, isProvisioned := in.View.SCIMUserOf(id)
	if id == "" || !isProvisioned {
		return false
	}
	for u := range in.View.Users() {
		if u.IdP != entry.IdP || u.LoginTime == 0 {
			continue
		}
		if _, hasEntry := in.View.SCIMUserOf(u.ID); hasEntry {
			return false
		}
	}
	return true
}

// inheritTerms makes sure that a new end date does not end an approval, and that a new approval does not remove an end date.
func (p *Plan) inheritTerms(rule *manifest.Rule, earlier manifest.Rule, now time.Time) {
	addRemark(&p.preview, "This access was given before, so only its terms can change.")
	if earlier.HostedDomain != "" && rule.HostedDomain != "" && earlier.HostedDomain != rule.HostedDomain {
		addCaveat(&p.preview, "The domain "+earlier.HostedDomain+" loses this access. For several domains, write a policy with a rule for each.")
	}
	rule.Approval = earlier.Approval
	switch {
	case rule.Until != "" || !earlier.End().After(now):
	case p.grant.ApproverGroup != "":
		rule.Until = earlier.Until
	default:
		addCaveat(&p.preview, "This access was to end with "+earlier.Until+", and now has no end.")
	}
}

func (in Inspector) checkGrant(g wire.Grant, who Party) error {
	switch provider, isEveryone := in.View.IdentityProvider(who.EveryoneAt); {
	case len(g.Tools) == 0 && (!g.PromptsAndResources || g.ApproverGroup != ""), slices.Contains(g.Tools, ""):
		return refusef("choose at least one tool, or * for all")
	case g.Until != "" && !(manifest.Rule{Until: g.Until}).End().After(in.Now):
		return refusef("the last day must be today or later, written like %s (--until also takes days, such as 14d)",
			in.Now.UTC().Format(time.DateOnly))
	case len(g.Claims)+len(g.Own) > 0 && who.Agent+who.Role == "":
		return refusef("only CI jobs and other workloads have claims: give the access to an agent or a role")
	case len(g.Own) > 0 && len(g.Tools) == 0:
		return refusef("only the arguments of tools can be compared with claims: choose at least one tool")
	case g.HostedDomain != "" && !isEveryone:
		return refusef("a hosted domain applies only to everyone at a provider: omit it")
	case isEveryone && manifest.EveryoneProblem(provider, g.HostedDomain) != "":
		return Refusal(manifest.EveryoneProblem(provider, g.HostedDomain))
	}
	return nil
}

// rules repeats a rule as often as the limit on its list of tools requires, and adds the target's items.
func (t target) rules(rule manifest.Rule) (rules []manifest.Rule) {
	const maxTools = 64
	for part := range slices.Chunk(t.ids(t.tools), maxTools) {
		rule.Tools = part
		rules = append(rules, rule)
	}
	if t.others == nil {
		return rules
	}
	if rule.Approval != nil || len(rules) == 0 { // only tool calls can wait for an approval
		rule.Tools, rule.Approval = nil, nil
		rules = append(rules, rule)
	}
	last := &rules[len(rules)-1]
	last.Prompts, last.Resources = t.ids(t.others), t.ids(t.others)
	return rules
}

// policyFor returns the policy that gave the same access before, because a second one could neither shorten it nor correct its domain.
// Otherwise it returns a new policy without rules.
func (in Inspector) policyFor(p Plan, rule manifest.Rule) *manifest.Policy {
	// A team could delete an administrator's requirement of approval if it had one of the team's names.
	isUnsafe := func(name string) bool {
		return in.Team == nil && p.grant.ApproverGroup != "" && manifest.Owner(in.View, manifest.KindPolicy, name) != nil
	}
	for stored := range in.View.Policies() {
		isGenerated := generatedName.MatchString(stored.Name) && strings.Contains(stored.Name, p.target.upstream+"-")
		if !isGenerated || stored.Shadow || len(stored.Rules) == 0 || stored.HasDenyRules() {
			continue
		}
		earlier := documentOf(stored)
		rule.Until, rule.Approval = earlier.Spec.Allow[0].Until, earlier.Spec.Allow[0].Approval
		rule.HostedDomain = earlier.Spec.Allow[0].HostedDomain
		if reflect.DeepEqual(earlier.Spec.Allow, p.target.rules(rule)) && in.mayEdit(manifest.KindPolicy, stored.Name) && !isUnsafe(stored.Name) {
			return earlier
		}
	}
	kind, id := p.party.Principal()
	words := p.target.upstream + "-" + p.party.Slug
	content := fmt.Sprintf("%q", [][]string{{p.target.upstream, kind, id}, p.target.tools, p.target.others})
	content += describeClaims(*p.grant)
	name := in.newName(manifest.KindPolicy, words, content)
	if isUnsafe(name) {
		name = in.newName(manifest.KindPolicy, "approval-"+words, content)
	}
	return documentOf(&raftfsm.Policy{Name: name})
}

func sortedSet(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
