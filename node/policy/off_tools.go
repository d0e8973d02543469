package policy

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// SwitchPrefix begins the name of each policy that is written by switching a tool off.
const SwitchPrefix = "off-"

var switchName = regexp.MustCompile(`^` + SwitchPrefix + `(.*-)?[0-9a-f]{6}$`)

// IsNameOfSwitch reports whether a policy has a name that was generated for a switch.
func IsNameOfSwitch(name string) bool { return switchName.MatchString(name) }

// SwitchCedar returns the text of the policy that switches a tool off. It is the same whether that is stored as a rule or as Cedar.
func SwitchCedar(upstream, tool string) string {
	return RulesToCedar([]raftfsm.PolicyRule{{Deny: true, Everyone: true, Tools: []string{raftfsm.ToolID(upstream, tool)}}})
}

// OffTools holds the tools that a switch or a deny rule takes from everyone.
type OffTools struct {
	ids   []string // names and patterns
	cedar []string // the switches that were written before FeatureDenyEveryone
}

// FindOffTools reads the policies once, for a list of any number of tools.
func FindOffTools(v raftfsm.View, now time.Time) (off OffTools) {
	for stored := range v.Policies() {
		off.add(stored, now)
	}
	return off
}

func (o *OffTools) add(stored *raftfsm.Policy, now time.Time) {
	if stored.Shadow {
		return
	}
	if len(stored.Rules) == 0 && IsNameOfSwitch(stored.Name) {
		o.cedar = append(o.cedar, stored.Cedar)
	}
	for _, r := range stored.Rules {
		if !r.Everyone || r.IsConditional() {
			continue
		}
		if end, _ := r.End(); r.Until == "" || now.Before(end) {
			o.ids = append(o.ids, r.Tools...)
		}
	}
}

// Has reports whether a tool is off.
func (o *OffTools) Has(upstream, tool string) bool {
	if len(o.cedar) > 0 && slices.Contains(o.cedar, SwitchCedar(upstream, tool)) {
		return true
	}
	return slices.ContainsFunc(o.ids, func(id string) bool {
		upstreamPattern, toolPattern, _ := strings.Cut(id, "/")
		return toolname.Match(upstreamPattern, upstream) && toolname.Match(toolPattern, tool)
	})
}

// IsToolOff reports whether r was denied because its tool is off. It reads only the deciding policies, so that denials stay cheap.
func (d Decision) IsToolOff(v raftfsm.View, r Request) bool {
	var off OffTools
	for _, id := range d.Policies {
		name, _, _ := strings.Cut(id, "#")
		if stored, ok := v.Policy(name); ok {
			off.add(stored, r.Time)
		}
	}
	return r.Action == actionCallTool && off.Has(r.Upstream, r.Item)
}
