package adminconsole

import (
	"net/http"
	"regexp"

	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// This file keeps links from leading to error pages. A link can fail because its reader may not open the page, or because the thing that
// it names does not exist.

// consoleHref matches only the attributes that templates write, because they escape every quote in others' text.
var consoleHref = regexp.MustCompile(`href="` + Path + `([a-z/]+)(?:[?#][^"]*)?"`)

// unlinkClosedPages turns the links to pages that the reader may not open into text. It works on the finished page, because most links
// come from small templates that get a name or a figure, and do not know the reader.
func (q *request) unlinkClosedPages(page []byte) []byte {
	return consoleHref.ReplaceAllFunc(page, func(href []byte) []byte {
		key := "GET " + string(consoleHref.FindSubmatch(href)[1])
		if !q.console.routes[key].public && q.Why(key) != "" {
			return nil
		}
		return href
	})
}

// OfferedForm is Offered for a page whose only purpose is a form. It also returns "" if the reader could not send that form.
func (q *request) OfferedForm(path string, pairs ...string) string {
	if q.Why("POST "+path) != "" {
		return ""
	}
	return q.Offered(path, pairs...)
}

// OfferedSection returns the link to a section of the settings form, or "" if the reader could not change that resource.
func (q *request) OfferedSection(section string, k manifest.Kind, name string, pairs ...string) string {
	if q.OfferedForm(editor{k}.Path()+"/edit", "name", name) == "" {
		return ""
	}
	return link("configure", append(pairs, "section", section, "name", name)...)
}

// orAbsent wraps the page of a thing, whose name is in a parameter. Audit records, revisions and rules name things that have been deleted
// or do not exist yet. The page of such a name says so, and leads to what is still known about it.
func orAbsent(thing, parameter string, show handler) handler {
	return func(q *request) error {
		err := show(q)
		name := q.Value(parameter)
		if statusOf(err) != http.StatusNotFound || name == "" {
			return err
		}
		return q.render("absent", thing+" "+summary(name), data{"Kind": manifest.Kind(thing), "Name": name})
	}
}
