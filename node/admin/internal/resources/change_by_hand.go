package resources

import (
	"context"
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An edit in the console or by a command is in no file, so the next run of a pipeline would undo it. Such an edit marks its resource with
// raftfsm.Meta.ByHand. A change from files then reports each marked resource that it overwrites, and adopts those that its documents equal.

func isByHand(v raftfsm.View, name wire.ResourceName) bool {
	return name.Kind.Info().IsByHand(v, name.Name)
}

// reviewEditsByHand decides whether a planned change is made by hand, and otherwise what it means for earlier edits by hand.
func (p *changePlan) reviewEditsByHand(ctx context.Context, isDerived bool) {
	if !p.before.Has(raftfsm.FeatureEditsByHand) {
		return
	}
	switch {
	case route.Caller(ctx).ByHand && len(p.steps) == 1 && onlySwitchesTemporaryRecording(p.before, p.steps[0].command):
		// Such a recording is not meant for the files, and a new mark would fail strict pipelines even after it has expired.
		p.isByHand = isByHand(p.before, p.steps[0].ResourceName)
	case route.Caller(ctx).ByHand:
		p.isByHand = true
	case isDerived:
		// A rollback or a change of access starts from the stored resources. It brings none of them into a file, so their marks must stay.
		p.isByHand = slices.ContainsFunc(p.steps, func(e *edit) bool { return e.document != nil && isByHand(p.before, e.ResourceName) })
	default:
		restrictions := newRestrictionReview(p.before, p.draft.Read(), p.api.Clock())
		for _, e := range p.edits {
			if e.err == nil {
				p.reviewEditFromFiles(e, restrictions)
			}
		}
	}
}

func (p *changePlan) reviewEditFromFiles(e *edit, restrictions *restrictionReview) {
	v := p.before
	for _, m := range restrictions.findReturningMemberships(e.command) {
		text := fmt.Sprintf("gives agent %s the role %s again, which an edit by hand of %s may have removed", m.agent, m.role, m.removedFrom)
		p.reportUndoing(e, text+": to keep it removed, remove it from the files", true)
	}
	decidesCalls := e.Kind == manifest.KindPolicy || e.Kind.Info().IsGuard
	if e.Outcome == wire.Created {
		last, revision := v.LastEditOf(string(e.Kind), e.Name)
		if last != nil && last.Outcome == string(wire.Deleted) && revision.ByHand {
			text := "was deleted " + describeEditByHand(v, e) + ", and this brings it back: to keep it deleted, remove it from the files"
			p.reportUndoing(e, text, decidesCalls || e.Kind == manifest.KindUpstream || e.Kind == manifest.KindRole || admitsCallers(e.command))
		}
		return
	}
	if !isByHand(v, e.ResourceName) {
		return
	}
	switch {
	case e.Outcome == wire.Changed:
		lifted := restrictions.findLifted(e.ResourceName)
		text := "was edited " + describeEditByHand(v, e) + ", and this overwrites the edit" + describeLifted(lifted)
		p.reportUndoing(e, text+": to keep the edit, copy it into the files", decidesCalls || len(lifted) > 0)
	case e.Outcome == wire.Deleted && e.pointer == prunePointer:
		lifted := restrictions.findLifted(e.ResourceName)
		text := "was last written " + describeEditByHand(v, e) + ", and the prune deletes it" + describeLifted(lifted)
		p.reportUndoing(e, text+": to keep it, add it to the files", len(lifted) > 0)
	case e.Outcome == wire.Unchanged && e.document != nil:
		p.adopted = append(p.adopted, e)
		if isGuard(v, e.ResourceName) || (e.Kind == manifest.KindPolicy && len(timedRulesByHand(v, e.Name, p.api.Clock())) > 0) {
			e.addNotes("was written by hand, and these files take it over: a prune no longer spares it")
		}
	}
}

// admitsCallers reports whether a command writes an agent that can be used although no operator has issued a token for it.
func admitsCallers(c raftfsm.Command) bool {
	put, ok := c.(*raftfsm.PutAgent)
	return ok && (len(put.Agent.Clients) > 0 || put.Agent.SelfServiceMillis > 0)
}

func describeLifted(lifted []string) string {
	if len(lifted) == 0 {
		return ""
	}
	return " and lifts a restriction (" + wire.ShortList(lifted) + ")"
}

// reportUndoing adds a warning if the undone edit may be a restriction, and otherwise a note.
func (p *changePlan) reportUndoing(e *edit, text string, mayRestrict bool) {
	if !mayRestrict {
		e.addNotes(text)
		return
	}
	if p.isStrict {
		text += "; otherwise apply once without --strict"
	}
	e.Warnings = append(e.Warnings, text)
}

// describeEditByHand returns "by hand", with the revision and its author if the history still has them.
func describeEditByHand(v raftfsm.View, e *edit) string {
	if _, r := v.LastEditOf(string(e.Kind), e.Name); r != nil && r.ByHand {
		return fmt.Sprintf("by hand (%s, revision %s)", r.Author, r.ID)
	}
	return "by hand"
}

// adoptions returns the resources for raftfsm.Part.Adopted.
func (p *changePlan) adoptions() (all []raftfsm.Precondition) {
	for _, e := range p.adopted {
		all = append(all, p.before.Unchanged(p.api.kinds[e.Kind].deletion(e.Name)))
	}
	return all
}

// listWithMarks returns a page of resources, and says which of them were last edited by hand.
func listWithMarks[D any, P documentPointer[D]](r resource[D], v raftfsm.View, page route.SearchPage) *wire.List[D] {
	list := r.list(v, page)
	info := r.kind.Info()
	for _, document := range list.Items {
		if name := P(document).Head().Metadata.Name; info.IsByHand(v, name) {
			list.ByHand = append(list.ByHand, name)
		}
	}
	return list
}
