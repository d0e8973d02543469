package resources

import (
	"context"
	"fmt"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/permissions"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Rules refer to resources by name, so a new resource would get the permits of a deleted one. A deletion by name therefore removes the
// permits that no file has, and a creation announces those that are left.

func isNamedInRules(k manifest.Kind) bool {
	return slices.Contains([]manifest.Kind{manifest.KindUpstream, manifest.KindAgent, manifest.KindRole, manifest.KindIdentityProvider}, k)
}

// removePermitsOfDeleted adds the steps that take the deleted names out of policies.
//
// These steps need no authority beyond that for the deletion, because they remove only permits that can no longer match. They are not
// among the plan's edits, because clients expect exactly one result for each deletion.
func (p *changePlan) removePermitsOfDeleted(ctx context.Context) error {
	var deleted []permissions.Name
	isRequested := map[wire.ResourceName]bool{}
	for _, e := range p.edits {
		isRequested[e.ResourceName] = true
		if e.Outcome == wire.Deleted && isNamedInRules(e.Kind) {
			deleted = append(deleted, permissions.Name(e.ResourceName))
		}
	}
	if len(deleted) == 0 {
		return nil
	}
	// A policy that lost its mark would lose its approvals to the next prune.
	canKeepMarks := p.isByHand || p.before.Has(raftfsm.FeatureRestrictionsByHand)
	stepsFor := map[permissions.Name][]*edit{}
	inspector := permissions.Inspector{View: p.draft.Read()}
	for _, cleanup := range inspector.CleanUpAfter(deleted) {
		step := p.newImpliedStep(cleanup.Policy)
		if isRequested[step.ResourceName] || (step.Outcome == wire.Changed && !canKeepMarks) {
			continue
		}
		if err := p.try(step); err != nil {
			return fmt.Errorf("remove deleted names from %s: %w", step.ResourceName, err)
		}
		for name := range cleanup.Removed {
			stepsFor[name] = append(stepsFor[name], step)
		}
	}
	for _, e := range p.edits {
		if steps := stepsFor[permissions.Name(e.ResourceName)]; len(steps) > 0 {
			e.addNotes(p.describeImpliedSteps(route.Caller(ctx), steps))
		}
	}
	return nil
}

// newImpliedStep does not validate the policy's remaining rules. One that no longer fits its tool must not prevent the deletion.
func (p *changePlan) newImpliedStep(left *manifest.Policy) *edit {
	e := &edit{isImplied: true}
	e.ResourceName = wire.ResourceName{Kind: manifest.KindPolicy, Name: left.Metadata.Name}
	_, e.version = e.Kind.Info().Find(p.before, e.Name)
	record := left.Record()
	if len(record.Rules) == 0 {
		e.Outcome = wire.Deleted
		e.command = &raftfsm.DeletePolicy{Name: e.Name}
		return e
	}
	record.Cedar = policy.RulesToCedar(record.Rules)
	e.Outcome = wire.Changed
	e.command = &raftfsm.PutPolicy{Time: p.api.Now(), Policy: record}
	return e
}

func (p *changePlan) describeImpliedSteps(who route.Principal, steps []*edit) string {
	var policies []string
	controlsAll := true
	for _, e := range steps {
		policies = append(policies, fmt.Sprintf("%s is %s", e.ResourceName, e.Outcome))
		controlsAll = controlsAll && manifest.Controls(p.before, who.TeamIn(p.before), e.Kind, e.Name)
	}
	text := "its permits go with it: " + wire.ShortList(policies)
	if !controlsAll && !route.Security.Permits(who.Role) {
		text += "; a rollback gives that access again, and so needs the role " + route.RoleList(route.Security)
	}
	return text
}

// noteExistingAccess says what access each created item has. It leaves out the policies that the same change creates, which their author
// knows. It adds notes and not warnings, because pipelines create resources under existing roles and patterns on purpose.
func (p *changePlan) noteExistingAccess(items []wire.ChangedResource) {
	var created []permissions.Name
	draft := p.draft.Read().Draft()
	for _, item := range items {
		if item.Outcome != wire.Created {
			continue
		}
		if isNamedInRules(item.Kind) {
			created = append(created, permissions.Name(item.ResourceName))
		} else if item.Kind == manifest.KindPolicy {
			_ = draft.Apply(&raftfsm.DeletePolicy{Name: item.Name}) // it fails only if the policy is gone already
		}
	}
	if len(created) == 0 {
		return
	}
	v := draft.Read()
	current, _ := p.api.Policies.Current()
	texts := permissions.Inspector{View: v, Policies: current.At(v), Now: p.api.Clock()}.DescribeExistingAccess(created)
	for i := range items {
		item := &items[i]
		if text, hasAccess := texts[permissions.Name(item.ResourceName)]; hasAccess {
			item.Warnings = append(item.Warnings, text)
			item.Notes = append(item.Notes, text)
		}
	}
}

// explainLeftoverMember returns the error for removing the access of a deleted agent that roles still list. It returns nil for any other
// agent, and for a team, which must not learn of other teams' roles.
func explainLeftoverMember(ctx context.Context, v raftfsm.View, agent string) error {
	if _, exists := v.Agent(agent); exists || agent == raftfsm.AgentInteractive || route.Caller(ctx).Role == wire.RoleTeam {
		return nil
	}
	var commands []string
	for r := range v.Roles() {
		if slices.Contains(r.Agents, agent) {
			commands = append(commands, fmt.Sprintf("`sallyport set role %s agents-=%s`", r.Name, agent))
		}
	}
	if len(commands) == 0 {
		return nil
	}
	return huma.Error404NotFound(fmt.Sprintf("there is no agent %q, but a new agent of that name would get the roles that still list it: "+
		"to remove the name, run %s", agent, wire.ShortList(commands)))
}
