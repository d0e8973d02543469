package references

import (
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// MarkEnded sets the problem of each rule whose end has passed, so that the rule is not taken for access that the group still has.
func (x *GroupRules) MarkEnded(rules []wire.GroupRule, now time.Time) {
	for i, rule := range rules {
		p, ok := x.view.Policy(rule.Name)
		if !ok || rule.Kind != manifest.KindPolicy {
			continue
		}
		spec := manifest.PolicyOf(p).Spec
		for n, stored := range spec.Rules() {
			end := stored.End()
			if !end.IsZero() && !now.Before(end) && rule.Pointer == fmt.Sprint(spec.RulesPointer(), "/", n, "/groups") {
				rules[i].Problem = "this rule has ended and has no effect: remove it, or set a later end"
			}
		}
	}
}
