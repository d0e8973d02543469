package resources

import (
	"context"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// put handles a PUT as a change with one edit.
func (r resource[D]) put(ctx context.Context, a *API, in *putInput) (*putOutput[D], error) {
	p, err := a.changeOne(ctx, in.DryRun, edit{
		ChangedResource: wire.ChangedResource{ResourceName: wire.ResourceName{Kind: r.kind, Name: in.Name}},
		document:        append([]byte{}, in.RawBody...), // never nil, which would mean a deletion
		condition:       condition{ifMatch: in.IfMatch, mustBeNew: in.IfNoneMatch != ""},
	})
	if err != nil {
		return nil, err
	}
	e := p.edits[0]
	answer := p.answer(ctx)
	item := answer.Items[0]
	a.hideKeysFromReader(ctx, e.result)
	out := &putOutput[D]{Status: http.StatusOK, Body: wire.Applied[D]{
		Outcome: item.Outcome, SecretChanged: item.SecretChanged, Destroys: item.Destroys, Losses: item.Losses, Overrides: item.Overrides,
		Warnings: slices.Concat(item.Warnings, answer.Warnings), Notes: slices.Concat(item.Notes, answer.Notes), Resource: any(e.result).(*D),
	}}
	switch {
	case p.index != 0:
		out.ETag = route.ETag(p.index)
		if item.Outcome == wire.Created {
			out.Status = http.StatusCreated
		}
	case item.Outcome == wire.Unchanged:
		out.ETag = route.ETag(e.version)
	case r.kind == manifest.KindPolicy: // a dry run
		var preview callPreview
		preview, err = a.previewPolicies(ctx, p)
		out.Body.Calls = preview.changed
		out.Body.Warnings = append(out.Body.Warnings, preview.unexamined...)
	}
	return out, err
}

// deleteResource handles a DELETE as a change with one edit.
func (a *API) deleteResource(ctx context.Context, name wire.ResourceName, c condition) error {
	p, err := a.changeOne(ctx, false, edit{ChangedResource: wire.ChangedResource{ResourceName: name}, condition: c, isFinal: true})
	if err == nil && p.index == 0 {
		return route.ErrNoResource(name.Kind, name.Name)
	}
	return err
}

// changeOne runs a change that has a single edit. After a commit, the edit's result is the resource as it is stored.
func (a *API) changeOne(ctx context.Context, dryRun bool, wanted edit) (*changePlan, error) {
	list := func(raftfsm.View) ([]*edit, error) { return []*edit{new(wanted)}, nil }
	p, err := a.runChange(ctx, change{ChangeMode: wire.ChangeMode{DryRun: dryRun}, list: list, removesPermits: true})
	if err != nil || p.index == 0 || wanted.document == nil {
		return p, err
	}
	e := p.edits[0]
	if p.isRepeat {
		e.Outcome = wire.Changed // the history may no longer have the revision, which says whether the resource was new
	}
	if stored := a.kinds[e.Kind].stored(a.Store.Read(), e.Name); stored != nil {
		e.result = stored
	} else if p.isRepeat {
		return nil, huma.Error410Gone("this write was carried out, and " + e.String() + " was deleted since")
	}
	return p, nil
}

// condition holds the headers If-Match and If-None-Match (RFC 9110, section 13.1). The zero value always holds.
type condition struct {
	ifMatch   string
	mustBeNew bool
}

// check evaluates the condition for a resource's version, which is 0 if the resource does not exist.
func (c condition) check(version uint64) error {
	switch {
	case c.mustBeNew && version != 0:
		return huma.Error412PreconditionFailed("the resource exists already")
	case c.ifMatch != "" && version == 0:
		return huma.Error412PreconditionFailed("the resource does not exist")
	case c.ifMatch != "" && c.ifMatch != "*" && c.ifMatch != route.ETag(version):
		return huma.Error412PreconditionFailed("the resource was changed meanwhile, its ETag is " + route.ETag(version) + ": read it again")
	}
	return nil
}
