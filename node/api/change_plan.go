package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/danielgtaylor/huma/v2"
	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/references"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// edit is the write or deletion of one resource within a change.
type edit struct {
	ChangedResource
	pointer  string        // the edit's position in the request
	document []byte        // nil for a deletion
	undoes   *raftfsm.Edit // set in a rollback
	// coversKind says that the change has an edit for every resource of this kind, as with prune.
	coversKind bool
	// isUnconfirmed says that the edit must destroy nothing, because the request lacks ChangeRequest.Yes.
	isUnconfirmed bool

	command raftfsm.Command // nil if nothing changes
	version uint64          // the ModifyIndex of the resource that the plan is based on
	revoked bool            // see raftfsm.Edit.Revoked
	err     error
}

// addNotes adds warnings that a strict change may have.
func (e *edit) addNotes(notes ...string) {
	e.Warnings, e.Notes = append(e.Warnings, notes...), append(e.Notes, notes...)
}

// resourceKind is the part of resource[D] that does not depend on the document type.
type resourceKind interface {
	// apply writes one document by itself. In a dry run it appends the Raft command to *planned instead of committing it.
	apply(ctx context.Context, a *api, in *putInput, planned *[]raftfsm.Command) (AppliedDocument, error)
	// planEdit fills in the outcome, command and version of e.
	planEdit(ctx context.Context, v raftfsm.View, e *edit) error
	// declared returns a stored resource in the form of ChangedResource.Before, or nil if it does not exist.
	declared(v raftfsm.View, name string) ([]byte, error)
	names(v raftfsm.View) []string
	// deletion returns a command that identifies the resource in a raftfsm.Precondition.
	deletion(name string) raftfsm.Command
}

// forbidden returns why the caller's role may not write this kind, or "".
func (r resource[D]) forbidden(ctx context.Context) string {
	if may := r.writeAccess(); !may.permits(caller(ctx).role) {
		return fmt.Sprintf("the role %s may not do this: use a token of the role %s", caller(ctx).role, roleList(may))
	}
	return ""
}

func (r resource[D]) planEdit(ctx context.Context, v raftfsm.View, e *edit) error {
	e.Forbidden, e.Outcome = r.forbidden(ctx), Unchanged
	if e.document == nil {
		var exists bool
		if _, e.version, exists = r.find(v, e.Name); !exists {
			return nil
		}
		e.Outcome, e.command = Deleted, r.delete(e.Name, caller(ctx).String())
		if r.checkDelete != nil {
			return r.checkDelete(v, e.Name)
		}
		return nil
	}
	document, err := r.decode(&putInput{Name: e.Name, RawBody: e.document})
	if err != nil {
		return err
	}
	p, err := r.plan(ctx, v, document)
	if err != nil {
		return err
	}
	e.Outcome, e.command, e.version, e.SecretChanged = p.outcome(), p.command, p.current, p.secretChanged
	e.Warnings, e.Notes = append(p.warnings, manifest.TextWarnings(e.document)...), p.notes
	if e.Forbidden != "" && e.command != nil { // the plan has no secrets then, so the draft will not show them as set
		e.After, err = declaredJSON(any(p.result).(manifest.Resource))
	}
	return err
}

func (r resource[D]) declared(v raftfsm.View, name string) ([]byte, error) {
	document, _, ok := r.find(v, name)
	if !ok {
		return nil, nil
	}
	return declaredJSON(any(document).(manifest.Resource))
}

func declaredJSON(r manifest.Resource) ([]byte, error) { return json.Marshal(manifest.Declared(r)) }

func (r resource[D]) names(v raftfsm.View) (names []string) {
	for _, document := range r.list(v, SearchPage{}).Items {
		names = append(names, any(document).(manifest.Resource).Head().Metadata.Name)
	}
	return names
}

func (r resource[D]) deletion(name string) raftfsm.Command { return r.delete(name, "") }

// changePlan works out a change on a private copy of the state.
type changePlan struct {
	api    *api
	before raftfsm.View
	draft  *raftfsm.Draft
	edits  []*edit // in the order of the request
	steps  []*edit // the edits that change something, in the order in which they were applied to the draft
}

// planChange plans all edits. Deletions come first, so that a renamed resource can take over a unique value such as an issuer. The kinds
// follow in the order in which they refer to each other, so that each edit is validated against the results of the earlier ones.
func (a *api) planChange(ctx context.Context, v raftfsm.View, edits []*edit, dryRun bool) (*changePlan, error) {
	p := &changePlan{api: a, before: v, draft: v.Draft(), edits: edits}
	if caller(ctx).role != RoleOwner { // only an owner can list more Vault paths, so other callers must not have them read, even in a dry run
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
	for _, e := range p.steps {
		e.addNotes(noteCapsUnderAllowance(after, e.command)...)
		if e.Kind == manifest.KindTeam && e.err == nil {
			var notes []string
			notes, e.err = reviewTeam(v, after, e.Name)
			e.addNotes(notes...)
		}
	}
	return p, cmp.Or(ctx.Err(), p.refusal(ctx, dryRun))
}

// planTogether plans edits concurrently against the draft, and then applies them to it.
func (p *changePlan) planTogether(ctx context.Context, edits []*edit) {
	var running errgroup.Group
	running.SetLimit(applyConcurrency)
	view := p.draft.Read()
	for _, e := range edits {
		running.Go(func() error {
			if e.err = ctx.Err(); e.err == nil {
				e.err = p.plan(ctx, view, e)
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
			e.err = manifest.OverlapProblems(p.draft.Read(), &put.Team)
		}
	}
}

func (p *changePlan) plan(ctx context.Context, v raftfsm.View, e *edit) error {
	kind, known := p.api.kinds[e.Kind]
	if !known {
		_, err := manifest.Decode(e.document)
		return cmp.Or(err, error(manifest.Problems{{Pointer: "/kind", Message: "is missing"}}))
	}
	if err := p.api.requireOwn(ctx, e.Kind, e.Name); err != nil || keepReadOnly(v, caller(ctx), e) {
		return err
	}
	err := kind.planEdit(ctx, v, e)
	if e.undoes != nil {
		err = limitRollback(v, e, err)
	}
	if err != nil || e.command == nil {
		return err
	}
	if err := v.RequireLevel(raftfsm.LevelOf(e.command)); err != nil { // checked here too, so that a dry run reports it
		return huma.Error409Conflict(err.Error())
	}
	if e.Forbidden != "" {
		return nil
	}
	return p.api.protect(ctx, e.command)
}

// try applies an edit to the draft, and fills in its documents and what it destroys.
func (p *changePlan) try(e *edit) (err error) {
	kind, before := p.api.kinds[e.Kind], p.draft.Read()
	if err := p.draft.Apply(e.command); err != nil {
		return err
	}
	after := p.draft.Read()
	if e.Before, err = kind.declared(before, e.Name); err == nil && e.After == nil {
		e.After, err = kind.declared(after, e.Name)
	}
	e.Destroys, e.revoked = destroyedBy(e, before, after, p.api.Clock()), erasesRevocation(e, before, after)
	p.steps = append(p.steps, e)
	return err
}

// refusal returns why the change cannot be made: the first error that is not about a document's content, or else the problems of all
// documents.
func (p *changePlan) refusal(ctx context.Context, dryRun bool) error {
	var all manifest.Problems
	for _, e := range p.edits {
		err := e.err
		if e.Forbidden != "" && !dryRun {
			err = huma.Error403Forbidden(e.Forbidden)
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
			all, counted[e.Kind] = append(all, p.before.SameCount(target)), true
		}
	}
	if !p.before.AllNodesSupport(&raftfsm.CommitChange{Part: raftfsm.Part{Preconditions: all[:min(len(all), 1)]}}) {
		return nil // refusing the change would stop every apply during a rolling upgrade
	}
	return all
}

// answer describes the planned change.
func (p *changePlan) answer(ctx context.Context, dryRun bool) ChangeAnswer {
	answer := ChangeAnswer{Items: make([]ChangedResource, len(p.edits))}
	written := map[ResourceName]*ChangedResource{}
	for i, e := range p.edits {
		written[e.ResourceName] = &answer.Items[i]
		if answer.Items[i] = e.ChangedResource; !dryRun {
			answer.Items[i].Before, answer.Items[i].After = nil, nil
		}
	}
	isWritten := func(k manifest.Kind, name string) bool { return written[ResourceName{k, name}] != nil }
	for _, w := range references.OfChange(ctx, p.before, p.draft.Read(), isWritten) {
		if item := written[ResourceName{w.Kind, w.Name}]; item != nil {
			if item.Warnings = append(item.Warnings, w.Text()); w.IsNote {
				item.Notes = append(item.Notes, w.Text())
			}
		} else {
			answer.Warnings = append(answer.Warnings, w.String())
		}
	}
	return answer
}
