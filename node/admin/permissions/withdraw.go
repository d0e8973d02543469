package permissions

import (
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func targetOf(w wire.Withdrawal) target {
	if w.Tool == "" {
		return target{upstream: w.Upstream, tools: []string{"*"}, others: []string{"*"}}
	}
	return target{upstream: w.Upstream, tools: []string{w.Tool}}
}

// Plan plans a withdrawal by MethodEdit or MethodForbid. It finds all permits behind the access, because removing only one of them would
// change nothing.
func (in Inspector) Plan(w wire.Withdrawal) (Plan, error) {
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
	plan := Plan{Method: wire.MethodEdit, party: Party{Holder: w.Holder}}
	for stored := range in.View.Policies() {
		if clauses := permits[stored.Name]; clauses != nil {
			if err := plan.edit(w, stored, clauses); err != nil {
				return Plan{}, fmt.Errorf("edit policy %s: %w", stored.Name, err)
			}
		}
	}
	if w.Method == wire.MethodForbid || (w.Method == "" && slices.ContainsFunc(plan.removed, excessOver(w))) {
		exception, _ := in.exception(w, plan.party)
		return Plan{Method: wire.MethodForbid, party: plan.party, Put: []*manifest.Policy{exception}, removed: []string{w.Target()}}, nil
	}
	return plan, nil
}

// excessOver returns a test for the patterns that cover more than the withdrawal asks for.
func excessOver(w wire.Withdrawal) func(pattern string) bool {
	return func(pattern string) bool {
		upstream, name, _ := toolname.Split(pattern)
		return upstream != w.Upstream || (w.Tool != "" && toolname.IsPattern(name))
	}
}

func (p *Plan) edit(w wire.Withdrawal, stored *raftfsm.Policy, permits []policytext.Clause) (err error) {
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
			left, removed := cut(r, holders, overlapWith(w))
			rules, p.removed = append(rules, left...), append(p.removed, removed...)
		}
		spec.Allow = rules
	}
	p.write(document)
	return err
}

// overlapWith returns the itemTest for entries that stand for any part of the withdrawal.
func overlapWith(w wire.Withdrawal) itemTest {
	return func(id string, isTool bool) bool {
		if w.Tool == "" {
			return toolname.SelectsUpstream(id, w.Upstream)
		}
		return isTool && toolname.Selects(id, w.Upstream, w.Tool)
	}
}
