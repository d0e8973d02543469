package adminconsole

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// editor lists and edits the resources of any kind as YAML.
type editor struct{ Kind manifest.Kind }

// Path returns the path of the kind's list page, relative to the console.
func (e editor) Path() string { return "resources/" + e.Kind.Plural() }

func (e editor) list(q *request) error {
	list, err := listResources[manifest.Envelope](q, e.Kind, e.Path())
	if err != nil {
		return err
	}
	title := kindTitle(e.Kind) + "s"
	if e.Kind == manifest.KindPolicy {
		title = tabPolicies
	}
	return q.render("resources", title, data{"Editor": e, "List": list, "Noun": pagesOf(e.Kind).noun})
}

func (e editor) open(q *request) (err error) {
	var r manifest.Resource
	text, etag := e.Kind.Example(), ""
	if name := q.Value("name"); name != "" {
		r, etag, err = q.api.Get(q.ctx, e.Kind, name)
	}
	if err == nil && r != nil {
		text, err = yamlOf(r)
	}
	if err != nil {
		return err
	}
	q.r.Form.Set("text", text)
	q.r.Form.Set("etag", etag)
	return e.show(q, data{})
}

func (e editor) show(q *request, d data) error {
	title := "New " + pagesOf(e.Kind).noun
	if name := q.Value("name"); name != "" {
		title = kindTitle(e.Kind) + " " + name
	}
	q.isEditingYAML = true
	d["Editor"], q.Here = e, link(e.Path()+"/edit", "name", q.Value("name"))
	return q.render("editor", title, d)
}

// parse reads the form's document.
func (e editor) parse(q *request) (*manifest.Document, error) {
	documents, err := manifest.ParseYAML("", []byte(q.document()))
	if err != nil {
		return nil, err
	}
	if len(documents) != 1 || documents[0].Head().Kind != e.Kind {
		return nil, invalid("Give exactly one document of kind %s. `sallyport apply` takes several.", e.Kind)
	}
	d := documents[0]
	if problems := manifest.Unresolved(d.Resource); len(problems) > 0 {
		return nil, d.Locate(problems)
	}
	return d, nil
}

// put applies the form's document. It replaces only the version that was opened (If-Match). A changed name creates a new resource.
func (e editor) put(q *request, d *manifest.Document, dryRun bool) (client.Applied, error) {
	how := client.PutOptions{DryRun: dryRun, Create: true}
	if d.Head().Metadata.Name == q.Value("name") {
		how.Create, how.IfMatch = false, q.Value("etag")
	}
	applied, err := q.api.Put(q.ctx, d.Resource, how)
	for _, bound := range d.EmptyBounds() {
		if !slices.Contains(applied.Warnings, bound.Error()) {
			applied.Warnings = append(applied.Warnings, bound.Error())
		}
	}
	return applied, d.Locate(asProblems(err))
}

func (q *request) document() string { return strings.ReplaceAll(q.Value("text"), "\r\n", "\n") + "\n" }

// apply asks first if the change has any loss, removes settings, or replaces a secret with one that is not known to work. The form then
// names the losses that were shown, so that others are asked again.
func (e editor) apply(q *request) error {
	document, err := e.parse(q)
	if err != nil {
		return e.refused(q, err)
	}
	if err := e.noteOtherChanges(q, document); err != nil {
		return e.refused(q, err)
	}
	if q.Meanwhile != nil {
		return e.proposeMerge(q, document)
	}
	planned := client.Applied{Resource: document.Resource}
	if client.MayHaveLosses(e.Kind) {
		if planned, err = e.put(q, document, true); err != nil {
			return e.refused(q, err)
		}
	}
	replacement, err := e.readReplacement(q, document, planned)
	if err != nil {
		return e.refused(q, err)
	}
	var risks []string
	if planned.Outcome == wire.Changed && planned.SecretChanged {
		risks = q.testKey(document.Resource).Risks(replacement)
	}
	removed := replacement.RemovedSettings()
	lost := strings.Trim(planned.Losses.Describe()+", "+strings.Join(slices.Concat(removed, risks), ", "), ", ")
	if lost != "" && q.Value("accepted") != lost {
		return e.show(q, data{"Checked": planned, "Removed": removed, "Risks": risks, "Losses": lost})
	}
	applied, err := e.put(q, document, false)
	if err != nil {
		return e.refused(q, err)
	}
	return q.written(link(e.Path()+"/edit", "name", applied.Resource.Head().Metadata.Name), "", applied)
}

// noteOtherChanges sets q.Meanwhile if the document is an edit of an earlier version.
func (e editor) noteOtherChanges(q *request, d *manifest.Document) error {
	if d.Head().Metadata.Name != q.Value("name") {
		return nil
	}
	return q.checkVersion(e.Kind, q.Value("name"))
}

func (e editor) proposeMerge(q *request, d *manifest.Document) error {
	name := q.Value("name")
	err := q.propose(proposal{Resource: d.Resource, Title: kindTitle(e.Kind) + " " + name, Next: link(e.Path()+"/edit", "name", name)})
	if err != nil {
		return e.refused(q, err)
	}
	return nil
}

// reopen shows the form with the entered document.
func (e editor) reopen(q *request) error { return e.show(q, data{}) }

func (editor) readReplacement(q *request, d *manifest.Document, planned client.Applied) (manifest.Replacement, error) {
	if d.Head().Metadata.Name != q.Value("name") { // a changed name creates a new resource
		return manifest.Replacement{}, nil
	}
	return q.api.ReadReplacement(q.ctx, d.Resource, planned.Resource)
}

// check validates the document with a dry run. For a redaction, it also applies the redaction to the sample.
func (e editor) check(q *request) error {
	document, err := e.parse(q)
	if err != nil {
		return e.refused(q, err)
	}
	if err := e.noteOtherChanges(q, document); err != nil {
		return e.refused(q, err)
	}
	if q.Meanwhile != nil {
		q.Notice = "Apply first shows your edit together with the change below."
		return e.reopen(q)
	}
	applied, err := e.put(q, document, true)
	if err != nil {
		return e.refused(q, err)
	}
	replacement, err := e.readReplacement(q, document, applied)
	if err != nil {
		return e.refused(q, err)
	}
	d := data{"Checked": applied, "Removed": replacement.RemovedSettings()}
	if r, ok := applied.Resource.(*manifest.Redaction); ok && q.Value("sample") != "" {
		sample := json.RawMessage(q.Value("sample"))
		if !json.Valid(sample) {
			return e.refused(q, invalid("The sample is not JSON. Put plain text in double quotes."))
		}
		d["Redacted"], err = q.api.CheckRedaction(q.ctx, wire.RedactionRequest{Spec: r.Spec, Sample: sample})
		if err != nil {
			return e.refused(q, err)
		}
	}
	q.Notice = fmt.Sprintf("The document is valid and would be %s. Nothing is applied yet.", applied.Outcome)
	return e.show(q, d)
}

func (e editor) refused(q *request, err error) error {
	problems, ok := errors.AsType[manifest.Problems](err)
	if ok {
		err = invalid("The document has errors. They are marked below.")
	}
	q.report(err)
	return e.show(q, data{"Lines": annotate(q.document(), problems)})
}
