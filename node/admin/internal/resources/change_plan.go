package resources

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// changePlan works out a change on a private copy of the state.
type changePlan struct {
	api    *API
	before raftfsm.View
	draft  *raftfsm.Draft
	edits  []*edit // in the order of the request
	steps  []*edit // the edits that change something, in the order in which they were applied to the draft
	// adopted are the unchanged edits whose resources stop counting as edited by hand.
	adopted []*edit

	isDryRun bool
	isStrict bool
	isByHand bool // see raftfsm.Revision.ByHand

	skipsMissingSecrets bool // see wire.RollbackRequest

	// These are set once the change is committed.
	revision string
	index    uint64
	isRepeat bool // an earlier attempt of the request has committed it
}

// changes reports whether a step writes or deletes a resource of a kind.
func (p *changePlan) changes(k manifest.Kind) bool {
	return slices.ContainsFunc(p.steps, func(e *edit) bool { return e.Kind == k })
}

// planChange plans all edits. Deletions come first, so that a renamed resource can take over a unique value such as an issuer. The kinds
// follow in the order in which they refer to each other, so that each edit is validated against the results of the earlier ones.
func (a *API) planChange(ctx context.Context, v raftfsm.View, c change) (*changePlan, error) {
	edits, err := c.list(v)
	if err != nil {
		return nil, err
	}
	if err := markKept(ctx, edits, c.KeepAccounts); err != nil {
		return nil, err
	}
	p := &changePlan{api: a, before: v, draft: v.Draft(), edits: edits, isDryRun: c.DryRun, isStrict: c.Strict}
	p.skipsMissingSecrets = c.skipsMissingSecrets
	// Only an owner can list more Vault paths, so other callers must not have them read, even in a dry run.
	if route.Caller(ctx).Role != wire.RoleOwner {
		settings, _ := v.Settings()
		ctx = context.WithValue(ctx, plannedSettingsKey{}, settings)
	}
	kinds := manifest.Kinds()
	rank := func(e *edit) int {
		if e.document == nil {
			return -1
		}
		return slices.Index(kinds, e.Kind)
	}
	queue := slices.SortedStableFunc(slices.Values(edits), func(x, y *edit) int { return rank(x) - rank(y) })
	for len(queue) > 0 {
		n := 1 // each identity provider is validated against the others, so they cannot be planned together
		for n < len(queue) && queue[0].Kind != manifest.KindIdentityProvider && rank(queue[n]) == rank(queue[0]) {
			n++
		}
		p.planTogether(ctx, queue[:n])
		queue = queue[n:]
	}
	after := p.draft.Read()
	for _, e := range edits {
		e.reviewSparedAgent(v, after, a.Clock())
		if e.keepsAccounts && lookup.CountIf(accountsOf(after, e.ResourceName), lookup.IsAsideByEdit) > 0 {
			e.addNotes("accounts that an earlier change left recoverable are not kept: undo that change, then repeat this one")
		}
	}
	for _, e := range p.steps {
		if p.isDryRun && e.isUnconfirmed && len(e.Losses) > 0 {
			e.addNotes("pruning it needs --yes, because that destroys " + e.Losses.Join(" and "))
		}
		e.addNotes(noteCapsUnderAllowance(after, e.command)...)
		if e.Kind == manifest.KindIdentityProvider && e.err == nil {
			e.err = cmp.Or(checkEveryoneAt(after, e.Name), e.checkFormerName(after))
			e.warnOfLostRestrictions(v, after, a.Clock())
		}
		if e.Kind == manifest.KindTeam && e.err == nil {
			var notes []string
			notes, e.err = reviewTeam(v, after, e.Name)
			e.addNotes(notes...)
			e.Warnings = append(e.Warnings, a.leftoverWarnings(v, after, e.Name)...)
		}
	}
	p.reviewEditsByHand(ctx, c.isDerived)
	if c.removesPermits {
		err = p.removePermitsOfDeleted(ctx)
	}
	err = cmp.Or(err, p.pruneOtherRules())
	return p, cmp.Or(ctx.Err(), p.refusal(ctx), err, p.checkTeamTotals(route.Caller(ctx).TeamIn(v)))
}

// planTogether plans edits concurrently against the draft, and then applies them to it.
func (p *changePlan) planTogether(ctx context.Context, edits []*edit) {
	var running task.ErrGroup
	running.SetLimit(applyConcurrency)
	view := p.draft.Read()
	for _, e := range edits {
		running.Go(func() error {
			e.err = ctx.Err()
			if e.err == nil {
				e.err = task.Run(func() error { return p.plan(ctx, view, e) })
			}
			return nil
		})
	}
	_ = running.Wait() // the errors are in the edits
	// An agent can take over a client, or a team a name, only after the former holder has been written, so repeat while any edit succeeds.
	pending := slices.DeleteFunc(slices.Clone(edits), func(e *edit) bool { return e.err != nil || e.command == nil })
	for last := -1; len(pending) != last && ctx.Err() == nil; {
		last = len(pending)
		pending = slices.DeleteFunc(pending, func(e *edit) bool {
			e.err = p.try(e)
			return !errors.Is(e.err, raftfsm.ErrExists)
		})
	}
	for _, e := range pending {
		e.err = manifest.Problems{{Pointer: "/spec/clients", Message: "lists a client that belongs to another agent"}}
		if put, ok := e.command.(*raftfsm.PutTeam); ok {
			e.err = manifest.OverlapProblems(p.draft.Read(), put)
		}
	}
}

func (p *changePlan) plan(ctx context.Context, v raftfsm.View, e *edit) error {
	kind, known := p.api.kinds[e.Kind]
	if !known {
		_, err := manifest.Decode(e.document)
		return cmp.Or(err, error(manifest.Problems{{Pointer: "/kind", Message: "is missing"}}))
	}
	if err := p.api.RequireOwn(ctx, e.Kind, e.Name); err != nil || keepReadOnly(v, e) || keepSpared(v, e, p.api.Clock()) {
		return err
	}
	err := kind.planEdit(ctx, v, e)
	if e.undoes != nil {
		err = p.completeRollback(ctx, v, e, err)
	}
	if !e.isFinal {
		p.api.spareAccounts(e.command)
	}
	if e.isPostponed && e.command != nil {
		p.postponePrune(v, e)
		return nil
	}
	if err != nil && e.Outcome == wire.Deleted && e.Forbidden == "" { // advice on how to delete is useless to a caller who may not
		return cmp.Or(p.api.protect(ctx, e.command), err)
	}
	if err != nil || e.command == nil {
		return err
	}
	if e.keepsAccounts {
		if err := e.keepAccounts(v); err != nil {
			return err
		}
	}
	if err := v.RequireLevel(raftfsm.LevelOf(e.command)); err != nil { // checked here too, so that a dry run reports it
		return huma.Error409Conflict(err.Error())
	}
	if err := p.checkForTeam(ctx, e); err != nil || e.Forbidden != "" {
		return err
	}
	return p.api.protect(ctx, e.command)
}

// checkForTeam makes somebody else's preview of a team's change show what the team's own token would be refused. For a caller who may make
// the edit, that is only a note.
func (p *changePlan) checkForTeam(ctx context.Context, e *edit) error {
	if e.team == nil || route.Caller(ctx).Role == wire.RoleTeam || !p.isDryRun {
		return nil
	}
	err := p.api.Protect(route.WithCaller(ctx, route.Principal{Role: wire.RoleTeam, Team: e.team.Name}), e.command)
	if err != nil && e.Forbidden == "" {
		e.addNotes("the team's own token would be refused: " + err.Error())
		return nil
	}
	return err
}

// try applies an edit to the draft, and fills in its documents and what it destroys.
func (p *changePlan) try(e *edit) (err error) {
	kind := p.api.kinds[e.Kind]
	before := p.draft.Read()
	if err := p.draft.Apply(e.command); err != nil {
		return err
	}
	after := p.draft.Read()
	e.Before, err = kind.declared(before, e.Name)
	if err == nil && e.After == nil {
		e.After, err = kind.declared(after, e.Name)
	}
	e.Losses = destroyedBy(e, before, after, p.api.Clock())
	e.revoked = erasesRevocation(e, before, after)
	e.countAccounts(before, after)
	e.countDormant(before, after)
	e.RollbackObstacle = e.findRollbackObstacle()
	e.noteBlocksAside(before, after)
	e.noteUserClaim(before, after)
	e.noteRetiredSecret(before, after)
	e.noteRecording(before, after, p.api.Clock())
	e.noteOwnTokens(before, after, p.api.Now())
	p.steps = append(p.steps, e)
	return cmp.Or(err, e.noteToolChanges(before, p.isDryRun))
}

// refusal returns why the change cannot be made: the first error that is not about a document's content, or else the problems of all
// documents.
func (p *changePlan) refusal(ctx context.Context) error {
	var all manifest.Problems
	for _, e := range p.edits {
		err := e.err
		if e.Forbidden != "" && !p.isDryRun {
			err = huma.Error403Forbidden(e.Forbidden)
		}
		if err != nil && e.pointer == "" {
			return err
		}
		if problems, ok := errors.AsType[manifest.Problems](err); ok {
			for _, problem := range problems {
				problem.Pointer = e.pointer + problem.Pointer
				all = append(all, problem)
			}
		} else if err != nil {
			refused := p.api.itemError(ctx, err)
			return huma.NewError(refused.Status, e.String()+" was refused, because "+refused.Detail)
		}
	}
	if len(all) > 0 {
		return all
	}
	return nil
}

// preconditions returns what the commit must check besides the versions of the steps, so that a concurrent change cannot mix with this
// one: that the resources without a step are still as planned, and, with prune, that no resource has been added to the kinds.
func (p *changePlan) preconditions() (all []raftfsm.Precondition) {
	counted := map[manifest.Kind]bool{}
	for _, e := range p.edits {
		target := p.api.kinds[e.Kind].deletion(e.Name)
		if e.command == nil {
			all = append(all, p.before.Unchanged(target))
		}
		if e.coversKind && !counted[e.Kind] {
			all = append(all, p.before.SameCount(target))
			counted[e.Kind] = true
		}
	}
	return all
}
