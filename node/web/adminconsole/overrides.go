package adminconsole

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// overridesOf reads which limits and end dates of the policies wider permits defeat, by policy.
func (q *request) overridesOf(policies ...*manifest.Policy) (map[string][]wire.Override, error) {
	var names []string
	for _, p := range policies {
		if slices.ContainsFunc(p.Spec.Allow, func(r manifest.Rule) bool { return len(r.Arguments)+len(r.Claims) > 0 || r.Until != "" }) {
			names = append(names, p.Metadata.Name)
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	list, err := q.api.Overrides(q.ctx, names...)
	byPolicy := map[string][]wire.Override{}
	for _, o := range list {
		byPolicy[o.Policy] = append(byPolicy[o.Policy], o)
	}
	return byPolicy, err
}

// ExceptionForLimits returns the link to a form that has a policy's defeated limits as deny rules. It is "" if there are none, or if the
// reader could not send the form.
func (q *request) ExceptionForLimits(r manifest.Resource, overrides []wire.Override) string {
	p, isPolicy := r.(*manifest.Policy)
	if !isPolicy || q.team != nil {
		return ""
	}
	var rules []manifest.Rule
	for n, rule := range p.Spec.Allow {
		isDefeated := slices.ContainsFunc(overrides, func(o wire.Override) bool { return o.Rule == n && o.IsOfLimits() })
		if isDefeated && !hasAlternative(p.Spec.Allow, n) {
			exception := manifest.Rule{
				Agents: rule.Agents, Roles: rule.Roles, Groups: rule.Groups, Users: rule.Users, EveryoneAt: rule.EveryoneAt,
				Tools: rule.Tools, Unless: rule.Arguments, UnlessClaims: rule.Claims, Until: rule.Until,
			}
			if len(rule.Arguments) == 0 { // unlike a limit on arguments, one on claims also covers prompts and resources
				exception.Prompts = rule.Prompts
				exception.Resources = rule.Resources
			}
			rules = append(rules, exception)
		}
	}
	if len(rules) == 0 {
		return ""
	}
	text, _ := json.Marshal(rules) // cannot fail: the rules were decoded from JSON
	return q.OfferedSection("deny", manifest.KindPolicy, "", "new", fmt.Sprintf("%.57s-limit", p.Metadata.Name), "rules", string(text))
}

// hasAlternative reports whether another rule permits other arguments to a caller and tool of rule n. A call must meet every deny rule,
// so alternatives cannot be written as exceptions.
func hasAlternative(rules []manifest.Rule, n int) bool {
	callers := func(r manifest.Rule) []string {
		return slices.Concat(r.Agents, r.Roles, r.Groups, r.Users, r.EveryoneAt)
	}
	share := func(a, b []string) bool { return len(difference(a, b)) < len(a) }
	for i, other := range rules {
		hasLimits := len(other.Arguments)+len(other.Claims) > 0
		if i != n && hasLimits && share(other.Tools, rules[n].Tools) && share(callers(other), callers(rules[n])) {
			return true
		}
	}
	return false
}

// ExceptionInsteadOf is ExceptionForLimits for a policy that is not applied yet, and that following the link discards. A policy with an
// approval or other rules must be applied first, because the exception would lack those.
func (q *request) ExceptionInsteadOf(r manifest.Resource, overrides []wire.Override) string {
	if p, ok := r.(*manifest.Policy); !ok || len(p.Spec.Allow) != 1 || p.Spec.Allow[0].Approval != nil {
		return ""
	}
	return q.ExceptionForLimits(r, overrides)
}

// suggestExceptions fills in the form that ExceptionForLimits leads to.
func (q *request) suggestExceptions(p *manifest.Policy) error {
	if text := q.Value("rules"); text != "" && json.Unmarshal([]byte(text), &p.Spec.Deny) != nil {
		return invalid("This link is incomplete. Open the policy, and follow the link there.")
	}
	return nil
}
