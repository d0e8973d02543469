package resources

import (
	"context"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
)

// answer describes the change. It may check the references of all stored resources, so do not call it for each of many edits.
func (p *changePlan) answer(ctx context.Context) *wire.ChangeAnswer {
	answer := &wire.ChangeAnswer{Revision: p.revision, Items: make([]wire.ChangedResource, len(p.edits))}
	written := map[wire.ResourceName]*wire.ChangedResource{}
	for i, e := range p.edits {
		written[e.ResourceName] = &answer.Items[i]
		answer.Items[i] = e.ChangedResource
		answer.Items[i].Destroys = e.Losses.Texts()
		answer.Items[i].NotRestored = append(e.describeUnrestoredLosses(), e.NotRestored...)
		answer.Items[i].Before, answer.Items[i].After = nil, nil
		if p.isDryRun {
			answer.Items[i].Before, answer.Items[i].After = withoutKeys(e.Kind, e.Before), withoutKeys(e.Kind, e.After)
		}
	}
	isWritten := func(k manifest.Kind, name string) bool { return written[wire.ResourceName{Kind: k, Name: name}] != nil }
	for _, w := range references.OfChange(ctx, p.before, p.draft.Read(), isWritten) {
		item := written[wire.ResourceName{Kind: w.Kind, Name: w.Name}]
		if item == nil {
			answer.Warnings = append(answer.Warnings, w.String())
			if w.IsNote || p.concernsOtherTeam(w) {
				answer.Notes = append(answer.Notes, w.String())
			}
			continue
		}
		item.Warnings = append(item.Warnings, w.Text())
		isExcused := item.Spared && p.concernsOwnFields(ctx, w) && !p.mayEscapeByRename(ctx, w)
		if w.IsNote || isExcused || (item.Outcome == wire.Unchanged && p.mayBeCausedByOthers(ctx, w)) {
			item.Notes = append(item.Notes, w.Text())
		}
	}
	answer.Warnings = append(answer.Warnings, p.warnOfReleasedTools()...)
	p.noteExistingAccess(answer.Items)
	p.noteOverrides(ctx, answer, written)
	return answer
}

// concernsOwnFields reports whether a warning comes from checking its resource alone. The files lack a spared resource, and so cannot
// correct its fields. They can correct an agent whose tokens they let escape a spared guard.
func (p *changePlan) concernsOwnFields(ctx context.Context, w references.Warning) bool {
	after := p.draft.Read()
	stored, _ := w.Kind.Info().Find(after, w.Name)
	return stored != nil && slices.Contains(references.Of(ctx, after, stored), w)
}

// mayEscapeByRename reports whether a warning about a spared restriction is new, and the change may rename what the restriction names.
// Files rename a server or an agent by dropping it and adding another. A server is then recognized by its URL, but an agent is not.
func (p *changePlan) mayEscapeByRename(ctx context.Context, w references.Warning) bool {
	stored, _ := w.Kind.Info().Find(p.before, w.Name)
	if stored == nil || slices.Contains(references.Of(ctx, p.before, stored), w) {
		return false
	}
	addsAgent := slices.ContainsFunc(p.steps, func(e *edit) bool { return e.Kind == manifest.KindAgent && e.Outcome == wire.Created })
	return slices.ContainsFunc(p.steps, func(e *edit) bool {
		if e.Outcome != wire.Deleted {
			return false
		}
		return (e.Kind == manifest.KindAgent && addsAgent) ||
			(e.Kind == manifest.KindUpstream && findRenamedUpstream(p.before, p.draft.Read(), e.Name) != nil)
	})
}

// concernsOtherTeam reports whether a team's change gets a warning about a resource that only another team can correct.
func (p *changePlan) concernsOtherTeam(w references.Warning) bool {
	if len(p.edits) == 0 || p.edits[0].team == nil {
		return false
	}
	owner := manifest.Owner(p.before, w.Kind, w.Name)
	return owner != nil && owner.Name != p.edits[0].team.Name
}

// mayBeCausedByOthers reports whether a warning about an unchanged resource is older than the change, in a cluster that teams share. Such a
// warning must not stop a pipeline whose files were in order when they were deployed.
func (p *changePlan) mayBeCausedByOthers(ctx context.Context, w references.Warning) bool {
	stored, _ := w.Kind.Info().Find(p.before, w.Name)
	return stored != nil && hasTeams(p.before) && slices.Contains(references.Of(ctx, p.before, stored), w)
}
