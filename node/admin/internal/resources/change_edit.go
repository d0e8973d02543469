package resources

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// edit is the write or deletion of one resource within a change.
type edit struct {
	wire.ChangedResource
	pointer   string        // the edit's position in the request, or empty if the request is a single edit
	document  []byte        // nil for a deletion
	undoes    *raftfsm.Edit // set in a rollback
	condition condition
	// givenSecrets counts the placeholders in document that a rollback has filled.
	givenSecrets int
	// coversKind says that the change has an edit for every resource of this kind, as with prune.
	coversKind bool
	// isUnconfirmed says that the edit must destroy nothing, because the request lacks ChangeRequest.Yes.
	isUnconfirmed bool
	// isPostponed says that a prune only announces the deletion.
	isPostponed bool
	// whySpared is the reason for which a prune keeps the resource, if there is one.
	whySpared string
	// sparedRules is set if a prune keeps only these rules of a policy.
	sparedRules []manifest.Rule
	// isImplied says that the edit was not requested, but follows from a deletion. See removePermitsOfDeleted and pruneOtherRules.
	isImplied bool
	// isFinal says that the deletion was asked for by name, and so destroys users' accounts instead of setting them aside.
	isFinal       bool
	keepsAccounts bool          // the resource is in ChangeTerms.KeepAccounts
	team          *raftfsm.Team // the team for which the change is made, or nil

	command raftfsm.Command   // nil if nothing changes
	result  manifest.Resource // the resource after the edit, or nil for a deletion
	version uint64            // the EditIndex of the resource that the plan is based on
	revoked bool              // see raftfsm.Edit.Revoked
	woken   raftfsm.PeopleCount
	err     error
}

// addNotes adds warnings that a strict change may have.
func (e *edit) addNotes(notes ...string) {
	e.Warnings = append(e.Warnings, notes...)
	e.Notes = append(e.Notes, notes...)
}

// resourceKind is the part of resource[D] that does not depend on the document type.
type resourceKind interface {
	// planEdit fills in the outcome, command and version of e.
	planEdit(ctx context.Context, v raftfsm.View, e *edit) error
	// stored returns a resource as a GET does, or nil if it does not exist.
	stored(v raftfsm.View, name string) manifest.Resource
	// declared returns a stored resource in the form of ChangedResource.Before, or nil if it does not exist.
	declared(v raftfsm.View, name string) ([]byte, error)
	names(v raftfsm.View) []string
	// deletion returns a command that identifies the resource in a raftfsm.Precondition.
	deletion(name string) raftfsm.Command
}

// forbidden returns why the caller's role may not write this kind, or "".
func (r resource[D]) forbidden(ctx context.Context) string {
	if may := r.writeAccess(); !may.Permits(route.Caller(ctx).Role) {
		return fmt.Sprintf("the role %s may not do this: use a token of the role %s", route.Caller(ctx).Role, route.RoleList(may))
	}
	return ""
}

func (r resource[D]) planEdit(ctx context.Context, v raftfsm.View, e *edit) error {
	e.Forbidden = r.forbidden(ctx)
	e.Outcome = wire.Unchanged
	if e.document == nil {
		var exists bool
		_, e.version, exists = r.find(v, e.Name)
		if !exists && !(e.isFinal && hasAnythingAside(v, e.ResourceName)) {
			return nil
		}
		e.Outcome = wire.Deleted
		e.command = r.delete(e.Name, route.Caller(ctx).String())
		if r.checkDelete != nil {
			return cmp.Or(r.checkDelete(v, e.Name), e.condition.check(e.version))
		}
		return e.condition.check(e.version)
	}
	document, err := r.decode(e)
	if err != nil {
		return err
	}
	if err := e.checkDescriptionKept(route.Caller(ctx), v, any(document).(manifest.Resource)); err != nil {
		return err
	}
	kept := e.keepRecording(route.Caller(ctx), v, any(document).(manifest.Resource))
	p, err := r.plan(ctx, v, document)
	if err != nil {
		return err
	}
	e.Outcome = p.outcome()
	e.command = p.command
	e.result = any(p.result).(manifest.Resource)
	e.version = p.current
	e.SecretChanged = p.secretChanged
	e.Warnings = append(p.warnings, manifest.TextWarnings(e.document)...)
	e.Notes = p.notes
	e.addNotes(kept...)
	if e.Forbidden != "" && e.command != nil { // the plan has no secrets then, so the draft will not show them as set
		e.After, err = declaredJSON(e.result)
	}
	return cmp.Or(err, e.condition.check(e.version))
}

func (r resource[D]) stored(v raftfsm.View, name string) manifest.Resource {
	if document, _, ok := r.find(v, name); ok {
		return any(document).(manifest.Resource)
	}
	return nil
}

func (r resource[D]) declared(v raftfsm.View, name string) ([]byte, error) {
	if document := r.stored(v, name); document != nil {
		return declaredJSON(document)
	}
	return nil, nil
}

func declaredJSON(r manifest.Resource) ([]byte, error) { return json.Marshal(manifest.Declared(r)) }

func (r resource[D]) names(v raftfsm.View) (names []string) {
	for _, document := range r.list(v, route.SearchPage{}).Items {
		names = append(names, any(document).(manifest.Resource).Head().Metadata.Name)
	}
	return names
}

func (r resource[D]) deletion(name string) raftfsm.Command { return r.delete(name, "") }
