package adminconsole

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
)

const grantPath = "credential.grant"

// configureRoutes returns the routes of the form that changes one section of a resource, as `sallyport set` does.
func configureRoutes() map[string]route {
	changes := func(q *request, p url.Values) bool {
		section, ok := findSection(p.Get("section"))
		return ok && q.canChange(section.kind, p.Get("name")) && (p.Get("upstream") == "" || q.isOwn(manifest.KindUpstream, p.Get("upstream")))
	}
	return map[string]route{
		"GET configure":  {handle: configurePage, teams: changes},
		"POST configure": {handle: configure, again: configurePage, teams: changes, takesFile: true},
	}
}

// sectionForm is a section of one resource.
//
// A change can need a field of another section, as a new URL needs the server's key again. If the API refuses a change because of such a
// field, the form is shown again with that field added, so that it can always be completed. The parameter "ask" lists the fields that are
// added now, and "with" those that the submitted form already had.
type sectionForm struct {
	formSection
	draft    *client.Draft
	builder  *controlBuilder
	controls []*control
	// heading is the title of the form and its preview, and next is the page that follows them.
	heading, next string
	// why is the reason that the signed-in user may not write the kind, or "".
	why string
}

func (q *request) openSection() (f sectionForm, err error) {
	section, ok := findSection(q.Value("section"))
	name, pages := q.Value("name"), pagesOf(section.kind)
	f = sectionForm{formSection: section, heading: section.title + " of " + name, next: resourcePage(section.kind, name)}
	switch {
	case ok && name != "":
		f.draft, err = q.openDraft(section.kind, name)
	case section.canCreate:
		f.draft, f.heading, f.next = client.NewDraft(section.kind, q.Value("new")), "New "+pages.noun, link(pages.list)
	default:
		return f, refuse(http.StatusNotFound, "The console has no such form. Choose a page from the menu.")
	}
	if section.kind == manifest.KindCluster {
		f.heading = section.title
	}
	if upstream := q.Value("upstream"); upstream != "" {
		f.next = link("upstreams/show", "name", upstream)
	}
	f.why = q.Why("POST " + editor{section.kind}.Path() + "/edit")
	q.kind = section.kind
	return f, err
}

// buildControls makes the form's controls, with the submitted values if isEntered is set.
func (f *sectionForm) buildControls(q *request, isEntered bool) (err error) {
	f.builder = q.newControlBuilder(f.draft.Resource)
	f.builder.isEntered = isEntered
	if f.kind == manifest.KindUpstream && q.team == nil {
		settings, _, err := q.clusterSettings()
		if err != nil {
			return err
		}
		f.builder.offersVault = len(settings.Spec.SecretPaths) > 0
	}
	with := f.captionsAt(q.r.Form["with"])
	f.controls, err = f.builder.buildAll(slices.Concat(with, f.captions))
	if err != nil {
		return err
	}
	f.builder.isEntered = false
	asked, err := f.builder.buildAll(f.captionsAt(difference(q.r.Form["ask"], q.r.Form["with"])))
	f.controls = append(asked, f.controls...)
	if !f.hasControlFor(grantPath) {
		f.controls = acceptedBy(grantOf(f.draft.Resource), f.controls)
	}
	return err
}

// captionsAt returns the captions of other sections' fields.
func (f *sectionForm) captionsAt(paths []string) (captions []caption) {
	for _, path := range paths {
		c, ok := findCaption(f.kind, path)
		isSame := func(other caption) bool { return other.path == c.path }
		if ok && !slices.ContainsFunc(f.captions, isSame) && !slices.ContainsFunc(captions, isSame) {
			captions = append(captions, c)
		}
	}
	return captions
}

func (f *sectionForm) hasControlFor(path string) bool {
	return slices.ContainsFunc(f.controls, func(c *control) bool { return c.path == path })
}

func grantOf(r manifest.Resource) string {
	if u, ok := r.(*manifest.Upstream); ok {
		return cmp.Or(string(u.Spec.Credential.Grant), "none")
	}
	return ""
}

// acceptedBy returns the controls without those for the fields of other grants.
func acceptedBy(grant string, controls []*control) []*control {
	return slices.DeleteFunc(slices.Clone(controls), func(c *control) bool { return c.Grants() != nil && !slices.Contains(c.Grants(), grant) })
}

func configurePage(q *request) error {
	f, err := q.openSection()
	if err != nil {
		return err
	}
	isNew, isSubmitted := q.Value("name") == "", q.r.Method == http.MethodPost
	if r, isRedaction := f.draft.Resource.(*manifest.Redaction); isRedaction && isNew && !isSubmitted {
		if err := q.suggestRedaction(r); err != nil {
			return err
		}
	}
	if p, isPolicy := f.draft.Resource.(*manifest.Policy); isPolicy && isNew && !isSubmitted {
		if err := q.suggestExceptions(p); err != nil {
			return err
		}
	}
	if err := f.buildControls(q, isSubmitted); err != nil {
		return err
	}
	q.placeProblems(f.controls)
	lists, err := f.builder.listSuggestions()
	if err != nil {
		return err
	}
	target := []string{"section", f.id, "name", q.Value("name"), "upstream", q.Value("upstream")}
	q.Here = link("configure", target...)
	submit, err := q.Action("configure", "Preview", append(target, versionField, f.draft.ETag)...)
	if err != nil {
		return err
	}
	submit.Why = f.why
	d := data{
		"Introduction": f.introduction, "Controls": f.controls, "Suggestions": lists, "IsNew": isNew, "Submit": submit, "Next": f.next,
		"With":    f.captionPaths(q),
		"HasFile": f.hasControlFor(descriptionPath),
		"CanGrow": slices.ContainsFunc(f.controls, func(c *control) bool { return c.Widget == widgetEntries }),
	}
	if isNew || f.draft.Stored != nil {
		d["Editor"] = q.Offered(editor{f.kind}.Path()+"/edit", "name", q.Value("name"))
	}
	return q.render("configure", f.heading, d)
}

// captionPaths returns the paths of the fields that the form has besides those of its section.
func (f *sectionForm) captionPaths(q *request) (paths []string) {
	for _, c := range f.captionsAt(slices.Concat(q.r.Form["ask"], q.r.Form["with"])) {
		if f.hasControlFor(c.path) {
			paths = append(paths, c.path)
		}
	}
	return paths
}

// suggestRedaction fills in the form for a new redaction.
func (q *request) suggestRedaction(r *manifest.Redaction) error {
	r.Spec.Classes = []string{"email", "phone"}
	r.Spec.Upstreams = q.words("upstream")
	base := strings.TrimPrefix(q.Value("upstream")+"-personal-data", "-")
	all, err := q.api.List(q.ctx, manifest.KindRedaction)
	name := base
	for n := 2; slices.ContainsFunc(all, func(r manifest.Resource) bool { return r.Head().Metadata.Name == name }); n++ {
		name = base + "-" + strconv.Itoa(n)
	}
	q.r.Form.Set("new", name)
	return err
}

func configure(q *request) error {
	f, err := q.openSection()
	switch {
	case err != nil:
		return err
	case f.why != "":
		return refuse(http.StatusForbidden, "This action is not available: "+f.why+".")
	case q.Value(versionField) != f.draft.ETag: // without a version, the positions of entries mean nothing
		return refuse(http.StatusPreconditionFailed, "Nothing was written, because the form does not name the version that it edits.")
	case q.Value("grow") != "": // the form is shown again with an empty entry after each list
		return configurePage(q)
	}
	err = f.submit(q)
	for _, p := range problemsOf(err) {
		q.r.Form.Add("ask", p.at)
	}
	return err
}

func (f *sectionForm) submit(q *request) error {
	if err := f.buildControls(q, true); err != nil {
		return err
	}
	if len(f.builder.mistakes) > 0 {
		return f.builder.mistakes
	}
	assignments, sentences, err := f.collectChanges()
	if err != nil {
		return err
	}
	if err := q.api.Assign(q.ctx, f.draft, assignments...); err != nil {
		return err
	}
	if err := q.useDescription(f.draft); err != nil {
		return err
	}
	summary, command := strings.Join(sentences, "\n"), f.command(assignments)
	if u, ok := f.draft.Resource.(*manifest.Upstream); ok {
		summary = u.Spec.HideKeysIn(summary)
		if u.Spec.HideKeysIn(command) != command {
			command = ""
		}
	}
	if q.Value(descriptionPath) != "" {
		summary = strings.TrimSpace("The description is replaced.\n" + summary)
		command += " --openapi FILE"
	}
	summary += describeSealing(f.draft.SealNewKeys())
	if err := q.api.CheckDraft(q.ctx, f.draft); err != nil {
		return err
	}
	if len(f.draft.Warnings) > 0 {
		q.Problem = "Warning: " + strings.Join(f.draft.Warnings, "; ")
	}
	if q.Value("name")+q.Value("upstream") == "" {
		f.next = resourcePage(f.kind, q.Value("new"))
	}
	p := proposal{Resource: f.draft.Resource, ETag: f.draft.ETag, Title: f.heading, Summary: summary, Next: f.next, Command: command}
	if u, ok := f.draft.Resource.(*manifest.Upstream); ok && f.id == restSection().id { // the server's page shows the tools last listed
		p.After = func(applied *client.Applied) string { return "The operations are saved." + q.tryListing(u, applied) }
	}
	return q.propose(p)
}

// collectChanges returns the assignments that the form makes, and the sentences that describe them.
func (f *sectionForm) collectChanges() (assignments []manifest.Assignment, sentences []string, _ error) {
	grant := grantOf(f.draft.Resource)
	if i := slices.IndexFunc(f.controls, func(c *control) bool { return c.path == grantPath }); i >= 0 {
		grant = f.controls[i].Values[0]
	}
	var removals []manifest.Assignment
	for _, c := range acceptedBy(grant, f.controls) {
		changes := c.assignments(f.draft.Resource)
		if len(changes) == 0 {
			continue
		}
		sentences = append(sentences, c.describeChange())
		if c.Widget == widgetCheckbox && c.editedJSON() == nil { // a change within an unticked object must not bring it back
			removals = append(removals, changes...)
		} else {
			assignments = append(assignments, changes...)
		}
	}
	if grant == grantOf(f.draft.Resource) {
		return append(assignments, removals...), sentences, nil
	}
	unused, labels, err := f.removeFieldsOfOtherGrants(grant)
	if len(labels) > 0 {
		sentences = append(sentences, "This removes the settings that the new kind does not use: "+strings.Join(labels, ", ")+".")
	}
	return slices.Concat(assignments, removals, unused), sentences, err
}

func (f *sectionForm) removeFieldsOfOtherGrants(grant string) (removals []manifest.Assignment, labels []string, _ error) {
	for _, c := range captionsOf(f.kind) {
		field, err := f.kind.Field(c.path)
		if err != nil {
			return nil, nil, err
		}
		if field.Grants() == nil || slices.Contains(field.Grants(), grant) || f.builder.storedAt(c.path) == nil {
			continue
		}
		removals = append(removals, manifest.Assignment{Field: field, Operator: manifest.Replace})
		labels = append(labels, c.label)
	}
	return removals, labels, nil
}

// command returns the command line that makes the same change, or "" if that would show a secret.
func (f *sectionForm) command(assignments []manifest.Assignment) string {
	verb := "set"
	if f.draft.Stored == nil {
		verb = "create"
	}
	words := []string{"sallyport", verb, f.kind.Noun(), f.draft.Resource.Head().Metadata.Name}
	for _, a := range assignments {
		if a.HasSecrets {
			return ""
		}
		words = append(words, shellWord(a.String()))
	}
	return strings.Join(words, " ")
}
