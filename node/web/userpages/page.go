package userpages

import (
	"bytes"
	"html/template"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/net/idna"

	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/web/frame"
	"github.com/sallyport-gateway/sallyport/node/web/once"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// page is the template data of layout.html.
type page struct {
	Title string
	// Viewer is nil if the browser is not signed in.
	Viewer *viewer
	Body   any

	menuPath string
}

// viewer is the signed-in user of a request.
type viewer struct {
	session *raftfsm.Session
	user    *raftfsm.User
	// FormToken is the session's CSRF token.
	FormToken string
}

// Name returns the user's display name.
func (v *viewer) Name() string { return displayName(v.user) }

func displayName(u *raftfsm.User) string {
	switch {
	case u.Name != "" && u.Email != "":
		return u.Name + " (" + u.Email + ")"
	case u.Name != "":
		return u.Name
	case u.Email != "":
		return u.Email
	default:
		return u.Subject
	}
}

// Provider returns the name of the user's identity provider.
func (v *viewer) Provider() string { return v.user.IdP }

// viewerOf returns the request's signed-in user, or nil if the browser is not signed in.
func (c *Handler) viewerOf(r *http.Request) *viewer {
	session, user, err := c.signIn.Session(r.Context(), r)
	if err != nil {
		return nil
	}
	return &viewer{session: session, user: user, FormToken: c.signIn.FormToken(r)}
}

func parsePages() map[string]*template.Template {
	return frame.ParsePages(files, template.FuncMap{"visible": textfile.Visible, "excerpt": excerpt, "once": once.NewValue})
}

// show renders a page. It renders into a buffer, so that a template error does not send half a page.
func (c *Handler) show(w http.ResponseWriter, r *http.Request, status int, name, title string, body any) {
	var out bytes.Buffer
	data := page{Title: title, Viewer: c.viewerOf(r), Body: body, menuPath: menuPathOf(name)}
	if err := c.pages()[name].ExecuteTemplate(&out, "layout.html", data); err != nil {
		c.log.Error("cannot render a page", "page", name, "error", err)
		http.Error(w, "the gateway could not render this page: tell your IT team", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(out.Bytes()) // fails only if the browser has disconnected
}

// redirectPage is the template data of leave.html, which redirects to another site.
type redirectPage struct {
	Host    string
	Address template.URL // already validated; html/template would block an app's URL scheme in a plain string
	// What tells the user what happens next.
	What string
	// Refresh is true if the page itself has to redirect, because the address is too long for a header.
	Refresh bool
}

// maxRefreshBytes is the longest address in a Refresh header. A logout URL with an ID token can be longer, and nginx rejects a response
// header above 4 KiB by default.
const maxRefreshBytes = 2 << 10

// redirectNow makes the browser leave the page without a click.
func (p *redirectPage) redirectNow(w http.ResponseWriter) {
	p.Refresh = len(p.Address) > maxRefreshBytes
	if !p.Refresh {
		w.Header().Set("Refresh", "0; url="+string(p.Address))
	}
}

// redirectExternal responds to a form with a page that redirects by itself, and has a link as a fallback.
func (c *Handler) redirectExternal(w http.ResponseWriter, r *http.Request, address, what string) {
	u, err := url.Parse(address)
	isHTTPURL := err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http")
	if !isHTTPURL || strings.ContainsFunc(address, notInAddress) {
		c.fail(w, r, &Error{Kind: Server, Err: errUnsafeRedirect}, "")
		return
	}
	page := redirectPage{Host: hostOf(address), Address: template.URL(address), What: what}
	page.redirectNow(w)
	c.show(w, r, http.StatusOK, "leave", "Continuing to "+page.Host, page)
}

func notInAddress(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune(`"<>\`, c) }

// hostOf returns the host of a URL in Punycode, so that look-alike Unicode letters cannot imitate another host.
func hostOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	host, err := idna.Lookup.ToASCII(u.Hostname())
	if err != nil || host == "" {
		return strings.ToValidUTF8(u.Host, "")
	}
	if port := u.Port(); port != "" {
		return host + ":" + port
	}
	return host
}
