package adminconsole

import (
	"cmp"
	"fmt"
	"html/template"
	"slices"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/web/frame"
)

// templates are parsed on first use: most nodes never show a page.
var templates = sync.OnceValue(parseTemplates)

// parseTemplates parses each page together with the shared templates in pages/shared.
func parseTemplates() map[string]*template.Template {
	return frame.ParsePages(files, template.FuncMap{
		"link": link, "join": strings.Join, "moment": moment, "number": number, "millis": millis, "latency": latency,
		"json": indented, "sh": shellWord, "list": func(items ...string) []string { return items },
		"recordLink": recordLink, "userOf": userOf, "connectPath": connectPath, "visible": textfile.Visible,
		"nodesByReason": nodesByReason, "explanation": wire.AuditRecord.Explanation, "took": took, "withCode": withCode,
		"required": func(f field) field { f.Required = true; return f },
		"secret":   func(f field) field { f.Secret, f.Value = true, ""; return f },
		"rows":     func(n int, f field) field { f.Rows = n; return f },
		"choose":   func(options []string, f field) field { f.Options = options; return f },
		"suggest":  func(options []string, f field) field { f.Suggestions = options; return f },
		"preset":   func(value string, f field) field { f.Value = cmp.Or(f.Value, value); return f },
		"relative": relative, "breakable": breakable, "limits": describeLimits, "agentLabel": wire.AgentLabel,
		"withoutProvider": withoutProvider, "trimPrefix": strings.TrimPrefix, "summary": summary, "shownLabels": shownLabels,
		"granteeLink": granteeLink, "giveLink": giveLink, "resourceLink": resourceLink, "diffLines": diffLines, "toolLink": toolLink,
		// confirm marks an action as destructive. ask is for other actions that need a confirmation.
		"confirm": func(question string, a action) action { a.Question, a.Destructive = question, true; return a },
		"ask":     func(question string, a action) action { a.Question = question; return a },
	})
}

// field is a labelled input.
type field struct {
	Name, Label, Example, Value string
	Required, Secret            bool
	Rows                        int
	Options, Suggestions        []string
}

// Field returns an input that is prefilled with the submitted value.
func (q *request) Field(name, label, example string) field {
	return field{Name: name, Label: label, Example: example, Value: q.Value(name)}
}

// action is a button that sends a form.
type action struct {
	Path, Label, CSRF, Back string
	// Why is the reason that the button is disabled, if it is. Question, if set, is shown for confirmation first.
	Why, Question string
	Destructive   bool
	// IsHidden is set for a team that could not use the button.
	IsHidden bool
	Fields   map[string]string
}

// Action returns a button for a POST route. pairs alternates the names and values of hidden fields.
func (q *request) Action(path, label string, pairs ...string) (action, error) {
	if _, ok := q.console.routes["POST "+path]; !ok {
		return action{}, fmt.Errorf("there is no route for POST %s", path)
	}
	a := action{Path: link(path), Label: label, CSRF: q.CSRF(), Back: q.Here, Why: q.Why("POST " + path), Fields: map[string]string{}}
	a.IsHidden = !q.teamCan("POST "+path, queryOf(pairs))
	for pair := range slices.Chunk(pairs, 2) {
		a.Fields[pair[0]] = pair[1]
	}
	return a, nil
}

// pager holds the pagination links below a list.
type pager struct{ First, Next string }

// Pager returns the links to the first page of a list and to the next page, which begins after the item with the id in next.
func (q *request) Pager(next string) (p pager) {
	if q.Value("after") != "" {
		p.First = q.With("after", "")
	}
	if next != "" {
		p.Next = q.With("after", next)
	}
	return p
}

// HasAny reports whether the request has any of these parameters. An empty list is then the result of a search, and not a first visit.
func (q *request) HasAny(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return q.Value(name) != "" })
}

// ReadOnly reports whether the console refuses all changes.
func (q *request) ReadOnly() bool { return q.console.ReadOnly }

// Version returns the program's version. Asset URLs contain it, so that browsers do not use cached assets after an upgrade.
func (q *request) Version() string { return q.console.Version }
