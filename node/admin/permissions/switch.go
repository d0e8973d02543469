package permissions

import (
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Switch plans to write or delete a policy that denies a tool to everyone. The switch is a policy, because lists, previews and rollback
// follow policies already, and because applying the upstream's file would overwrite a field there.
func (in Inspector) Switch(s wire.ToolSwitch) (Plan, error) {
	s.Tool = policy.FullToolName(in.View, s.Upstream, s.Tool)
	p := Plan{party: Party{Description: "everyone"}, target: target{upstream: s.Upstream, tools: []string{s.Tool}}}
	if s.State == wire.SwitchOn {
		return in.switchOn(s, p)
	}
	return in.switchOff(s, p)
}

// policiesOfSwitch compares names too, because an equal policy that somebody has written may be meant to last.
func (in Inspector) policiesOfSwitch(s wire.ToolSwitch) (found []*raftfsm.Policy) {
	text := policy.SwitchCedar(s.Upstream, s.Tool)
	for stored := range in.View.Policies() {
		if policy.IsNameOfSwitch(stored.Name) && stored.Cedar == text && !stored.Shadow {
			found = append(found, stored)
		}
	}
	return found
}

// switchOff succeeds for a tool that is off already, because two people may respond to the same incident.
func (in Inspector) switchOff(s wire.ToolSwitch, p Plan) (Plan, error) {
	document := documentOf(&raftfsm.Policy{Name: in.newName(manifest.KindPolicy, policy.SwitchPrefix+s.Target(), s.Target())})
	if stored := in.policiesOfSwitch(s); len(stored) > 0 {
		document = documentOf(stored[0])
		addRemark(&p.preview, s.Target()+" was off already.")
	} else if problem := in.describeUnknownTool(s.Upstream, s.Tool); problem != "" && !s.AllowUnknown {
		return p, refusef("nothing was switched off, because %s: check the spelling, or deny it in advance (--allow-unknown)", problem)
	}
	switch {
	case in.View.Has(raftfsm.FeatureDenyEveryone):
		document.Spec = manifest.PolicySpec{Deny: p.target.rules(manifest.Rule{Everyone: true})}
	case toolname.IsPattern(s.Tool): // OffTools could not tell from the Cedar text which tools are off
		return p, refusef("nothing was switched off, because %s. Until then, name each tool", raftfsm.FeatureDenyEveryone.Refusal("a pattern"))
	default:
		document.Spec = manifest.PolicySpec{Cedar: policy.SwitchCedar(s.Upstream, s.Tool)}
	}
	in.writeDenial(&p, document)
	p.preview.Summary = fmt.Sprintf("Policy %s switches off %s, for all present and future callers.", document.Metadata.Name, p.target)
	addRemark(&p.preview, "Calls that are running will finish. To end them, stop all calls to the server (`sallyport revoke server "+
		s.Upstream+"`).")
	return p, nil
}

func (in Inspector) switchOn(s wire.ToolSwitch, p Plan) (Plan, error) {
	p.grant = &wire.Grant{} // so that the preview names the callers who stay denied
	for _, stored := range in.policiesOfSwitch(s) {
		p.Delete = append(p.Delete, stored.Name)
	}
	others := slices.DeleteFunc(in.forbidsOf(s), func(name string) bool { return slices.Contains(p.Delete, name) })
	switch {
	case len(p.Delete) == 0 && len(others) == 0:
		return p, refusef("nothing was changed, because %s is not switched off", s.Target())
	case len(p.Delete) == 0:
		return p, refusef("nothing was changed, because no switch is off for exactly %s. Other rules can deny it: edit or delete them in %s",
			s.Target(), describePolicies(others))
	case len(others) > 0:
		addCaveat(&p.preview, "Other rules that can deny "+s.Target()+" stay, in "+describePolicies(others)+".")
	}
	p.preview.Summary = fmt.Sprintf("Deleting %s switches on %s. No permit is added, so the other rules decide.",
		describePolicies(p.Delete), p.target)
	return p, nil
}

// forbidsOf names the policies that can deny the tools of a switch to any caller, including one who is not known yet.
func (in Inspector) forbidsOf(s wire.ToolSwitch) (names []string) {
	overlaps := func(id string) bool {
		return toolname.Selects(id, s.Upstream, s.Tool) || toolname.Match(s.Target(), id)
	}
	for _, c := range in.Policies.StatementsOn(s.Upstream) {
		stored, exists := in.View.Policy(c.Policy)
		if !exists || c.Effect != policytext.EffectForbid || hasEnded(c.End, in.Now) || !overlaps(c.Scope) {
			continue
		}
		// A rule with several tools has them in a condition, so its scope says too little.
		hasTool := slices.ContainsFunc(stored.Rules, func(r raftfsm.PolicyRule) bool {
			return !r.IsConditional() && slices.ContainsFunc(r.Tools, overlaps)
		})
		if hasTool || len(stored.Rules) == 0 {
			names = append(names, c.Policy)
		}
	}
	return names
}

func hasEnded(end, now time.Time) bool { return !end.IsZero() && !now.Before(end) }
