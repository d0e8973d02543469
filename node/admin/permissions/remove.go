package permissions

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ErrNoUpstream means that the upstream of a withdrawal does not exist, and has left no permit to remove.
var ErrNoUpstream = errors.New("the server does not exist")

// Remove plans a withdrawal by MethodOnly. It edits the rules that name the party. Where that is not enough, it adds an exception.
func (in Inspector) Remove(w wire.Withdrawal, who Party) (Plan, error) {
	w.Holder, w.Tool = who.Holder, policy.FullToolName(in.View, w.Upstream, w.Tool)
	p, err := in.withoutPermits(w, who, false)
	if err != nil {
		return p, err
	}
	after, err := in.after(p)
	if err != nil {
		return p, err
	}
	isOfOnePolicy := w.Policy+w.Rule != ""
	// An exception for a name that does not exist would surprise whoever creates it, and would hide a mistyped server.
	_, hasUpstream := in.View.Upstream(w.Upstream)
	mayAddException := in.Team == nil && !isOfOnePolicy && hasUpstream && !in.HasDeletedHolder(w)
	switch {
	case !hasUpstream && len(p.policies()) == 0:
		return p, ErrNoUpstream
	case w.Exception && in.Team != nil:
		return p, refusef("teams cannot add exceptions: ask an administrator")
	case w.Exception && isOfOnePolicy:
		return p, refusef("an exception overrides all policies: omit either it, or the policy and the rule")
	case w.Exception, mayAddException && after.needsException(w, p):
		return in.withException(w, who)
	case len(p.policies()) == 0:
		return p, in.explainEmptyRemoval(w, p)
	case len(p.approvals) > 0 && w.Tool != "" && !isOfOnePolicy && len(after.permitsOf(after.standIn(who, ""), p.target)) > 0:
		return p, refusef("nothing was removed, because %s would keep %s through a wider rule, and no longer need approval: remove that "+
			"access first. To end only the approval, delete its rule in %s", who.Description, p.target, describePolicies(p.approvals))
	}
	err = in.dropUnusedRoles(&p)
	return p, err
}

// needsException is asked in the state after the edits of p. An exception for a group also denies everybody whose groups are unknown, and
// members who have other permits. So a group gets one only for tools, and only if editing its own rules cannot take them away.
func (in Inspector) needsException(w wire.Withdrawal, p Plan) bool {
	switch {
	case p.party.IsSingle():
		return in.mayStillUse(p) || in.mayUseUnderOtherID(p)
	case w.Tool == "":
		return false
	case len(in.permitsOf(in.standIn(p.party, ""), p.target)) > 0:
		return true
	case len(p.policies()) > 0:
		return false
	case w.EveryoneAt != "": // the members of a permitted group may not be known yet
		return len(in.Policies.PermitsOn(w.Upstream, in.Now)) > 0
	}
	return len(in.permitsOfMembers(p)) > 0
}

// withException keeps the party's rules that require an approval, so that they hold again if the exception is lifted.
func (in Inspector) withException(w wire.Withdrawal, who Party) (Plan, error) {
	p, err := in.withoutPermits(w, who, true)
	if err != nil {
		return p, err
	}
	exception, isStored := in.exception(w, who)
	if isStored && len(p.policies()) == 0 {
		return p, refusef("policy %s denies %s to %s already", exception.Metadata.Name, p.target, who.Description)
	}
	// An exception for a mistyped name would leave the access in place. A name that one of the edited rules has is evidently meant.
	if problem := in.describeUnknownName(w, who); problem != "" && !w.AllowUnknown && len(p.policies()) == 0 {
		return p, refusef("nothing was removed, because %s: check the spelling, or deny it in advance (--allow-unknown)", problem)
	}
	in.writeDenial(&p, exception)
	if w.EveryoneAt != "" && w.Tool != "" {
		addCaveat(&p.preview, "Agents that call on their own are not affected. To stop them too, switch the tool off (sallyport tool off).")
	}
	p.preview.Summary += fmt.Sprintf("Policy %s denies %s to %s, as an exception to the rules that stay.",
		exception.Metadata.Name, p.target, who.Description)
	return p, nil
}

// describeUnknownName says which name of a withdrawal matches no caller or tool, or returns "".
func (in Inspector) describeUnknownName(w wire.Withdrawal, who Party) string {
	_, isKnownUser := in.View.User(w.User)
	isInRules := slices.ContainsFunc(in.Policies.StatementsOn(w.Upstream), func(c policy.WrittenClause) bool {
		return slices.Contains(who.holders(), c.Holder)
	})
	switch {
	case w.User != "" && !isKnownUser:
		return "no known person has the id " + w.User
	case w.Group != "" && who.Doubt != "" && !isInRules:
		return "no member of " + who.Description + " is known"
	case w.Role != "" && !in.isKnownRole(w.Role) && !isInRules:
		return "there is no role " + w.Role
	}
	return in.describeUnknownTool(w.Upstream, w.Tool)
}

func (in Inspector) isKnownRole(name string) bool {
	for agent := range in.View.Agents() {
		if slices.Contains(agent.Roles, name) {
			return true
		}
	}
	_, exists := in.View.Role(name)
	return exists
}

// describeUnknownTool says that a name or pattern matches no tool, or returns "". If the upstream has listed no tools, their names cannot
// be checked, and the change gets a note about that.
func (in Inspector) describeUnknownTool(upstream, tool string) string {
	tools := slices.Collect(in.View.Tools(upstream))
	isMeant := func(t *raftfsm.Tool) bool { return toolname.Match(tool, t.Name) }
	if tool != "" && len(tools) > 0 && !slices.ContainsFunc(tools, isMeant) {
		return upstream + " has listed no tool that matches " + tool
	}
	return ""
}

// withoutPermits plans the edits of the policies that name the party.
func (in Inspector) withoutPermits(w wire.Withdrawal, who Party, keepApprovals bool) (Plan, error) {
	p := Plan{Method: wire.MethodOnly, party: who, target: targetOf(w)}
	if w.Exception {
		return p, nil
	}
	statements := in.Policies.StatementsOn(w.Upstream)
	isKept := func(r manifest.Rule) bool {
		return (keepApprovals && r.Approval != nil) || (w.Rule != "" && digestOf(r) != w.Rule)
	}
	for stored := range in.View.Policies() {
		if stored.Shadow || (w.Policy != "" && w.Policy != stored.Name) || !in.mayEdit(manifest.KindPolicy, stored.Name) {
			continue
		}
		if len(stored.Rules) > 0 || w.Rule != "" {
			p.removeRules(stored, isKept)
		} else if err := p.removeStatements(stored, statements); err != nil {
			return p, fmt.Errorf("edit policy %s: %w", stored.Name, err)
		}
	}
	if edited := p.policies(); len(edited) > 0 {
		p.preview.Summary = fmt.Sprintf("The permit of %s for %s is removed from %s. ", who.Description, p.target, describePolicies(edited))
	}
	in.warnOfRestoredPermits(&p)
	return p, nil
}

// removeRules takes the party out of the allow rules of a policy.
func (p *Plan) removeRules(stored *raftfsm.Policy, isKept func(manifest.Rule) bool) {
	document, isChanged := documentOf(stored), false
	var left []manifest.Rule
	for _, r := range document.Spec.Allow {
		kept, removed := cut(r, p.party.holders(), p.target.covers)
		if len(removed) == 0 || isKept(r) {
			left = append(left, r)
			continue
		}
		left, isChanged = append(left, kept...), true
		if r.Approval != nil {
			p.approvals = append(p.approvals, stored.Name)
			addRemark(&p.preview, "Calls that other rules permit will no longer wait for the approval of policy "+stored.Name+".")
		}
	}
	if isChanged {
		document.Spec.Allow = left
		p.write(document)
	}
}

// removeStatements removes the Cedar permits whose scope has only the party and only items of the target.
func (p *Plan) removeStatements(stored *raftfsm.Policy, statements []policy.WrittenClause) (err error) {
	var positions []int
	for _, c := range statements {
		isCovered := p.target.covers(c.Scope, false) || (c.IsOfTools && p.target.covers(c.Scope, true))
		if c.Policy == stored.Name && c.Effect == policytext.EffectPermit && slices.Contains(p.party.holders(), c.Holder) && isCovered {
			positions = append(positions, c.Statement)
		}
	}
	if len(positions) > 0 {
		document := documentOf(stored)
		document.Spec.Cedar, err = policy.WithoutStatements(stored.Cedar, positions)
		p.write(document)
	}
	return err
}

// mayStillUse reports whether a permit for the target applies to an agent or user, or could as soon as more is known about the user.
// Otherwise somebody who is on holiday would get their group's access back at the next sign-in.
func (in Inspector) mayStillUse(p Plan) bool {
	s := in.subject(p.party.Grantee)
	if len(in.permitsOf(s, p.target)) > 0 {
		return true
	}
	isShared := func(c policytext.Clause) bool {
		return !strings.HasPrefix(c.Holder, "agent ") && !strings.HasPrefix(c.Holder, "user ")
	}
	isUncertain := s.survey.DependsOnUnknownGroups() || s.survey.UnknownFact() != "" || s.request.Doubts.MayBeConfirmed()
	return isUncertain && slices.ContainsFunc(in.Policies.PermitsOn(p.target.upstream, in.Now), isShared)
}

func (in Inspector) explainEmptyRemoval(w wire.Withdrawal, p Plan) error {
	who := p.party.Description
	permits := in.permitsOf(in.standIn(p.party, ""), p.target)
	switch {
	case w.Policy+w.Rule != "":
		return refusef("nothing was removed, because policy %s was changed meanwhile or has no such rule: look at the rules again", w.Policy)
	case in.Team != nil:
		return refusef("nothing was removed, because no rule of team %s gives just %s to %s: remove a wider rule and give again what should "+
			"stay, or ask an administrator for an exception", in.Team.Name, p.target, who)
	case len(permits) == 0 && p.party.Doubt != "":
		return refusef("no rule gives %s to %s. %s", p.target, who, p.party.Doubt)
	case len(permits) > 0:
		return refusef("nothing was removed, because %s has %s through a wider rule, in %s: remove that access and give again what should "+
			"stay, or add an exception (--exception)", who, p.target, describePolicies(permits))
	}
	if permits := in.permitsOfMembers(p); len(permits) > 0 {
		return refusef("nothing was removed, because no rule gives %s to %s itself. Members have it through %s: remove that access, or "+
			"add an exception (--exception)", p.target, who, describePolicies(permits))
	}
	return refusef("no rule gives %s to %s, so there is nothing to remove", p.target, who)
}

// permitsOfMembers names the policies that permit a part of the target to any known member of the party.
func (in Inspector) permitsOfMembers(p Plan) (names []string) {
	examined := map[string]bool{}
	for g := range in.grantees(true, true) {
		s := in.subject(g)
		if audience := s.audience(p.target.upstream); in.includes(p.party, s) && !s.isBarred && !examined[audience] {
			examined[audience] = true
			names = sortedSet(append(names, in.permitsOf(s, p.target)...))
		}
	}
	return names
}
