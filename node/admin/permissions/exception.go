package permissions

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// exception returns the policy that denies the target of a withdrawal to its holder, and whether that is stored already. It is a
// policy of its own, so that applying the permit's files again does not remove it.
func (in Inspector) exception(w wire.Withdrawal, who Party) (_ *manifest.Policy, isStored bool) {
	name := in.newName(manifest.KindPolicy, "forbid-"+w.Agent+w.User+"-"+w.Target(), policy.Forbid(w.Agent, w.User, w.Upstream, w.Tool))
	if !w.IsSingle() {
		name = in.newName(manifest.KindPolicy, "forbid-"+who.Slug+"-"+w.Target(), forbidOf(w))
	}
	plain, cedar := documentOf(&raftfsm.Policy{Name: name}), documentOf(&raftfsm.Policy{Name: name, Cedar: forbidOf(w)})
	callers := ruleOf(w.Holder)
	callers.Users = append(callers.Users, who.VouchedIDs...)
	plain.Spec.Deny = targetOf(w).rules(callers)
	isLiteralStar := toolname.IsPattern(w.Tool) && w.Method != wire.MethodOnly
	if !in.View.Has(raftfsm.FeatureDenyRules) || isLiteralStar || len(plain.Validate()) > 0 {
		plain = cedar
	}
	for stored := range in.View.Policies() {
		if d := documentOf(stored); reflect.DeepEqual(d.Spec, plain.Spec) || reflect.DeepEqual(d.Spec, cedar.Spec) {
			return d, true
		}
	}
	return plain, false
}

// forbidOf returns the exception in Cedar, which all releases can read.
func forbidOf(w wire.Withdrawal) string {
	if !w.IsSingle() || (toolname.IsPattern(w.Tool) && w.Method == wire.MethodOnly) {
		document := manifest.Policy{Spec: manifest.PolicySpec{Deny: targetOf(w).rules(ruleOf(w.Holder))}}
		return policy.RulesToCedar(document.Record().Rules)
	}
	return policy.Forbid(w.Agent, w.User, w.Upstream, w.Tool)
}

// writeDenial adds an exception, or the policy of a switch, to a plan.
func (in Inspector) writeDenial(p *Plan, document *manifest.Policy) {
	p.write(document)
	p.isDenial = true
	if !in.View.Has(raftfsm.FeatureEditsByHand) {
		addCaveat(&p.preview, "The cluster's upgrade is not finished, so `sallyport apply --prune` deletes policy "+document.Metadata.Name+
			". If a pipeline applies your policies, add this one to its files.")
	}
}

// overridesOtherPermits reports whether the exception for a group, a role or a provider takes away what a member had through a permit for
// another holder. The author may have meant only the party's own access.
func (c *comparison) overridesOtherPermits(before []policy.Outlook) bool {
	if !c.isDenial || c.party.IsSingle() || c.party.isEveryone() {
		return false
	}
	isOther := func(clause policytext.Clause) bool {
		return clause.Effect == policytext.EffectPermit && !slices.Contains(c.party.holders(), clause.Holder)
	}
	for i, it := range c.items {
		if it.isTarget && before[i].Verdict != policytext.Denied && slices.ContainsFunc(before[i].Clauses, isOther) {
			return true
		}
	}
	return false
}

// findExceptions offers the exceptions for exactly the party and the items of a grant, or removes them if the grant says so. Any other
// forbid has a purpose that the grant's author may not know.
func (in Inspector) findExceptions(p *Plan) {
	linked := in.linkedIDs(p.party.User)
	for stored := range in.View.Policies() {
		if in.Team != nil || stored.Shadow {
			continue
		}
		if left, isLifted := p.withoutExceptionsOf(linked, stored, in.Now); isLifted && p.grant.LiftException {
			p.write(left)
		} else if isLifted {
			p.preview.Exceptions = append(p.preview.Exceptions, stored.Name)
		}
	}
}

// CheckExceptions refuses a grant that its holder's own exception overrides. The permit would do nothing now, and would surprise whoever
// lifts the exception later.
func (p Plan) CheckExceptions() error {
	if len(p.preview.Exceptions) == 0 {
		return nil
	}
	return refusef("nothing was changed, because of the exception in %s: lift it first (--lift-exception)",
		describePolicies(p.preview.Exceptions))
}

// finishLifting adds no permit. An exception for a whole upstream usually overrides much narrower rules, and a personal permit would also
// outlast the membership in the group that gives the access.
func (in Inspector) finishLifting(p *Plan) error {
	switch {
	case in.Team != nil:
		return refusef("teams cannot lift exceptions: ask an administrator")
	case p.grant.Until+p.grant.ApproverGroup != "":
		return refusef("lifting an exception adds no permit, so it takes no end date or approvers: give that access separately")
	case len(p.grant.Claims)+len(p.grant.Own) > 0:
		return refusef("lifting an exception adds no permit, so it takes no claims: give that access separately")
	case len(p.policies()) == 0:
		return refusef("%s has no exception for exactly %s: name the server or tool that was removed", p.party.Description, p.target)
	}
	p.preview.Summary = fmt.Sprintf("The exception for %s is lifted in %s. No permit is added, so the other rules decide.",
		p.party.Description, describePolicies(p.policies()))
	return nil
}

func (p *Plan) withoutException(stored *raftfsm.Policy, now time.Time) (left *manifest.Policy, isLifted bool) {
	left = documentOf(stored)
	rules := left.Spec.Deny
	left.Spec.Deny = nil
	for _, r := range rules {
		if hasEnded(r.End(), now) || r.IsConditional() {
			left.Spec.Deny = append(left.Spec.Deny, r)
			continue
		}
		kept, removed := cut(r, p.party.holders(), p.target.equals)
		left.Spec.Deny, isLifted = append(left.Spec.Deny, kept...), isLifted || len(removed) > 0
	}
	if left.Spec.Cedar == "" {
		return left, isLifted
	}
	tools := slices.Clone(p.target.tools)
	if slices.Contains(tools, "*") && p.target.others != nil {
		tools = append(tools, "") // the whole upstream
	}
	left.Spec.Cedar = ""
	return left, slices.ContainsFunc(tools, func(tool string) bool {
		w := wire.Withdrawal{Holder: p.party.Holder, Upstream: p.target.upstream, Tool: tool, Method: wire.MethodOnly}
		return strings.TrimSpace(stored.Cedar) == strings.TrimSpace(forbidOf(w))
	})
}
