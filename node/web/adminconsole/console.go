// Package adminconsole is the web console for administrators. It has no state and no rights of its own: every page calls the admin API in
// process, with the admin token from the browser's session cookie.
package adminconsole

import (
	"embed"
	"log/slog"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/web/once"
)

// Path is the URL path of the console.
const Path = "/console/"

// Sealer encrypts cookies. Every node has the key, so a cookie that decrypts proves nothing: the API still checks the token inside.
type Sealer interface {
	Seal(crypto.Secret, crypto.Binding) ([]byte, error)
	Open([]byte, crypto.Binding) (crypto.Secret, error)
}

// Config holds the console's dependencies and settings.
type Config struct {
	// API and Gateway are the same handlers that serve /v1 and /mcp to all other clients.
	API, Gateway     http.Handler
	Sealer           Sealer
	RecordSubmission RecordSubmission
	ReadOnly         bool
	Version          string
	Logger           *slog.Logger
}

type console struct {
	Config
	routes  map[string]route
	origins *http.CrossOriginProtection
}

//go:embed pages static
var files embed.FS

// New returns the handler for all paths under Path.
func New(cfg Config) http.Handler {
	return &console{Config: cfg, routes: routes(), origins: http.NewCrossOriginProtection()}
}

const contentPolicy = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; " +
	"form-action 'self'; frame-ancestors 'none'; base-uri 'none'"

// ServeHTTP implements http.Handler.
func (c *console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	path := strings.TrimPrefix(r.URL.Path, Path)
	if strings.HasPrefix(path, "static/") && !strings.HasSuffix(path, "/") {
		h.Set("Cache-Control", "public, max-age=3600")
		http.ServeFileFS(w, r, files, path)
		return
	}
	q := &request{console: c, w: w, r: r, ctx: r.Context(), status: http.StatusOK, Here: r.URL.RequestURI()}
	q.transport = &inProcess{handler: c.API, from: r.RemoteAddr}
	if err := q.serve(r.Method + " " + path); err != nil {
		q.report(err)
		if err := q.render("problem", "The request failed", nil); err != nil {
			http.Error(w, q.Problem, q.status)
		}
	}
}

// serve runs the steps that every request passes: resume the session, check CSRF, check the role, and call the route's handler.
func (q *request) serve(key string) error {
	route, known := q.console.routes[key]
	if route.public {
		q.resumeSignIn()
	} else if err := q.resume(); statusOf(err) == http.StatusUnauthorized {
		return q.toSignIn(err)
	} else if err != nil {
		return err
	}
	if !known {
		return refuse(http.StatusNotFound, "The console has no such page. Choose one from the menu.")
	}
	if err := q.readForm(route); err != nil {
		return err
	}
	if why := q.Why(key); why != "" {
		return refuse(http.StatusForbidden, "This action is not available: "+why+".")
	}
	value := q.r.PostForm.Get(once.Field)
	q.r.Form.Del(once.Field) // a form that is shown again, or repeats its fields, must not repeat this one
	if !route.actsOnce() {
		value = ""
	}
	wantsForm, err := q.resumePreview()
	if err != nil {
		return err
	}
	if wantsForm && route.again != nil {
		return route.again(q)
	}
	err = q.handleOnce(route, value)
	if err != nil && route.again != nil {
		q.report(err)
		return route.again(q)
	}
	return err
}

// readForm parses the parameters. A POST must come from this origin and carry the session's CSRF token.
func (q *request) readForm(to route) error {
	limit := int64(manifest.MaxBytes)
	if to.takesFile {
		limit = maxUploadBytes
	}
	q.r.Body = http.MaxBytesReader(q.w, q.r.Body, limit)
	if q.r.ParseForm() != nil {
		return refuse(http.StatusBadRequest, "The form is too large or malformed. Use `sallyport apply` for large documents.")
	}
	if q.r.Method == http.MethodGet {
		return nil
	}
	if to.takesFile {
		if err := q.readUploads(); err != nil {
			return err
		}
	}
	if q.console.origins.Check(q.r) != nil || q.csrf.Empty() || !q.csrf.Equal(crypto.SecretString(q.r.PostForm.Get("csrf"))) {
		return refuse(http.StatusForbidden, "This form is from an earlier session or another site. Reload the page and try again.")
	}
	q.restoreKeptSecrets()
	return nil
}
