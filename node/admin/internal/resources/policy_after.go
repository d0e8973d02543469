package resources

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// lacksAfter reports whether a document has rules, but none with the `after` that the stored policy has. A client of 0.7.0 drops that field
// when it reads a policy. The translation that it sends back must then stay, so that CompilePolicy refuses the write.
func lacksAfter(d *manifest.Policy, stored *raftfsm.Policy) bool {
	return stored.HasAfter() && !slices.ContainsFunc(d.Spec.Deny, func(r manifest.Rule) bool { return r.After != nil })
}

// noteNewAfter tells the author which earlier calls the gateway begins to remember with a policy, or returns nil.
func noteNewAfter(v raftfsm.View, next *raftfsm.Policy) []string {
	var known, added []string
	if stored, exists := v.Policy(next.Name); exists {
		known = itemsInAfter(stored)
	}
	for _, id := range itemsInAfter(next) {
		if !slices.Contains(known, id) && !slices.Contains(added, id) {
			added = append(added, id)
		}
	}
	if added == nil {
		return nil
	}
	return []string{"the policy knows only the uses of " + strings.Join(added, ", ") + " from the time that it is applied, " +
		"unless another rule remembers them already"}
}

func itemsInAfter(p *raftfsm.Policy) (ids []string) {
	for _, r := range p.Rules {
		if r.After != nil {
			ids = append(ids, r.After.Items()...)
		}
	}
	return ids
}
