package adminconsole

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/web/once"
)

// request is the state of one browser request. It is also the root value of the templates, which use its exported fields and methods.
type request struct {
	console    *console
	w          http.ResponseWriter
	r          *http.Request
	ctx        context.Context
	transport  *inProcess
	api        *client.Client
	adminToken crypto.Secret
	csrf       crypto.Secret
	status     int
	// pasted is true if the user pasted an existing admin token. Signing out must not revoke that token.
	pasted bool
	team   *manifest.Team // set if the token is a team's
	// previewed is set if the request confirms a preview. See propose.
	previewed *previewed
	// outcome is set once the request has acted. See handleOnce.
	outcome *once.Outcome
	// kind is that of the resource which the request shows or changes, if that is known. It helps to name fields.
	kind          manifest.Kind
	isEditingYAML bool
	// dialogs counts the dialogs of the page by their id.
	dialogs map[string]int
	// agentsByOwner is nil until AgentsOf reads it.
	agentsByOwner *agentsByOwner

	Self wire.Self // the signed-in administrator and their role; zero before sign-in
	Node wire.Status
	// Here is the URL that reloads this page with a GET.
	Here                   string
	Title, Notice, Problem string
	// Problems are the details of Problem that name a field.
	Problems []*formProblem
	// Meanwhile is set if others have changed the resource of the submitted form.
	Meanwhile *meanwhile
	Data      data
	// Body is the rendered content, which the layout frames.
	Body template.HTML
}

// data holds the values that a page's template displays.
type data map[string]any

const (
	pageSize = 50
	// suggestions is the maximum number of choices that an input offers. Other values can still be typed.
	suggestions = 200
)

// Value returns a form or query parameter, without surrounding whitespace.
func (q *request) Value(name string) string { return strings.TrimSpace(q.r.Form.Get(name)) }

// path returns the path of the request, relative to the console.
func (q *request) path() string { return strings.TrimPrefix(q.r.URL.Path, Path) }

// words splits a parameter at commas and whitespace.
func (q *request) words(name string) []string {
	return strings.Fields(strings.ReplaceAll(q.Value(name), ",", " "))
}

func (q *request) duration(name string) (manifest.Duration, error) {
	var d manifest.Duration
	if text := q.Value(name); text != "" && d.UnmarshalText([]byte(text)) != nil {
		return 0, invalidField(name, "%q is not a valid duration. Write one such as 10m, 8h or 90d.", text)
	}
	return d, nil
}

// arguments returns the form's tool call arguments, which must be a JSON object.
func (q *request) arguments() (jsontext.Value, error) {
	v := jsontext.Value(cmp.Or(q.Value("arguments"), "{}"))
	if !v.IsValid() || v.Kind() != '{' {
		return nil, invalidField("arguments", `must be a JSON object, such as {"limit": 5}.`)
	}
	return v, nil
}

func (q *request) tool() (upstream, name string, err error) {
	upstream, name, _ = strings.Cut(q.Value("tool"), "/")
	if upstream == "" || name == "" {
		err = invalidField("tool", "write the tool as SERVER/NAME, such as crm/get_customer.")
	}
	return upstream, name, err
}

// page returns the pagination and search parameters of the request.
func (q *request) page() client.Page {
	return client.Page{Limit: pageSize, After: q.r.Form.Get("after"), Search: q.Value("search")}
}

// With returns the current page's URL with one query parameter changed.
func (q *request) With(name, value string) string {
	path, raw, _ := strings.Cut(q.Here, "?")
	query, _ := url.ParseQuery(raw) // cannot fail: a malformed query was refused when the form was parsed
	query.Set(name, value)
	return path + "?" + query.Encode()
}

// link returns the URL of a console page. pairs alternates query parameter names and values; empty values are omitted.
func link(path string, pairs ...string) string {
	return strings.TrimSuffix(Path+path+"?"+queryOf(pairs).Encode(), "?")
}

func queryOf(pairs []string) url.Values {
	query := url.Values{}
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			query.Set(pair[0], pair[1])
		}
	}
	return query
}

// within returns address if it is inside the console, and otherwise the console's start page. This prevents open redirects.
func within(address string) string {
	path, _, _ := strings.Cut(address, "?")
	if !strings.HasPrefix(path, Path) || strings.ContainsAny(path, `.%\`) || len(address) > 1024 {
		return Path
	}
	return address
}

// Back returns the page that the form was sent from.
func (q *request) Back() string { return within(q.Value("back")) }

// render buffers the whole page before sending it, so that a template error can still be reported. It renders the body first, because
// the top of the page links to the inputs that have claimed problems.
func (q *request) render(name, title string, d data) error {
	q.Title, q.Data = title, d
	var body, out bytes.Buffer
	err := templates()[name].ExecuteTemplate(&body, "body", q)
	if err == nil {
		q.Body = template.HTML(body.String())
		err = templates()[name].ExecuteTemplate(&out, "layout.html", q)
	}
	if err != nil {
		return fmt.Errorf("render the page %s: %w", name, err)
	}
	q.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	q.w.WriteHeader(q.status)
	_, _ = q.w.Write(q.unlinkClosedPages(out.Bytes())) // fails only if the browser has disconnected
	return nil
}

// report sets the error that is shown at the top of the page, and the response status.
func (q *request) report(err error) {
	q.status, q.Problem, q.Problems = statusOf(err), err.Error(), problemsOf(err)
	if len(q.Problems) > 0 {
		q.Problem = "Correct this, and try again:"
	}
	for _, p := range q.Problems {
		p.kind = q.kind
	}
	if q.status == http.StatusInternalServerError && q.ctx.Err() == nil {
		q.console.Logger.Warn("a console page failed", "path", q.r.URL.Path, "error", err)
	}
}

func refuse(status int, text string) error { return &wire.Error{Status: status, Detail: text} }

func invalid(format string, args ...any) error {
	return refuse(http.StatusUnprocessableEntity, fmt.Sprintf(format, args...))
}

func statusOf(err error) int {
	if refused, ok := errors.AsType[*wire.Error](err); ok {
		return refused.Status
	}
	if _, ok := errors.AsType[manifest.Problems](err); ok {
		return http.StatusUnprocessableEntity
	}
	return http.StatusInternalServerError
}
