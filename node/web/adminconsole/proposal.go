package adminconsole

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/web/once"
)

// proposal is a resource that a form wants to write. The form's POST handler builds it and ends with
//
//	return q.propose(proposal{
//		Resource: agent, ETag: etag, Title: "Change the roles", Summary: "Billing gets the role finance.",
//		Next: q.agentLink(), Notice: "The roles are saved.",
//	})
//
// The first POST only shows a preview. Its button Apply posts to the same route, so the handler runs again with the same values and must
// change nothing before it calls propose. That second call writes the resource and ETag of the preview, whatever the handler has built or
// read this time. The preview's other button calls the route's again handler with the entered values, or leads back if there is none.
type proposal struct {
	Resource manifest.Resource
	// ETag is the version that Resource is an edit of. If it is empty, the resource must not exist yet.
	ETag string
	// Title and Summary, which is a sentence, introduce the preview.
	Title, Summary string
	// Next is the page to show after the write, with Notice at its top. The default notice names the resource and the outcome.
	Next, Notice string
	// Command is the command line that makes the same change. The default applies the preview's YAML.
	Command string
	// After, if set, runs after the write. It returns the notice in the place of Notice, and may add warnings.
	After func(*client.Applied) string
	// IsDirect skips the preview, unless the change has losses or the form sends the field "preview".
	IsDirect bool
	// HasFailedTest makes the preview's main button lead back to the form.
	HasFailedTest bool
}

// previewed is what a preview has shown. It travels through the browser encrypted, because the form and the resource can hold secrets.
type previewed struct {
	form     url.Values
	resource manifest.Resource
	etag     string
	losses   string
}

// propose shows the preview of a write, or makes the write if the request confirms that preview.
func (q *request) propose(p proposal) error {
	q.kind = p.Resource.Head().Kind
	if err := q.followOtherChanges(&p); err != nil {
		return err
	}
	var accepted string
	if q.previewed != nil {
		p.Resource, p.ETag, accepted = q.previewed.resource, q.previewed.etag, q.previewed.losses
	}
	planned, err := q.put(p, true)
	if err != nil {
		return err
	}
	isAgreed := q.previewed != nil || (p.IsDirect && q.Value("preview") == "" && q.Meanwhile == nil)
	// Somebody else's change may have given the server an address to which the sender does not want to send the key.
	mayHaveMoved := q.Meanwhile != nil && q.Meanwhile.mayHaveMovedServer()
	if mayHaveMoved && planned.SecretChanged {
		q.Notice = "Your new secret was not tested, because the server's address may have changed. Choose Test afterwards."
	} else if !mayHaveMoved && q.previewed == nil && q.testKey(p.Resource).HasFailed() {
		p.HasFailedTest = true
	}
	if lost := planned.Losses.Describe(); p.HasFailedTest || !isAgreed || (lost != "" && lost != accepted) {
		return q.showPreview(p, planned)
	}
	applied, err := q.put(p, false)
	if err != nil {
		return err
	}
	if p.After != nil {
		p.Notice = p.After(&applied)
	}
	return q.written(p.Next, p.Notice, applied)
}

// followOtherChanges makes p an edit of the resource's present version. It withdraws the confirmation of a preview of an earlier one.
func (q *request) followOtherChanges(p *proposal) (err error) {
	if q.Meanwhile != nil {
		p.Command = "" // it would replace whole lists
		p.Resource, p.ETag, err = q.Meanwhile.rebase(p.Resource)
		if err != nil {
			return err
		}
	}
	switch previewed := q.previewed; {
	case previewed == nil:
		return nil
	case previewed.etag == p.ETag:
		q.Meanwhile, q.status = nil, http.StatusOK // the preview has shown those changes
		return nil
	case q.Meanwhile != nil:
		q.previewed = nil
		return nil
	default: // the form has no version, so the handler has edited the present one
		q.previewed = nil
		name := wire.ResourceName{Kind: q.kind, Name: p.Resource.Head().Metadata.Name}
		present, err := q.api.OpenDraft(q.ctx, name.Kind, name.Name)
		if err != nil && !client.IsNotFound(err) {
			return err
		}
		return q.noteChangesSince(previewed.etag, name, present)
	}
}

func (q *request) put(p proposal, dryRun bool) (client.Applied, error) {
	applied, err := q.api.Put(q.ctx, p.Resource, client.PutOptions{DryRun: dryRun, IfMatch: p.ETag, Create: p.ETag == ""})
	if statusOf(err) != http.StatusPreconditionFailed {
		return applied, err
	}
	subject := kindTitle(q.kind) + " " + p.Resource.Head().Metadata.Name
	if p.ETag == "" {
		taken := wire.Detail{Location: "body.metadata.name", Message: subject + " exists already. Edit it, or choose another name."}
		return applied, &wire.Error{Status: http.StatusPreconditionFailed, Details: []wire.Detail{taken}}
	}
	return applied, refuse(http.StatusPreconditionFailed,
		subject+" was changed meanwhile, so nothing was written. Send the form again to see that change.")
}

// written leads to the page that follows a write.
func (q *request) written(next, notice string, applied client.Applied) error {
	if notice == "" {
		head := applied.Resource.Head()
		notice = fmt.Sprintf("%s %s is %s.", kindTitle(head.Kind), head.Metadata.Name, applied.Outcome)
	}
	for _, effect := range applied.Losses.Effects() {
		notice += " The change " + effect + "."
	}
	return q.redirectWithNotice(next, fitNotice(notice, applied.Warnings, applied.Notes...))
}

func (q *request) showPreview(p proposal, planned client.Applied) (err error) {
	var diff []diffLine
	if q.Meanwhile != nil && !q.Meanwhile.IsDeleted() {
		if diff, err = q.Meanwhile.compare(planned); err != nil {
			return err
		}
	}
	button := "Apply"
	if p.HasFailedTest {
		button = "Store anyway"
	} else if q.Meanwhile != nil && (len(q.Meanwhile.Conflicts) > 0 || q.Meanwhile.IsOpenedUnknown) {
		button = "Apply anyway"
	}
	text, err := yamlOf(manifest.Declared(p.Resource))
	if err != nil {
		return err
	}
	sealed, err := q.sealPreview(previewed{
		form: q.r.Form, resource: p.Resource, etag: p.ETag, losses: planned.Losses.Describe(),
	})
	if err != nil {
		return err
	}
	apply := action{
		Path: link(q.path()), Label: button, CSRF: q.CSRF(), Once: once.NewValue(), Back: q.Back(),
		Fields: map[string]string{"previewed": sealed},
	}
	q.Here = q.Back()
	return q.render("proposal", p.Title, data{
		"Command": p.Command, "HasFailedTest": p.HasFailedTest, "Noun": pagesOf(q.kind).noun,
		"Summary": p.Summary, "Checked": planned, "YAML": text, "Apply": apply, "IsUnchanged": planned.Outcome == wire.Unchanged,
		"HasForm": q.console.routes["POST "+q.path()].again != nil, "Head": p.Resource.Head(), "IsNew": p.ETag == "", "Diff": diff,
	})
}

// previewBinding makes a sealed preview useless in another session and at another route.
func (q *request) previewBinding() crypto.Binding {
	return crypto.Binding{Kind: "console-preview", ID: q.r.URL.Path + " " + q.CSRF()}
}

func (q *request) sealPreview(p previewed) (string, error) {
	resource, err := manifest.Reveal(manifest.Declared(p.resource))
	if err != nil {
		return "", err
	}
	values := url.Values{"form": {p.form.Encode()}, "resource": {string(resource)}, "etag": {p.etag}, "losses": {p.losses}}
	return q.sealValues(values, q.previewBinding())
}

// resumePreview replaces the form of a preview's buttons with the form that led to the preview. It reports whether the user wants to
// return to that form.
func (q *request) resumePreview() (wantsForm bool, err error) {
	text := q.r.PostForm.Get("previewed")
	if text == "" {
		return false, nil
	}
	values := openValues(q.console.Sealer, text, q.previewBinding())
	resource, err := manifest.Decode([]byte(values.Get("resource")))
	if err != nil {
		return false, invalid("This preview is no longer valid, so nothing was written. Fill in the form again.")
	}
	wantsForm = q.Value("revise") != ""
	form, _ := url.ParseQuery(values.Get("form")) // cannot fail: sealPreview encoded it
	q.r.Form, q.r.PostForm = form, form
	if !wantsForm {
		q.previewed = &previewed{resource: resource, etag: values.Get("etag"), losses: values.Get("losses")}
	}
	return wantsForm, nil
}
