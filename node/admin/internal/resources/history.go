package resources

import (
	"context"
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type historyInput struct {
	Kind      manifest.Kind `query:"kind" enum:"KIND" doc:"Needs name."`
	Name      string        `query:"name" maxLength:"63" doc:"Only the changes of this resource, and restores of backups."`
	Documents bool          `query:"documents" doc:"Include each resource as it was before and after."`
	route.Page
}

func (a *API) serveListRevisions(_ context.Context, in *historyInput) (*wire.List[wire.Revision], error) {
	if (in.Kind == "") != (in.Name == "") {
		return nil, huma.Error400BadRequest("give both kind and name, or neither")
	}
	return listRevisions(a.Store.Read(), in), nil
}

type revisionInput struct {
	ID string `path:"id" maxLength:"63"`
}

func (a *API) serveGetRevision(_ context.Context, in *revisionInput) (*wire.Revision, error) {
	v := a.Store.Read()
	r, ok := v.Revision(in.ID)
	if !ok {
		return nil, errNoRevision(in.ID)
	}
	return revisionOf(v, r, true), nil
}

func errNoRevision(id string) error {
	return huma.Error404NotFound(fmt.Sprintf("there is no revision %q: `sallyport history` lists those that are kept", id))
}

func listRevisions(v raftfsm.View, in *historyInput) *wire.List[wire.Revision] {
	list := &wire.List[wire.Revision]{Items: []*wire.Revision{}}
	skipping := in.After != ""
	wanted := map[string]*raftfsm.Edit{}
	for e := range v.EditsOf(string(in.Kind), in.Name) {
		wanted[e.Revision] = e
	}
	for r := range v.Revisions() {
		if skipping {
			skipping = r.ID != in.After
			continue
		}
		var item *wire.Revision
		switch e := wanted[r.ID]; {
		case e != nil:
			item = revisionHead(v, r)
			item.Changes = append(item.Changes, changedResourceOf(e, in.Documents))
		case in.Name == "" || !hasEdits(v, r):
			item = revisionOf(v, r, in.Documents)
		default:
			continue
		}
		if in.Limit > 0 && len(list.Items) == in.Limit {
			list.Next = list.Items[in.Limit-1].ID
			break
		}
		list.Items = append(list.Items, item)
	}
	return list
}

func hasEdits(v raftfsm.View, r *raftfsm.Revision) bool {
	for range v.Edits(r.ID) {
		return true
	}
	return false
}

func revisionHead(v raftfsm.View, r *raftfsm.Revision) *wire.Revision {
	token, isStored := v.AdminToken(r.Token)
	return &wire.Revision{
		ID: r.ID, Time: wire.Time(r.Time), Author: r.Author, Token: r.Token, Message: r.Message, Undoes: r.Undoes, Index: r.Index,
		Changes:        []wire.ChangedResource{},
		ByHand:         r.ByHand,
		ByServiceToken: r.ByWorkload || (isStored && token.User == ""),
	}
}

func revisionOf(v raftfsm.View, r *raftfsm.Revision, withDocuments bool) *wire.Revision {
	out := revisionHead(v, r)
	for e := range v.Edits(r.ID) {
		out.Changes = append(out.Changes, changedResourceOf(e, withDocuments))
	}
	return out
}

func changedResourceOf(e *raftfsm.Edit, withDocuments bool) wire.ChangedResource {
	out := wire.ChangedResource{
		ResourceName: wire.ResourceName{Kind: manifest.Kind(e.Kind), Name: e.Name}, Outcome: wire.Outcome(e.Outcome),
		SecretChanged: e.SecretChanged, Destroys: e.Destroyed, Losses: wire.ParseLosses(e.Destroyed),
	}
	if withDocuments {
		out.Before, out.After = withoutKeys(out.Kind, e.Before), withoutKeys(out.Kind, e.After)
	}
	return out
}
