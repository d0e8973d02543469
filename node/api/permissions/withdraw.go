package permissions

import (
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The methods of a Withdrawal.
const (
	MethodOnly   = "only"   // change nobody else's access: see Remove
	MethodEdit   = "edit"   // remove the permits from their policies
	MethodForbid = "forbid" // keep the permits, and add a policy that forbids the grantee
)

// Withdrawal takes a tool, or a whole upstream, away from a holder. Only MethodOnly accepts more than an agent or a user.
type Withdrawal struct {
	Holder
	Upstream string `json:"upstream" minLength:"1" maxLength:"31"`
	Tool     string `json:"tool,omitempty" maxLength:"512" doc:"The default is everything on the upstream. With only, * is a wildcard."`
	Method   string `json:"method,omitempty" enum:"edit,forbid,only" doc:"The default is edit, unless the permits cover other items too."`
	Policy   string `json:"policy,omitempty" maxLength:"63" doc:"With only: change just this policy, and add no exception."`
	Rule     string `json:"rule,omitempty" maxLength:"64" doc:"With policy: change just the rule that has this digest in the list of rules."`

	AllowUnknown bool `json:"allowUnknown,omitempty" doc:"With only: add an exception even if the caller or the tool is not known yet."`
	Exception    bool `json:"exception,omitempty" doc:"With only: add an exception, and edit no permit."`
}

// Target returns UPSTREAM/TOOL, or UPSTREAM/* for the whole upstream.
func (w Withdrawal) Target() string {
	if w.Tool == "" {
		return w.Upstream + "/*"
	}
	return w.Upstream + "/" + w.Tool
}

func (w Withdrawal) target() target {
	if w.Tool == "" {
		return target{upstream: w.Upstream, tools: []string{"*"}, others: []string{"*"}}
	}
	return target{upstream: w.Upstream, tools: []string{w.Tool}}
}

// Plan plans a withdrawal by MethodEdit or MethodForbid. It finds all permits behind the access, because removing only one of them would
// change nothing.
func (in Inspector) Plan(w Withdrawal) (Plan, error) {
	actions := []string{callTool, "prompts/get", "resources/read"}
	if w.Tool != "" {
		actions = actions[:1]
	}
	permits, survey := map[string][]policytext.Clause{}, in.subject(w.Grantee).survey
	for _, action := range actions {
		for _, c := range survey.Outlook(action, w.Upstream, w.Tool).Clauses {
			if c.Effect == policytext.EffectPermit {
				permits[c.Policy] = append(permits[c.Policy], c)
			}
		}
	}
	if len(permits) == 0 {
		return Plan{}, refusef("no policy permits %s to %s, so there is no access to remove", w.Target(), w.Grantee)
	}
	plan := Plan{Method: MethodEdit, party: Party{Holder: w.Holder}}
	for stored := range in.View.Policies() {
		if clauses := permits[stored.Name]; clauses != nil {
			if err := plan.edit(w, stored, clauses); err != nil {
				return Plan{}, fmt.Errorf("edit policy %s: %w", stored.Name, err)
			}
		}
	}
	if w.Method == MethodForbid || (w.Method == "" && slices.ContainsFunc(plan.removed, w.isExceededBy)) {
		exception, _ := in.exception(w, plan.party)
		return Plan{Method: MethodForbid, party: plan.party, Put: []*manifest.Policy{exception}, removed: []string{w.Target()}}, nil
	}
	return plan, nil
}

// isExceededBy reports whether a pattern covers more than the withdrawal asks for.
func (w Withdrawal) isExceededBy(pattern string) bool {
	upstream, name, _ := toolname.Split(pattern)
	return upstream != w.Upstream || (w.Tool != "" && toolname.IsPattern(name))
}

func (p *Plan) edit(w Withdrawal, stored *raftfsm.Policy, permits []policytext.Clause) (err error) {
	document := documentOf(stored)
	var positions []int
	var holders []string
	for _, c := range permits {
		positions, holders = append(positions, c.Statement), append(holders, c.Holder)
		if len(stored.Rules) == 0 {
			p.removed = append(p.removed, c.Scope)
		}
	}
	p.holders = append(p.holders, holders...)
	spec := &document.Spec
	if len(stored.Rules) == 0 {
		spec.Cedar, err = policy.WithoutStatements(spec.Cedar, positions)
	} else {
		var rules []manifest.Rule
		for _, r := range spec.Allow {
			left, removed := cut(r, holders, w.overlaps)
			rules, p.removed = append(rules, left...), append(p.removed, removed...)
		}
		spec.Allow = rules
	}
	p.write(document)
	return err
}

// overlaps is the itemTest for entries that stand for any part of the withdrawal.
func (w Withdrawal) overlaps(id string, isTool bool) bool {
	if w.Tool == "" {
		return toolname.SelectsUpstream(id, w.Upstream)
	}
	return isTool && toolname.Selects(id, w.Upstream, w.Tool)
}
