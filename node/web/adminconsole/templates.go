package adminconsole

import (
	"cmp"
	"html/template"
	"slices"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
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
		"about":    func(path string, f field) field { f.path = path; return f },
		"hint":     func(text string, f field) field { f.Hint = text; return f },
		"rows":     func(n int, f field) field { f.Rows = n; return f },
		"choose":   func(options []string, f field) field { f.Options = options; return f },
		"suggest":  func(options []string, f field) field { f.Suggestions = options; return f },
		"preset":   func(value string, f field) field { f.Value = cmp.Or(f.Value, value); return f },
		"relative": relative, "breakable": breakable, "limits": describeLimits, "agentLabel": wire.AgentLabel,
		"withoutProvider": withoutProvider, "trimPrefix": strings.TrimPrefix, "summary": summary, "shownLabels": shownLabels,
		"granteeLink": granteeLink, "giveLink": giveLink, "resourceLink": resourceLink, "diffLines": diffLines, "toolLink": toolLink,
		"headcount": headcount, "kindTitle": kindTitle, "changeWords": changeWords, "subjectWords": subjectWords,
		"resourcePage": resourcePage, "remedyFor": remedyFor, "capitalize": capitalize, "pathOfKey": pathOfKey, "plainly": plainly,
		// confirm marks an action as destructive. ask is for other actions that need a confirmation.
		"confirm": func(question string, a action) action { a.Question, a.Destructive = question, true; return a },
		"ask":     func(question string, a action) action { a.Question = question; return a },
		"naming":  func(subject string, a action) action { a.Subject = subject; return a },
	})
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
