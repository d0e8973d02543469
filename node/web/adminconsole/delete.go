package adminconsole

import (
	"fmt"
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// DeleteAction returns the button that asks whether to delete a resource.
func (q *request) DeleteAction(k manifest.Kind, name string) (action, error) {
	return q.Action(editor{k}.Path()+"/delete", "Delete "+pagesOf(k).noun, "id", name)
}

// confirmDeletion says what goes with a resource, from a dry run of the deletion. console.js shows the page's question as a dialog. The
// resource's own page does not contain the question, because a dry run needs the leader and replays a day of calls.
func (e editor) confirmDeletion(q *request) error {
	name, pages := q.Value("id"), pagesOf(e.Kind)
	q.kind = e.Kind
	q.Here = resourcePage(e.Kind, name)
	submit, err := q.DeleteAction(e.Kind, name)
	if err != nil {
		return err
	}
	// The question is always about the present version, so it does not keep that of a submitted form.
	_, submit.Fields[versionField], err = q.api.Get(q.ctx, e.Kind, name)
	if err != nil {
		return err
	}
	d := data{"Submit": submit, "Consequence": pages.whenDeleted}
	switch planned, err := q.api.Delete(q.ctx, wire.ResourceName{Kind: e.Kind, Name: name}, true); {
	case err == nil:
		submit.Fields["accepted"] = planned.Losses.Describe()
		d["Planned"] = planned
		d["Warnings"] = difference(planned.Warnings, planned.Notes)
	case statusOf(err) == http.StatusConflict: // for example, another resource depends on this one
		d["Refusal"] = err.Error()
	default:
		return err
	}
	title := fmt.Sprintf("Delete the %s %s?", pages.noun, name)
	if e.Kind == manifest.KindCluster {
		title = "Delete the " + pages.noun + "?"
	}
	return q.render("delete", title, d)
}

// delete asks again if the deletion would now destroy something other than what its question has shown.
func (e editor) delete(q *request) error {
	name := wire.ResourceName{Kind: e.Kind, Name: q.Value("id")}
	q.kind = e.Kind
	if err := q.checkVersion(e.Kind, name.Name); err != nil {
		return err
	}
	if q.Meanwhile != nil {
		return e.confirmDeletion(q)
	}
	if q.r.Form.Has("accepted") {
		planned, err := q.api.Delete(q.ctx, name, true)
		if err != nil {
			return err
		}
		if planned.Losses.Describe() != q.Value("accepted") {
			q.report(refuse(http.StatusConflict, "Nothing was deleted, because what goes with it has changed meanwhile."))
			return e.confirmDeletion(q)
		}
	}
	deleted, err := q.api.Delete(q.ctx, name, false)
	if err != nil {
		return err
	}
	return q.written(link(pagesOf(e.Kind).list), fmt.Sprintf("%s %s is deleted.", kindTitle(e.Kind), name.Name), deleted)
}
