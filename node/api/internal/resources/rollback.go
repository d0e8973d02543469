package resources

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type rollbackInput struct {
	ID string `path:"id" maxLength:"63"`
	wire.ChangeMode
	Body wire.ChangeTerms
}

func (a *API) serveRollback(ctx context.Context, in *rollbackInput) (*wire.ChangeAnswer, error) {
	list := func(v raftfsm.View) ([]*edit, error) { return a.undoEdits(v, in.ID) }
	return a.answerChange(ctx, change{ChangeMode: in.ChangeMode, ChangeTerms: in.Body, isDerived: true, undoes: in.ID, list: list})
}

// maxNamedConflicts is how many changed resources the refusal of a rollback names.
const maxNamedConflicts = 10

// undoEdits lists the unplanned edits that undo a revision. It fails if any resource is no longer as the revision left it.
func (a *API) undoEdits(v raftfsm.View, id string) (edits []*edit, err error) {
	r, ok := v.Revision(id)
	if !ok {
		return nil, errNoRevision(id)
	}
	if !hasEdits(v, r) {
		return nil, huma.Error409Conflict("revision " + id + " is the restore of a backup: to undo it, restore another backup")
	}
	var changed []string
	for done := range v.Edits(id) {
		name := wire.ResourceName{Kind: manifest.Kind(done.Kind), Name: done.Name}
		if len(done.Before)+len(done.After) == 0 {
			return nil, huma.Error409Conflict(fmt.Sprintf(
				"revision %s does not hold %s as it was, because it was too large or had been pruned before: apply the earlier files", id, name))
		}
		if same, err := a.isAsLeft(v, r, done); err != nil {
			return nil, err
		} else if !same {
			changed = append(changed, name.String())
		}
		e := &edit{ChangedResource: wire.ChangedResource{ResourceName: name}, pointer: "/" + name.String(), undoes: done}
		if len(done.Before) > 0 {
			e.document = done.Before
		}
		edits = append(edits, e)
	}
	if len(changed) > maxNamedConflicts {
		changed = append(changed[:maxNamedConflicts], fmt.Sprintf("and %d more", len(changed)-maxNamedConflicts))
	}
	if len(changed) > 0 {
		return nil, huma.Error409Conflict(fmt.Sprintf(
			"revision %s cannot be rolled back, because these resources have changed since: %s; "+
				"roll back the later revisions first, or apply the earlier files", id, strings.Join(changed, ", ")))
	}
	return edits, nil
}

// isAsLeft reports whether a resource has the content that revision r gave it, and no later revision has changed its secret. It does not
// compare versions, so that revisions can be rolled back one after another.
func (a *API) isAsLeft(v raftfsm.View, r *raftfsm.Revision, done *raftfsm.Edit) (bool, error) {
	for other := range v.EditsOf(done.Kind, done.Name) {
		if later, _ := v.Revision(other.Revision); other.SecretChanged && later.Start > r.Start {
			return false, nil
		}
	}
	left, err := manifest.New(manifest.Kind(done.Kind))
	if err != nil {
		return false, err
	}
	now, err := a.kinds[manifest.Kind(done.Kind)].declared(v, done.Name)
	if err != nil || len(now) == 0 || len(done.After) == 0 {
		return len(now) == len(done.After), err
	}
	if err := json.Unmarshal(done.After, left); err != nil { // encode it again, because another version may have written it
		return false, err
	}
	then, err := declaredJSON(left)
	return bytes.Equal(now, then), err
}

// limitRollback keeps a planned edit of a rollback from restoring a secret or lifting a revocation, and lists what it leaves out.
// planErr is the result of planning the edit.
func limitRollback(v raftfsm.View, e *edit, planErr error) error {
	leaveOut := func(why string) error {
		e.Outcome = wire.Unchanged
		e.command = nil
		e.After = nil
		e.SecretChanged = false
		e.Warnings = nil
		e.Notes = nil
		e.NotRestored = append(e.NotRestored, "its earlier state, because "+why)
		return nil
	}
	if e.undoes.SecretChanged && e.undoes.Outcome == string(wire.Changed) {
		e.NotRestored = append(e.NotRestored, "its earlier secret")
	}
	problems, _ := errors.AsType[manifest.Problems](planErr)
	if slices.ContainsFunc(problems, func(p manifest.Problem) bool { return p.NeedsSecret }) {
		return leaveOut("it needs a secret that is no longer stored; apply it with that secret")
	}
	const lifts = "that would lift a revocation"
	agent := v.AgentOrEmpty(e.Name)
	switch c := e.command.(type) {
	case *raftfsm.DeleteAgent:
		if agent.IsBlocked() {
			return leaveOut(lifts)
		}
	case *raftfsm.PutAgent:
		isReleased := func(client string) bool { return !slices.Contains(c.Agent.Clients, client) }
		if agent.IsBlocked() && slices.ContainsFunc(agent.Clients, isReleased) {
			return leaveOut(lifts)
		}
		c.Block = e.undoes.Revoked
		return planErr
	case *raftfsm.PutUpstream:
		c.Renewal = true // a revoked credential stays revoked
	}
	if e.undoes.Revoked {
		return leaveOut(lifts)
	}
	return planErr
}

// describeUnrestoredLosses lists the losses of the undone edit that a rollback does not bring back.
func (e *edit) describeUnrestoredLosses() (texts []string) {
	if e.undoes == nil {
		return nil
	}
	for _, lost := range wire.ParseLosses(e.undoes.Destroyed) {
		switch returning := e.returning(lost.Kind); {
		case !lost.SetAside:
			texts = append(texts, lost.Label())
		case e.command == nil:
			texts = append(texts, lost.Label()+", unless you apply its earlier state within 7 days of that revision")
		case lost.Count > returning:
			lost.Count -= returning
			texts = append(texts, lost.Label())
		}
	}
	return texts
}
