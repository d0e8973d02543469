package resources

import (
	"slices"
	"sync"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// warnOfReleasedTools names the waiting tools that a change releases by dropping a restriction instead of moving it to a new name. A rule
// for a tool that has gone looks safe to remove, although it is what holds back the renamed tool.
func (p *changePlan) warnOfReleasedTools() (warnings []string) {
	if len(p.steps) == 0 {
		return nil
	}
	after, now := p.draft.Read(), p.api.Clock()
	versions := sync.OnceValues(func() (policy.Version, policy.Version) {
		current, _ := p.api.Policies.Current()
		return current.At(p.before), current.At(after)
	})
	for u := range p.before.Upstreams() {
		tools := slices.DeleteFunc(slices.Collect(p.before.Tools(u.Name)), func(t *raftfsm.Tool) bool { return len(t.ListedWithout) == 0 })
		next, exists := after.Upstream(u.Name)
		if !exists || len(tools) == 0 {
			continue
		}
		oldPolicies, newPolicies := versions()
		old, review := oldPolicies.Review(p.before, u, now), newPolicies.Review(after, next, now)
		off := policy.FindOffTools(after, now)
		isMoved := func(h policy.Hold) bool {
			return slices.ContainsFunc(tools, func(t *raftfsm.Tool) bool {
				hasOwnSwitch := h.IsSwitch && off.Has(u.Name, t.Name) // a switch is moved by writing another policy
				return slices.Contains(t.ListedWithout, h.Missing) && (review.IsNamedBy(h.Restriction, t.Name) || hasOwnSwitch)
			})
		}
		var released []string
		var dropped policy.Holds
		for _, t := range tools {
			holds := slices.DeleteFunc(old.HoldsOf(t), isMoved)
			if len(holds) > 0 && len(review.HoldsOf(t)) == 0 && !off.Has(u.Name, t.Name) {
				released = append(released, t.Name)
				dropped = holds
			}
		}
		if len(released) > 0 {
			warnings = append(warnings, "upstream/"+u.Name+": everybody with access can then call "+wire.ShortList(released)+
				" without review, although "+dropped.Reason()+": give the restriction the new name, or first run `sallyport tool approve`")
		}
	}
	return warnings
}
