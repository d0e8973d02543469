package resources

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type rollbackInput struct {
	ID string `path:"id" maxLength:"63"`
	wire.ChangeMode
	Body wire.RollbackRequest
}

func (a *API) serveRollback(ctx context.Context, in *rollbackInput) (*wire.ChangeAnswer, error) {
	list := func(v raftfsm.View) ([]*edit, error) {
		edits, err := a.undoEdits(v, in.ID)
		if err != nil {
			return nil, err
		}
		return edits, fillSecrets(edits, in.Body.Secrets)
	}
	return a.answerChange(ctx, change{
		ChangeMode: in.ChangeMode, ChangeTerms: in.Body.ChangeTerms, isDerived: true, undoes: in.ID, list: list,
		skipsMissingSecrets: in.Body.SkipMissingSecrets,
	})
}

// abbreviate shortens a list for the refusal of a rollback.
func abbreviate(names []string) []string {
	const limit = 10
	if len(names) <= limit {
		return names
	}
	return append(names[:limit], fmt.Sprintf("and %d more", len(names)-limit))
}

// undoEdits lists the unplanned edits that undo a revision. It fails if any resource is no longer as the revision left it, unless
// an earlier rollback of the same revision has restored that resource and skipped others.
func (a *API) undoEdits(v raftfsm.View, id string) (edits []*edit, err error) {
	r, ok := v.Revision(id)
	if !ok {
		return nil, errNoRevision(id)
	}
	if !hasEdits(v, r) {
		return nil, huma.Error409Conflict("revision " + id + " is the restore of a backup: to undo it, restore another backup")
	}
	var changed []string
	var remedy string
	for done := range v.Edits(id) {
		if hasDestroyedSecret(done) {
			remedy = ": to change a secret, use `sallyport set`"
		}
		name := wire.ResourceName{Kind: manifest.Kind(done.Kind), Name: done.Name}
		if len(done.Before)+len(done.After) == 0 {
			return nil, huma.Error409Conflict(fmt.Sprintf(
				"revision %s does not hold %s as it was, because it was too large or had been pruned before: apply the earlier files", id, name))
		}
		isAsLeft, err := a.isAsLeft(v, r, done)
		if err != nil {
			return nil, err
		}
		if !isAsLeft {
			if !isRolledBack(v, done) {
				changed = append(changed, name.String())
			}
			continue
		}
		e := &edit{ChangedResource: wire.ChangedResource{ResourceName: name}, pointer: "/" + name.String(), undoes: done}
		if len(done.Before) > 0 {
			e.document = done.Before
		}
		edits = append(edits, e)
	}
	if len(changed) > 0 {
		return nil, huma.Error409Conflict(fmt.Sprintf(
			"revision %s cannot be rolled back, because these resources have changed since: %s; "+
				"roll back the later revisions first, or apply the earlier files", id, strings.Join(abbreviate(changed), ", ")))
	}
	if len(edits) == 0 {
		return nil, huma.Error409Conflict("revision " + id + " has been rolled back already" + remedy)
	}
	return edits, nil
}

// isRolledBack reports whether the latest change of a resource is a rollback of the edit.
func isRolledBack(v raftfsm.View, done *raftfsm.Edit) bool {
	latest := new(raftfsm.Revision)
	for other := range v.EditsOf(done.Kind, done.Name) {
		if r, _ := v.Revision(other.Revision); r.Start >= latest.Start {
			latest = r
		}
	}
	return latest.Undoes == done.Revision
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

// The reasons for which a rollback skips a resource.
const (
	liftsRevocation = "that would lift a revocation"
	hasKeyInClear   = "it needs a secret that is no longer stored; apply it with that secret"
	lacksSecrets    = "its secrets were not given; repeat the rollback with them"
)

// completeRollback finishes the plan of a rollback's edit, whose result so far is planErr. It asks for the secrets that the edit lacks,
// keeps the edit from lifting a revocation, and lists what does not come back.
func (p *changePlan) completeRollback(ctx context.Context, v raftfsm.View, e *edit, planErr error) error {
	if e.undoes.Revoked && e.Kind != manifest.KindAgent { // an agent comes back blocked
		e.skip(liftsRevocation)
		return nil
	}
	refused := secretProblems(planErr)
	e.askForSecrets(refused)
	e.noteKeptSecrets()
	needsSecrets := e.RequiresSecrets()
	if hasRevokedSecret(v, e.ResourceName) {
		e.AskedSecrets = nil
		if needsSecrets || e.givenSecrets > 0 {
			e.skip(liftsRevocation)
			return nil
		}
	}
	switch {
	case needsSecrets && p.isDryRun && !p.skipsMissingSecrets:
		planErr = p.api.previewWithoutSecrets(ctx, v, e)
		if len(secretProblems(planErr)) > 0 {
			e.AskedSecrets = nil
			e.skip(hasKeyInClear)
			return nil
		}
	case needsSecrets:
		e.skip(lacksSecrets)
		return nil
	case len(refused) > 0:
		e.AskedSecrets = nil
		e.skip(hasKeyInClear)
		return nil
	}
	if !e.keepRevocations(v) {
		e.skip(liftsRevocation)
		return nil
	}
	return planErr
}

// keepRevocations makes the command of a rollback keep what is revoked. It reports false if the command cannot do that.
func (e *edit) keepRevocations(v raftfsm.View) bool {
	agent := v.AgentOrEmpty(e.Name)
	switch c := e.command.(type) {
	case *raftfsm.DeleteAgent:
		return !agent.IsBlocked()
	case *raftfsm.PutAgent:
		c.Block = e.undoes.Revoked
		isReleased := func(client string) bool { return !slices.Contains(c.Agent.Clients, client) }
		return !agent.IsBlocked() || !slices.ContainsFunc(agent.Clients, isReleased)
	case *raftfsm.PutUpstream:
		c.Renewal = true // a revoked credential stays revoked
	}
	return !e.undoes.Revoked
}

// skip takes an edit out of a rollback.
func (e *edit) skip(why string) {
	e.Skipped = true
	e.Outcome = wire.Unchanged
	e.command = nil
	e.After = nil
	e.SecretChanged = false
	e.Warnings = nil
	e.Notes = nil
	e.NotRestored = []string{"its earlier state, because " + why}
}

// findRollbackObstacle returns why no rollback could undo an edit that deletes a resource, or "".
func (e *edit) findRollbackObstacle() string {
	if e.Outcome != wire.Deleted {
		return ""
	}
	record := raftfsm.Edit{Name: e.Name, Before: e.Before, Destroyed: e.Losses.Texts()}
	switch {
	case len(e.Before) == 0:
		return "it has been pruned already"
	case record.Size() > raftfsm.MaxPartBytes:
		return "it is too large for the history"
	case e.revoked && e.Kind != manifest.KindAgent:
		return liftsRevocation
	}
	earlier, _ := placeholdersIn(e.Kind, e.Before)
	if u, ok := earlier.(*manifest.Upstream); ok && len(secretProblems(u.Spec.CheckNewKeys(nil))) > 0 {
		return "it has a key in clear, which cannot be stored again"
	}
	return ""
}

// describeUnrestoredLosses lists the losses of the undone edit that a rollback does not bring back.
func (e *edit) describeUnrestoredLosses() (texts []string) {
	if e.undoes == nil {
		return nil
	}
	for _, lost := range wire.ParseLosses(e.undoes.Destroyed) {
		switch returning := e.returning(lost.Kind); {
		case lost.Kind == wire.LostStoredSecret && (!e.Skipped || e.RequiresSecrets()):
			continue // the rollback asks for it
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
