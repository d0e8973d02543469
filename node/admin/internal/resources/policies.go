package resources

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (a *API) policies() resource[manifest.Policy] {
	return resource[manifest.Policy]{
		kind:    manifest.KindPolicy,
		writers: route.Security,
		plan: func(_ context.Context, v raftfsm.View, d *manifest.Policy) (plan[manifest.Policy], error) {
			// A client that has read the policy and edited its rules sends back the translation of the stored rules.
			// A client of 0.5.0 sends only that for deny rules, which it does not know.
			if stored, ok := v.Policy(d.Metadata.Name); ok && len(stored.Rules) > 0 && stored.Cedar == d.Spec.Cedar {
				if len(d.Spec.Rules()) == 0 {
					d.Spec.Deny = manifest.PolicyOf(stored).Spec.Deny
				}
				if !lacksAfter(d, stored) {
					manifest.DropTranslation(d)
				}
			}
			next, found, invalid := CompilePolicy(v, d)
			p, err := planned(v, manifest.PolicyOf(&next), &raftfsm.PutPolicy{Time: a.Now(), Policy: next})
			found.Notes = append(found.Notes, noteNewAfter(v, &next)...)
			p.warnings = slices.Concat(found.Notes, found.Warnings)
			p.notes = found.Notes
			if p.command != nil || !hasTeams(v) {
				return p, cmp.Or(invalid, err, checkPolicyLevel(v, &next))
			}
			// The stored policy is in force either way, and a tool of another team may have changed its schema since.
			if invalid != nil {
				p.warnings = append(p.warnings, "the stored policy is no longer valid: "+invalid.Error())
			}
			p.notes = slices.Clone(p.warnings)
			return p, err
		},
		delete: func(name, _ string) raftfsm.Command { return &raftfsm.DeletePolicy{Name: name} },
	}
}

// checkPolicyLevel refuses the rules that must wait for an upgrade. Some show only in the Cedar text.
func checkPolicyLevel(v raftfsm.View, p *raftfsm.Policy) error {
	if !v.Has(raftfsm.FeatureDenyEveryone) && slices.ContainsFunc(p.Rules, func(r raftfsm.PolicyRule) bool { return r.Everyone }) {
		return huma.Error409Conflict(raftfsm.FeatureDenyEveryone.Refusal("a rule that denies everyone") +
			". Until then, use `sallyport tool off`")
	}
	if !v.Has(raftfsm.FeatureEarlierCalls) && p.HasAfter() {
		return needsUpgrade(raftfsm.FeatureEarlierCalls, "a rule with after")
	}
	if !v.Has(raftfsm.FeatureDenyUnless) && slices.ContainsFunc(p.Rules, func(r raftfsm.PolicyRule) bool { return len(r.Unless) > 0 }) {
		return needsUpgrade(raftfsm.FeatureDenyUnless, "a deny rule with unless")
	}
	if !v.Has(raftfsm.FeatureWorkloads) && policy.ReadsClaims(p.Cedar) {
		return needsUpgrade(raftfsm.FeatureWorkloads, "a rule on a workload's claims")
	}
	if !v.Has(raftfsm.FeatureDenyRules) && p.HasDenyRules() {
		return needsUpgrade(raftfsm.FeatureDenyRules, "a deny rule")
	}
	if !v.Has(raftfsm.FeatureRulesForEveryone) && policy.NamesProvider(p.Cedar) {
		return needsUpgrade(raftfsm.FeatureRulesForEveryone, "a rule that names everyone at a provider")
	}
	return nil
}

// checkEveryoneAt refuses the write of an identity provider if the rules for everyone there do not fit it. v is the result of the whole
// change, which may correct those rules too.
func checkEveryoneAt(v raftfsm.View, name string) error {
	provider, exists := v.IdentityProvider(name)
	if !exists {
		return nil
	}
	for p := range v.Policies() {
		for _, rule := range p.Rules {
			if rule.Deny || !slices.Contains(rule.EveryoneAt, name) {
				continue
			}
			if problem := manifest.EveryoneProblem(provider, rule.HostedDomain); problem != "" {
				return manifest.Problems{{Pointer: "/spec", Message: "does not fit policy " + p.Name + ", which permits everyone here: " + problem}}
			}
		}
	}
	return nil
}

// CompilePolicy returns the stored form of a policy, with its rules translated to Cedar and the Cedar text checked against v. The error is
// a manifest.Problems.
func CompilePolicy(v raftfsm.View, d *manifest.Policy) (next raftfsm.Policy, found policy.Findings, err error) {
	next = d.Record()
	if problems := manifest.EveryoneProblems(v, &next); len(problems) > 0 {
		return next, found, problems
	}
	for i, rule := range next.Rules {
		next.Rules[i].Tools = withFullToolNames(v, rule.Tools)
		if rule.After != nil {
			rule.After.Tools = withFullToolNames(v, rule.After.Tools)
		}
	}
	if !next.HasAfter() && policy.HasAfterAnnotation(next.Cedar) {
		return next, found, manifest.Problems{{Pointer: "/spec/cedar", Message: "is the translation of a deny rule with after, which the " +
			"policy lacks: get the policy again with a client of 0.8.0 or later, because older ones drop after. To remove after on purpose, " +
			"remove this text too"}}
	}
	if len(next.Rules) > 0 {
		written := policy.RulesToCedar(next.Rules)
		if next.Cedar != "" && next.Cedar != written {
			rules := manifest.Problem{Pointer: d.Spec.RulesPointer()}.Field()
			return next, found, manifest.Problems{{
				Pointer: "/spec/cedar", Message: "differs from the translation of " + rules + ": remove one of the two",
			}}
		}
		next.Cedar = written
	}
	if found, err = policy.Validate(v, next.Name, next.Cedar); err != nil {
		if len(next.Rules) > 0 {
			pointer, problem := policy.ExplainRules(v, next.Rules)
			return next, found, manifest.Problems{{Pointer: d.Spec.RulesPointer() + pointer, Message: problem}}
		}
		return next, found, manifest.Problems{{Pointer: "/spec/cedar", Message: err.Error()}}
	}
	return next, found, nil
}

func withFullToolNames(v raftfsm.View, ids []string) []string {
	full := slices.Clone(ids)
	for i, id := range ids {
		upstream, tool, _ := strings.Cut(id, "/")
		full[i] = raftfsm.ToolID(upstream, policy.FullToolName(v, upstream, tool))
	}
	return full
}
