package resources

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type changeInput struct {
	wire.ChangeMode
	Body wire.ChangeRequest
}

func (a *API) serveChange(ctx context.Context, in *changeInput) (*wire.ChangeAnswer, error) {
	own := route.Caller(ctx).Team
	in.Body.Team = cmp.Or(in.Body.Team, own)
	if own != "" && own != in.Body.Team {
		return nil, huma.Error403Forbidden(fmt.Sprintf("this token belongs to team %s: use a token of team %s", own, in.Body.Team))
	}
	list := func(v raftfsm.View) ([]*edit, error) { return a.editsOf(v, &in.Body) }
	return a.answerChange(ctx, change{ChangeMode: in.ChangeMode, ChangeTerms: in.Body.ChangeTerms, list: list, removesPermits: !in.Body.Prune})
}

// editsOf lists the unplanned edits that a request asks for in the state v.
func (a *API) editsOf(v raftfsm.View, in *wire.ChangeRequest) (edits []*edit, err error) {
	scope, err := scopeOf(v, in.Team)
	if err != nil {
		return nil, err
	}
	named := map[wire.ResourceName]bool{}
	kinds := map[manifest.Kind]bool{}
	var problems manifest.Problems
	add := func(pointer string, name wire.ResourceName, document []byte) {
		if named[name] {
			problems = append(problems, manifest.Problem{Pointer: pointer, Message: name.String() + " appears twice in the change"})
		}
		named[name] = true
		edits = append(edits, &edit{
			ChangedResource: wire.ChangedResource{ResourceName: name}, pointer: pointer, document: document,
			coversKind: in.Prune && document != nil, isUnconfirmed: pointer == prunePointer && scope.hasTeams && !in.Yes,
			isFinal: document == nil && pointer != prunePointer, team: scope.team,
			isPostponed: pointer == prunePointer && scope.team == nil && manifest.Owner(v, name.Kind, name.Name) != nil,
		})
	}
	for i, text := range in.Documents {
		var head manifest.Envelope
		_ = json.Unmarshal(text, &head) // a malformed document is reported when it is planned
		kinds[head.Kind] = true
		if head.Kind == manifest.KindTeam {
			scope.addTeam(text)
		}
		add(fmt.Sprint("/documents/", i), wire.ResourceName{Kind: head.Kind, Name: head.Metadata.Name}, text)
	}
	for i, name := range in.Delete {
		add(fmt.Sprint("/delete/", i), name, nil)
	}
	scope.addRemainingTeams(v, named, in.Prune && kinds[manifest.KindTeam])
	for _, k := range slices.Backward(manifest.Kinds()) {
		if !in.Prune || (!kinds[k] && scope.team == nil) {
			continue
		}
		for _, name := range a.kinds[k].names(v) {
			if stored := (wire.ResourceName{Kind: k, Name: name}); !named[stored] && scope.prunes(stored, kinds[k]) {
				add(prunePointer, stored, nil)
			}
		}
	}
	if len(problems) > 0 {
		return nil, problems
	}
	markSpared(v, edits, a.Clock())
	return edits, scope.refuseForeign(edits)
}

// change is a request to write resources, in the form that all routes share.
type change struct {
	wire.ChangeMode
	wire.ChangeTerms
	undoes              string // the id of the revision that the change rolls back, if any
	skipsMissingSecrets bool   // see wire.RollbackRequest
	// isDerived says that the edits follow from the state, and so cannot be listed again after they are committed.
	isDerived bool
	// removesPermits says that the change's deletions take their permits along. Those of a prune or a rollback do not.
	removesPermits bool
	// list returns new, unplanned edits for each attempt.
	list func(raftfsm.View) ([]*edit, error)
}

// runChange plans a change and commits it as one revision. After a conflicting write it starts again.
//
// Every route that writes or deletes a resource calls it, and only translates the request and the answer. So no route can have refusals,
// losses or warnings of its own.
func (a *API) runChange(ctx context.Context, c change) (*changePlan, error) {
	revision := a.newRevision(ctx, c.Message, c.undoes)
	for attempt := 1; ; attempt++ {
		view := a.Store.Read()
		// A retried request must not be planned again, because its conditions no longer hold if its first attempt has succeeded.
		if first, ok := view.Repeated(cluster.RequestOf(ctx, (*raftfsm.CommitChange)(nil))); ok && first.Err == nil && !c.DryRun {
			return a.recall(c, view, first.Index)
		}
		p, err := a.planChange(ctx, view, c)
		if err != nil || c.DryRun {
			return p, err
		}
		if !c.skipsMissingSecrets {
			if err := refuseMissingSecrets(p.edits); err != nil {
				return nil, err
			}
		}
		if c.Strict {
			if warnings := p.answer(ctx).AllWarnings(); len(warnings) > 0 {
				return nil, errStrict(warnings)
			}
		}
		if err := checkConfirmed(p.steps); err != nil || len(p.steps)+len(p.adopted) == 0 {
			return p, err
		}
		revision.ByHand = p.isByHand
		result, err := a.commitRevision(ctx, revision, p)
		switch {
		case errors.Is(err, raftfsm.ErrConflict) && attempt < route.MaxAttempts:
			continue
		case len(p.steps) == 0: // adoptions alone make no revision
			return p, err
		case err == nil && result.Repeated:
			return a.recall(c, a.Store.Read(), result.Index)
		}
		p.revision = revision.ID
		p.index = result.Index
		return p, err
	}
}

// answerChange runs a change and describes it.
func (a *API) answerChange(ctx context.Context, c change) (*wire.ChangeAnswer, error) {
	p, err := a.runChange(ctx, c)
	if err != nil {
		return nil, err
	}
	answer := p.answer(ctx)
	if c.DryRun && c.Preview {
		answer.Calls, answer.Unexamined, err = a.previewChange(ctx, p)
	}
	return answer, err
}

// recall rebuilds the plan of a retried request from the history. Its first attempt was committed at index, but the response was lost.
func (a *API) recall(c change, v raftfsm.View, index uint64) (p *changePlan, err error) {
	p = &changePlan{api: a, before: v, draft: v.Draft(), index: index, isRepeat: true}
	if !c.isDerived {
		p.edits, err = c.list(v)
	}
	requested := map[wire.ResourceName]*edit{}
	for _, e := range p.edits {
		e.Outcome = wire.Unchanged
		requested[e.ResourceName] = e
	}
	for r := range v.Revisions() {
		if r.Index != index {
			continue
		}
		p.revision = r.ID
		for done := range v.Edits(r.ID) {
			item := changedResourceOf(done, false)
			if e, ok := requested[item.ResourceName]; ok {
				e.ChangedResource = item
			} else if !c.removesPermits { // otherwise the edit is implied, and has no result of its own
				p.edits = append(p.edits, &edit{ChangedResource: item})
			}
		}
	}
	return p, err
}

func errStrict(warnings []string) error {
	details := make([]error, len(warnings))
	for i, warning := range warnings {
		details[i] = &huma.ErrorDetail{Message: warning}
	}
	return huma.Error422UnprocessableEntity(wire.MessageStrict, details...)
}
