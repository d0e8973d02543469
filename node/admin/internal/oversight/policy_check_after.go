package oversight

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// assumedMarks converts the earlier calls of a policy check. An unknown server is an error, or else a typo would pass as a harmless call.
func assumedMarks(v raftfsm.View, calls []manifest.EarlierCall, now time.Time) (marks []raftfsm.CallMark, _ error) {
	for i, call := range calls {
		at := fmt.Sprint("/after/", i)
		if problems := call.Validate(at); problems != nil {
			return nil, route.Invalid(problems)
		}
		for _, mark := range call.Marks(now) {
			if _, exists := v.Upstream(mark.Item.Upstream); !exists {
				return nil, route.Invalid(manifest.Problems{{Pointer: at, Message: "names no server: there is no " + mark.Item.Upstream}})
			}
			if call.Tool != "" {
				mark.Item.Name = policy.FullToolName(v, mark.Item.Upstream, mark.Item.Name)
			}
			marks = append(marks, mark)
		}
	}
	return marks, nil
}

// explainEarlierCalls adds the call that has set off a rule with `after`, and the rules that another call would set off.
func explainEarlierCalls(out *wire.PolicyDecision, d policy.Decision) {
	if earlier := d.EarlierCall(); earlier != nil {
		out.After = earlier.Item.String()
		out.Causes = append(slices.Clip(out.Causes), "the rule applies "+earlier.Explain())
	}
	if !d.AwaitsMarks() {
		return
	}
	for _, rule := range d.Guarding.Idle {
		name, _, _ := strings.Cut(rule.Policy, "#")
		if cause := "policy " + name + " restricts this call " + policytext.DescribeAfter(rule.After); !slices.Contains(out.Causes, cause) {
			out.Causes = append(slices.Clip(out.Causes), cause)
		}
	}
}
