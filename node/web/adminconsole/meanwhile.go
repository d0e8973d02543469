package adminconsole

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// versionField is the hidden input with the ETag of the resource that a form was filled in from.
const versionField = "etag"

// meanwhile describes a resource that has changed since its form was opened.
//
// Such a form stays an edit of the version that it was opened with: openDraft returns that version from the history, so the entered values
// keep their meaning, also when the form is shown again. propose then merges the edit into the present version, and always shows a
// preview first, which begins with the changes that others have made.
type meanwhile struct {
	Name wire.ResourceName
	// Revisions are the newest of those changes. The history lacks some kinds of change, such as the restore of a backup.
	Revisions        []*wire.Revision
	HasMoreRevisions bool
	// Conflicts names the fields that both the form and one of those changes have edited.
	Conflicts []string
	// IsOpenedUnknown is set if the history lacks the form's version, so that conflicts cannot be found.
	IsOpenedUnknown bool

	hasChangedSecret bool
	opened           manifest.Resource
	// present is nil if the resource was deleted.
	present *client.Draft
}

// openDraft reads the resource that a form edits, in the version that the form was opened with.
func (q *request) openDraft(kind manifest.Kind, name string) (*client.Draft, error) {
	present, err := q.api.OpenDraft(q.ctx, kind, name)
	isAbsent := client.IsNotFound(err)
	if err != nil && !isAbsent {
		return nil, err
	}
	if isAbsent && kind == manifest.KindCluster { // a new cluster has no settings
		present, err = client.NewDraft(kind, name), nil
	}
	version, hasVersion := q.submittedVersion()
	if !hasVersion || (present != nil && present.ETag == version) {
		return present, err
	}
	if err := q.noteChangesSince(version, wire.ResourceName{Kind: kind, Name: name}, present); err != nil {
		return nil, err
	}
	if q.Meanwhile.opened == nil {
		return nil, err
	}
	draft := &client.Draft{Resource: manifest.Declared(q.Meanwhile.opened), ETag: version}
	if version != "" {
		draft.Stored = q.Meanwhile.opened
	}
	// The handler edits the draft in place, so the merge needs a copy of its own.
	q.Meanwhile.opened, err = copyOf(q.Meanwhile.opened)
	return draft, err
}

// checkVersion sets q.Meanwhile as openDraft does, for a form that needs no draft.
func (q *request) checkVersion(kind manifest.Kind, name string) error {
	if version, _ := q.submittedVersion(); version == "" {
		return nil
	}
	_, err := q.openDraft(kind, name)
	return err
}

// submittedVersion returns the ETag that the request's form was opened with. It is empty if the resource did not exist then.
func (q *request) submittedVersion() (etag string, ok bool) {
	return q.r.PostForm.Get(versionField), q.r.PostForm.Has(versionField)
}

// noteChangesSince sets q.Meanwhile. If the history does not have the version that etag names, the present one stands in for it. The
// preview then shows as the form's own changes whatever it would undo.
func (q *request) noteChangesSince(etag string, name wire.ResourceName, present *client.Draft) error {
	const mostRead, mostShown = 100, 5
	list, err := q.api.Revisions(q.ctx, client.RevisionQuery{Resource: name, Documents: true}, client.Page{Limit: mostRead})
	if err != nil {
		return err
	}
	later := slices.DeleteFunc(list.Items, func(r *wire.Revision) bool { return len(r.Changes) == 0 || !r.IsAfter(etag) })
	m := &meanwhile{Name: name, Revisions: later[:min(len(later), mostShown)], HasMoreRevisions: len(later) > mostShown, present: present}
	m.hasChangedSecret = slices.ContainsFunc(later, func(r *wire.Revision) bool { return r.Changes[0].SecretChanged })
	q.Meanwhile = m
	q.status = http.StatusPreconditionFailed
	switch {
	case etag == "":
		m.opened = client.NewDraft(name.Kind, name.Name).Resource
	case len(later) > 0 && len(later) < mostRead && len(later[len(later)-1].Changes[0].Before) > 0:
		m.opened, err = manifest.Decode(later[len(later)-1].Changes[0].Before)
	case present != nil:
		m.IsOpenedUnknown = true
		m.opened, err = copyOf(present.Resource)
	}
	return err
}

func copyOf(r manifest.Resource) (manifest.Resource, error) {
	text, err := manifest.Reveal(manifest.Declared(r))
	if err != nil {
		return nil, err
	}
	return manifest.Decode(text)
}

// IsDeleted reports whether the resource no longer exists.
func (m *meanwhile) IsDeleted() bool { return m.present == nil }

// mayHaveMovedServer reports whether the changes may have altered where the test of a server's key sends it. Regions count, because the
// node that makes the test sees the key.
func (m *meanwhile) mayHaveMovedServer() bool {
	if m.Name.Kind != manifest.KindUpstream {
		return false
	}
	opened, isKnown := m.opened.(*manifest.Upstream)
	if !isKnown || m.IsOpenedUnknown || m.IsDeleted() {
		return true
	}
	before, now := &opened.Spec, &m.present.Resource.(*manifest.Upstream).Spec
	return before.URL != now.URL || before.Insecure != now.Insecure || !slices.Equal(before.Regions, now.Regions)
}

// rebase turns an edit of the opened version into an edit of the present one.
func (m *meanwhile) rebase(edited manifest.Resource) (_ manifest.Resource, etag string, _ error) {
	if m.IsDeleted() {
		return nil, "", refuse(http.StatusPreconditionFailed,
			"Nothing was written. To bring back "+m.Name.Name+", roll its deletion back under History.")
	}
	var documents [3][]byte
	for i, r := range []manifest.Resource{m.opened, edited, m.present.Resource} {
		text, err := manifest.Reveal(manifest.Declared(r))
		if err != nil {
			return nil, "", err
		}
		documents[i] = text
	}
	var joiner merger
	merged, err := manifest.Decode(joiner.merge("", documents[0], documents[1], documents[2]))
	for _, path := range joiner.conflicts {
		path = strings.TrimPrefix(path, "spec.")
		label, _ := labelAt(m.Name.Kind, path)
		m.Conflicts = append(m.Conflicts, cmp.Or(label, path))
	}
	return merged, m.present.ETag, err
}

// compare returns what a write would change in the present version. Documents do not show their secrets, so only the plan of the write
// can reveal a conflict about one.
func (m *meanwhile) compare(planned client.Applied) ([]diffLine, error) {
	if m.hasChangedSecret && planned.SecretChanged {
		m.Conflicts = append(m.Conflicts, "a secret")
	}
	before, err := json.Marshal(manifest.Declared(m.present.Resource))
	if err != nil {
		return nil, err
	}
	after, err := json.Marshal(manifest.Declared(planned.Resource))
	if err != nil {
		return nil, err
	}
	return diffLines(wire.ChangedResource{ResourceName: m.Name, Outcome: planned.Outcome, Before: before, After: after})
}
