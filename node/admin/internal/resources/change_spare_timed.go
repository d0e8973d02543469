package resources

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Access that is given by hand until a date is not meant for the files, and ends by itself. So a prune spares such rules until that date.

// timedRulesByHand returns the allow rules of a policy that were written by hand, and whose end has not come yet.
func timedRulesByHand(v raftfsm.View, name string, now time.Time) []manifest.Rule {
	stored, exists := v.Policy(name)
	if !exists || !stored.ByHand || stored.Shadow {
		return nil
	}
	rules := slices.DeleteFunc(manifest.PolicyOf(stored).Spec.Allow, func(r manifest.Rule) bool { return !r.End().After(now) })
	if len(rules) == 0 {
		return nil
	}
	replaced, isComplete := findVersionsReplacedByHand(v, wire.ResourceName{Kind: manifest.KindPolicy, Name: name})
	if !isComplete {
		return rules
	}
	// An edit by hand can split a rule of the files, so a part of one counts as the files' too.
	inFiles := replaced[len(replaced)-1].(*manifest.Policy).Spec.Allow
	return slices.DeleteFunc(rules, func(r manifest.Rule) bool {
		return slices.ContainsFunc(inFiles, func(other manifest.Rule) bool { return isPartOf(r, other) })
	})
}

// isPartOf reports whether a rule has the end of another, and only its callers and items.
func isPartOf(part, whole manifest.Rule) bool {
	names := func(r manifest.Rule) []string {
		return slices.Concat(r.Agents, r.Roles, r.Groups, r.Users, r.EveryoneAt, r.Items())
	}
	all := names(whole)
	return part.Until == whole.Until && !slices.ContainsFunc(names(part), func(name string) bool { return !slices.Contains(all, name) })
}

// neededByTimedRules returns the roles, agents and servers that a policy's timedRulesByHand name, and that no files ever had. The files
// may withdraw a resource of their own, and the access then ends with it.
func neededByTimedRules(v raftfsm.View, policy string, now time.Time) (needed []wire.ResourceName) {
	add := func(kind manifest.Kind, ids []string) {
		for _, id := range ids {
			name, _, _ := strings.Cut(id, "/")
			if resource := (wire.ResourceName{Kind: kind, Name: name}); isCreatedByHand(v, resource) {
				needed = append(needed, resource)
			}
		}
	}
	for _, rule := range timedRulesByHand(v, policy, now) {
		add(manifest.KindRole, rule.Roles)
		add(manifest.KindAgent, rule.Agents)
		add(manifest.KindUpstream, rule.Items())
	}
	return needed
}

func isCreatedByHand(v raftfsm.View, name wire.ResourceName) bool {
	if !isByHand(v, name) {
		return false
	}
	replaced, isComplete := findVersionsReplacedByHand(v, name)
	return isComplete && replaced[len(replaced)-1].Head().Metadata.Name == ""
}

// spareTimedRules spares a policy if it has timedRulesByHand.
func (e *edit) spareTimedRules(v raftfsm.View, now time.Time) {
	e.sparedRules = timedRulesByHand(v, e.Name, now)
	if len(e.sparedRules) > 0 {
		last := slices.MaxFunc(e.sparedRules, func(a, b manifest.Rule) int { return a.End().Compare(b.End()) })
		e.whySpared = "it has access that was given by hand until " + last.Until
	}
}

// pruneOtherRules adds the steps that remove from each policy with sparedRules the other rules that still give access.
func (p *changePlan) pruneOtherRules() error {
	for _, e := range p.edits {
		if !e.Spared || len(e.sparedRules) == 0 {
			continue
		}
		stored, _ := p.before.Policy(e.Name)
		left := manifest.Declared(manifest.PolicyOf(stored)).(*manifest.Policy)
		inForce := slices.DeleteFunc(left.Spec.Allow, func(r manifest.Rule) bool { return r.Until != "" && !r.End().After(p.api.Clock()) })
		others := len(inForce) - len(e.sparedRules)
		if others <= 0 {
			continue
		}
		left.Spec.Allow = e.sparedRules
		if err := p.try(p.newImpliedStep(left)); err != nil {
			return fmt.Errorf("prune the other rules of %s: %w", e.ResourceName, err)
		}
		e.addNotes("loses its " + wire.Count(others, "other rule"))
	}
	return nil
}
