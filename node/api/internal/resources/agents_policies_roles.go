package resources

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (a *API) agents() resource[manifest.Agent] {
	return resource[manifest.Agent]{
		kind:    manifest.KindAgent,
		writers: route.Operators,
		list: func(v raftfsm.View, p route.SearchPage) *wire.List[manifest.Agent] {
			agents := raftfsm.From[raftfsm.Agent](v, p.After)
			return route.SearchOf(p, agents, lookup.NameOfAgent, func(r *raftfsm.Agent) *manifest.Agent { return agentOf(v, r) })
		},
		find: func(v raftfsm.View, name string) (*manifest.Agent, uint64, bool) {
			r, ok := v.Agent(name)
			if !ok {
				return nil, 0, false
			}
			return agentOf(v, r), r.ModifyIndex, true
		},
		warnings: func(v raftfsm.View, d *manifest.Agent) (warnings []string) {
			next := d.Record()
			old, exists := v.Agent(next.Name)
			if exists && old.IsBlocked() && len(next.Clients) > 0 {
				warnings = append(warnings, "the agent has been revoked: its clients stay blocked until `sallyport admit agent "+next.Name+"`")
			}
			warnings = append(warnings, ownerWarnings(v, &next)...)
			if !exists {
				warnings = append(warnings, a.adviseSearch(v, &next)...)
			}
			if protectedAgent(v, &next) != "" {
				warnings = append(warnings, a.earlierAccessWarnings(v, next.Name)...)
			}
			return warnings
		},
		delete: func(name, by string) raftfsm.Command {
			return &raftfsm.DeleteAgent{Time: a.Now(), Name: name, RevocationID: route.NewID("rv"), By: by}
		},
		checkDelete: func(v raftfsm.View, name string) error {
			if r, ok := v.Agent(name); ok && len(r.Clients) > 0 {
				return huma.Error409Conflict("deleting agent " + name + " would let its clients act with the full rights of their users: " +
					"to block them, apply the agent without roles; to release them, apply it without spec.clients first")
			}
			return nil
		},
	}
}

func (a *API) policies() resource[manifest.Policy] {
	return resource[manifest.Policy]{
		kind:    manifest.KindPolicy,
		writers: route.Security,
		plan: func(_ context.Context, v raftfsm.View, d *manifest.Policy) (plan[manifest.Policy], error) {
			// A client that has read the policy and edited its rules sends back the translation of the stored rules.
			if stored, ok := v.Policy(d.Metadata.Name); ok && len(stored.Rules) > 0 && stored.Cedar == d.Spec.Cedar {
				manifest.DropTranslation(d)
			}
			next, found, invalid := CompilePolicy(v, d)
			p, err := planned(v, manifest.PolicyOf(&next), &raftfsm.PutPolicy{Time: a.Now(), Policy: next})
			p.warnings, p.notes = slices.Concat(found.Notes, found.Warnings), found.Notes
			if p.command != nil || !hasTeams(v) {
				return p, cmp.Or(invalid, err)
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

// CompilePolicy returns the stored form of a policy, with its rules translated to Cedar and the Cedar text checked against v. The error is
// a manifest.Problems.
func CompilePolicy(v raftfsm.View, d *manifest.Policy) (next raftfsm.Policy, found policy.Findings, err error) {
	next = d.Record()
	for i, rule := range next.Rules {
		next.Rules[i].Tools = slices.Clone(rule.Tools)
		for j, id := range rule.Tools {
			upstream, tool, _ := strings.Cut(id, "/")
			next.Rules[i].Tools[j] = raftfsm.ToolID(upstream, policy.FullToolName(v, upstream, tool))
		}
	}
	if len(next.Rules) > 0 {
		written := policy.RulesToCedar(next.Rules)
		if next.Cedar != "" && next.Cedar != written {
			return next, found, manifest.Problems{{
				Pointer: "/spec/cedar", Message: "differs from the translation of spec.allow: remove one of the two",
			}}
		}
		next.Cedar = written
	}
	if found, err = policy.Validate(v, next.Name, next.Cedar); err != nil {
		if len(next.Rules) > 0 {
			pointer, problem := policy.ExplainRules(v, next.Rules)
			return next, found, manifest.Problems{{Pointer: "/spec/allow" + pointer, Message: problem}}
		}
		return next, found, manifest.Problems{{Pointer: "/spec/cedar", Message: err.Error()}}
	}
	return next, found, nil
}

func (a *API) roles() resource[manifest.Role] {
	return resource[manifest.Role]{
		kind:    manifest.KindRole,
		writers: route.Security,
		plan: func(ctx context.Context, v raftfsm.View, d *manifest.Role) (p plan[manifest.Role], err error) {
			command := &raftfsm.PutRole{Time: a.Now(), Role: d.Record()}
			next, hook := &command.Role, webhook{secretID: raftfsm.RoleWebhookSecret(d.Metadata.Name)}
			if old, exists := v.Role(next.Name); exists {
				hook.generation = old.WebhookGeneration
			}
			next.WebhookGeneration, command.Webhook, err = hook.seal(ctx, a.Control, v, d.Spec.ApprovalWebhook)
			if err != nil {
				return p, err
			}
			p, err = planned(v, manifest.RoleOf(next), command)
			p.warnings = d.Warnings()
			if command.Webhook != nil {
				p.command, p.secretChanged = command, true
			}
			for agent := range v.Agents() {
				if protectedByRole(next, agent) {
					p.warnings = append(p.warnings, a.earlierAccessWarnings(v, agent.Name)...)
				}
			}
			return p, err
		},
		delete: func(name, _ string) raftfsm.Command { return &raftfsm.DeleteRole{Name: name} },
	}
}
