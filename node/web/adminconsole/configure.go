package adminconsole

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
)

// configureRoutes returns the routes of the form that changes one section of a resource, as `sallyport set` does.
func configureRoutes() map[string]route {
	changes := func(q *request, p url.Values) bool {
		section, ok := formSections()[p.Get("section")]
		return ok && q.canChange(section.kind, p.Get("name")) && (p.Get("upstream") == "" || q.isOwn(manifest.KindUpstream, p.Get("upstream")))
	}
	return map[string]route{
		"GET configure":  {handle: configurePage, teams: changes},
		"POST configure": {handle: configure, again: configurePage, teams: changes},
	}
}

// sectionForm is a section of one resource.
type sectionForm struct {
	formSection
	draft  *client.Draft
	inputs []*sectionInput
	// heading is the title of the form and its preview, and next is the page that follows them.
	heading, next string
	// why is the reason that the signed-in user may not write the kind, or "".
	why string
}

func (q *request) openSection() (f sectionForm, err error) {
	section, ok := formSections()[q.Value("section")]
	name, path := q.Value("name"), editor{section.kind}.Path()
	f = sectionForm{formSection: section, heading: section.title + " " + name, next: link(path), why: q.Why("POST " + path + "/edit")}
	switch {
	case ok && name != "":
		f.draft, err = q.api.OpenDraft(q.ctx, section.kind, name)
	case section.kind == manifest.KindRedaction:
		f.draft, f.heading = client.NewDraft(section.kind, q.Value("new")), "New redaction"
	default:
		err = refuse(http.StatusNotFound, "The console has no such form. Choose a page from the menu.")
	}
	if err != nil {
		return f, err
	}
	if section.page != "" {
		f.next = link(section.page, "name", name)
	} else if upstream := q.Value("upstream"); upstream != "" {
		f.next = link("upstreams/show", "name", upstream)
	}
	for _, caption := range section.fields {
		field, err := section.kind.Field(caption.path)
		if err != nil {
			return f, err
		}
		f.inputs = append(f.inputs, &sectionInput{
			Field: field, Label: caption.label, Hint: cmp.Or(caption.hint, field.Description), Values: field.ValuesIn(f.draft.Resource),
		})
	}
	return f, nil
}

func configurePage(q *request) error {
	f, err := q.openSection()
	if err != nil {
		return err
	}
	isNew, isSubmitted := f.draft.Stored == nil, q.r.Method == http.MethodPost
	if isNew && !isSubmitted {
		name, err := q.unusedName(f.kind, strings.TrimPrefix(q.Value("upstream")+"-personal-data", "-"))
		if err != nil {
			return err
		}
		q.r.Form.Set("new", name)
		q.r.Form.Set("upstreams", q.Value("upstream"))
		q.r.Form["classes"] = []string{"email", "phone"}
	}
	// Values that were entered for an earlier version are dropped, because submitting them again would undo somebody else's change.
	showsEntered := isNew || (isSubmitted && q.Value("etag") == f.draft.ETag)
	for _, input := range f.inputs {
		if showsEntered {
			input.Values = input.entered(q.r.Form)
		}
		if f.kind == manifest.KindIdentityProvider {
			input.People = q.namesOfAdmins(q.Value("name"), input.Values)
		}
	}
	target := []string{"section", q.Value("section"), "name", q.Value("name"), "upstream", q.Value("upstream")}
	q.Here = link("configure", target...)
	submit, err := q.Action("configure", "Preview", append(target, "etag", f.draft.ETag)...)
	if err != nil {
		return err
	}
	submit.Why = f.why
	return q.render("configure", f.heading, data{
		"Introduction": f.introduction, "Inputs": f.inputs, "IsNew": isNew, "Submit": submit, "Next": f.next,
		"Editor": q.Offered(editor{f.kind}.Path()+"/edit", "name", q.Value("name")),
	})
}

// unusedName returns base, with a number if a resource of the kind has that name.
func (q *request) unusedName(k manifest.Kind, base string) (string, error) {
	all, err := q.api.List(q.ctx, k)
	name := base
	for n := 2; slices.ContainsFunc(all, func(r manifest.Resource) bool { return r.Head().Metadata.Name == name }); n++ {
		name = base + "-" + strconv.Itoa(n)
	}
	return name, err
}

// namesOfAdmins returns the names of the users among the first entries of spec.admins, by entry.
func (q *request) namesOfAdmins(provider string, entries []string) map[string]string {
	names := map[string]string{}
	for _, entry := range entries[:min(len(entries), pageSize)] {
		subject, isUser := strings.CutPrefix(entry, "user:")
		if !isUser {
			continue
		}
		id := provider + "#" + subject
		if u, err := q.api.RuleUser(q.ctx, id); err == nil && u.ID == id && u.Name != "" {
			names[entry] = u.Name
		}
	}
	return names
}

func configure(q *request) error {
	f, err := q.openSection()
	switch {
	case err != nil:
		return err
	case f.why != "":
		return refuse(http.StatusForbidden, "This action is not available: "+f.why+".")
	case q.Value("etag") != f.draft.ETag:
		return refuse(http.StatusPreconditionFailed, q.Value("name")+" was changed meanwhile, so nothing was written. "+
			"The form now shows the present values. Repeat your change.")
	}
	var assignments []manifest.Assignment
	var sentences []string
	for _, input := range f.inputs {
		entered := input.entered(q.r.Form)
		if changes := input.changesTo(entered, f.draft.Resource); len(changes) > 0 {
			assignments = append(assignments, changes...)
			sentences = append(sentences, input.describe(entered))
		}
	}
	if err := q.api.Assign(q.ctx, f.draft, assignments...); err != nil {
		return f.explain(err)
	}
	if err := q.api.CheckDraft(q.ctx, f.draft); err != nil {
		return f.explain(err)
	}
	if len(f.draft.Warnings) > 0 {
		q.Problem = "Warning: " + strings.Join(f.draft.Warnings, "; ")
	}
	return f.explain(q.propose(proposal{
		Resource: f.draft.Resource, ETag: f.draft.ETag, Title: f.heading, Summary: strings.Join(sentences, " "), Next: f.next,
		Command: f.command(assignments),
	}))
}

// command returns the command line that makes the same change.
func (f sectionForm) command(assignments []manifest.Assignment) string {
	verb := "set"
	if f.draft.Stored == nil {
		verb = "create"
	}
	words := []string{"sallyport", verb, strings.ToLower(string(f.kind)), f.draft.Resource.Head().Metadata.Name}
	for _, a := range assignments {
		words = append(words, shellWord(a.String()))
	}
	return strings.Join(words, " ")
}

// explain names the fields of problems by their labels. Other errors are unchanged.
func (f sectionForm) explain(err error) error {
	problems, ok := errors.AsType[manifest.Problems](asProblems(err))
	if !ok {
		return err
	}
	var sentences []string
	for _, p := range problems {
		isAbout := func(input *sectionInput) bool { return strings.HasPrefix(p.Field()+".", "spec."+input.Path+".") }
		subject := p.Field()
		switch i := slices.IndexFunc(f.inputs, isAbout); {
		case i >= 0:
			subject = f.inputs[i].Label
		case subject == "metadata.name":
			subject = "Name"
		case subject == "spec", strings.HasPrefix("spec."+f.inputs[0].Path, subject+"."):
			subject = f.heading
		}
		sentences = append(sentences, subject+": "+p.Message+".")
	}
	return invalid("%s", strings.Join(sentences, " "))
}
