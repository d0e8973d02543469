package userpages

import (
	"cmp"
	"context"
	"errors"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
)

// PathAuthorize is the OAuth authorization endpoint, where users approve MCP clients.
const PathAuthorize = "/oauth/authorize"

// maxAuthorizeBytes limits the URL of an authorization request, which must be carried through the sign-in.
const maxAuthorizeBytes = 4096

// Authorizations is the authorization server behind the consent page (RFC 6749 section 4.1).
type Authorizations interface {
	Authorize(ctx context.Context, query url.Values) (*authserver.Request, error)
	// Approve returns the redirect URL with the code. session is the user's session at the identity provider.
	Approve(ctx context.Context, r *authserver.Request, user, session string) (redirect string, err error)
	// Deny returns the redirect URL for a request that the user declined.
	Deny(*authserver.Request) (redirect string)
}

// AddConsentPage adds the page on which users approve OAuth clients. Call it before serving requests.
func (c *Handler) AddConsentPage(a Authorizations) {
	c.routes.HandleFunc("GET "+PathAuthorize, func(w http.ResponseWriter, r *http.Request) { c.showConsent(w, r, a) })
	c.addForm(PathAuthorize, func(w http.ResponseWriter, r *http.Request) { c.handleConsentForm(w, r, a) })
}

// consentPage is the template data of authorize.html.
type consentPage struct {
	Client, Host string
	// Upstream is the upstream that the client requests. It is empty if the client requests all of them.
	Upstream, UpstreamHost string
	// Unconnected are the requested upstreams for which the signed-in user has not connected an account.
	Unconnected            []connection
	Scopes                 []string
	Agent                  string
	Place                  string // tells the user where the client's redirect URI leads
	Local                  bool   // the redirect URI is on the user's own computer
	User, Provider, Other  string
	Path, Query, FormToken string
}

// showConsent shows the consent page. Consent is never remembered, because any local program can claim a client's identity.
func (c *Handler) showConsent(w http.ResponseWriter, r *http.Request, a Authorizations) {
	query, err := readRequest(r.URL.RawQuery)
	if err != nil {
		c.refuse(w, r, err)
		return
	}
	asked, err := a.Authorize(r.Context(), query)
	if err != nil {
		c.refuse(w, r, err)
		return
	}
	path := PathAuthorize + "?" + query.Encode()
	v := c.viewerOf(r)
	if v == nil {
		http.Redirect(w, r, PathLogin+"?return="+escape(path), http.StatusSeeOther)
		return
	}
	q := consentPage{
		Client: cmp.Or(asked.ClientName, asked.ClientHost(), "An app without a name"), Host: asked.ClientHost(),
		Scopes: describeScopes(asked.Scopes),
		Agent:  asked.Agent,
		Place:  describeDestination(asked.RedirectURI), Local: isLocal(asked.RedirectURI), User: v.Name(), Provider: v.Provider(),
		Other: PathLogin + "?as=other&return=" + escape(path), Path: PathAuthorize, Query: query.Encode(), FormToken: v.FormToken,
	}
	if name, ok := strings.CutPrefix(asked.Resource, c.publicURL()+"/mcp/"); ok {
		q.Upstream = name
		if u, ok := c.store.Read().Upstream(name); ok && c.access.IsUsableByAnyAgent(v.user.ID, name) {
			q.UpstreamHost = hostOf(u.URL)
		}
	}
	q.Unconnected = c.unconnected(v, asked.Agent, q.Upstream)
	c.show(w, r, http.StatusOK, "authorize", "Allow this app?", q)
}

// unconnected lists up to five upstreams that the signed-in user has yet to connect. name is an upstream, "sets/NAME", or empty for all.
func (c *Handler) unconnected(v *viewer, agent, name string) (missing []connection) {
	const few = 5
	setName, isSet := strings.CutPrefix(name, "sets/")
	set, known := c.store.Read().Toolset(setName)
	usable := c.access.Usable(v.user.ID, agent)
	for u := range c.store.Read().Upstreams() {
		if !connectable(u) {
			continue
		}
		isNamed := name == "" || u.Name == name
		covered := isNamed || (isSet && known && toolset.Covers(set, u))
		if covered && !c.stateOf(v, u).Held && len(missing) < few && usable(u.Name) {
			missing = append(missing, connection{Name: u.Name, Path: PathConnect + "/" + u.Name})
		}
	}
	return missing
}

// handleConsentForm handles the consent form. It validates the authorization request again, since the form's copy could be altered.
func (c *Handler) handleConsentForm(w http.ResponseWriter, r *http.Request, a Authorizations) {
	v := c.viewerOf(r)
	if v == nil {
		c.fail(w, r, &Error{Kind: signedOut, Err: errors.New("authorize a client: the form was submitted without a session")}, PathConnect)
		return
	}
	if !c.checkForm(w, r, v) {
		c.fail(w, r, &Error{Kind: badForm, Err: errForm}, "")
		return
	}
	query, err := readRequest(r.PostForm.Get("query"))
	if err != nil {
		c.refuse(w, r, err)
		return
	}
	asked, err := a.Authorize(r.Context(), query)
	if err != nil {
		c.refuse(w, r, err)
		return
	}
	switch r.PostForm.Get("do") {
	case "approve":
		address, err := a.Approve(r.Context(), asked, v.user.ID, v.session.Provider)
		if err != nil {
			c.refuse(w, r, err)
			return
		}
		c.redirectToClient(w, r, address, "You have allowed the app. Continue there; you can close this page afterwards.", true)
	case "deny":
		c.redirectToClient(w, r, a.Deny(asked), "You have denied the app access.", true)
	default:
		c.fail(w, r, &Error{Kind: badForm, Err: errors.New("the form has no valid action")}, "")
	}
}

// readRequest parses the query of an authorization request.
func readRequest(raw string) (url.Values, error) {
	query, err := url.ParseQuery(raw)
	if err != nil || len(PathAuthorize+"?"+query.Encode()) > maxAuthorizeBytes {
		return nil, &authserver.Error{Code: "invalid_request", Description: "The app's authorization request is too long or malformed."}
	}
	return query, nil
}

// refuse shows why an authorization request failed. It redirects automatically only to loopback. Anyone can create a client, so the gateway
// would otherwise be an open redirector (RFC 9700 section 4.11.2).
func (c *Handler) refuse(w http.ResponseWriter, r *http.Request, err error) {
	var refusal *authserver.Error
	if !errors.As(err, &refusal) {
		c.fail(w, r, err, "")
		return
	}
	c.log.Info("an authorization request was refused", "error", err)
	if refusal.Redirect != "" {
		c.redirectToClient(w, r, refusal.Redirect, "The app cannot be allowed. "+refusal.Description, isLocal(refusal.Redirect))
		return
	}
	c.show(w, r, http.StatusBadRequest, "message", "This app cannot be allowed", message{Text: refusal.Description})
}

// redirectToClient shows the page that leads back to the MCP client, whose URL may have an app's own scheme. The browser redirects
// automatically only if now is set.
func (c *Handler) redirectToClient(w http.ResponseWriter, r *http.Request, address, what string, now bool) {
	u, err := url.Parse(address)
	if err != nil || strings.ContainsFunc(address, notInAddress) || !opensApp(u) {
		c.fail(w, r, &Error{Kind: Server, Err: errUnsafeRedirect}, "")
		return
	}
	page := redirectPage{Host: describeDestination(address), Address: template.URL(address), What: what}
	if now {
		page.redirectNow(w)
	}
	c.show(w, r, http.StatusOK, "leave", "Back to "+page.Host, page)
}

// opensApp reports whether a URL leads to a web server or another app, instead of running or reading something in the browser.
func opensApp(u *url.URL) bool {
	if u.Scheme == "https" || u.Scheme == "http" {
		return u.Host != ""
	}
	ours := []string{"", "about", "blob", "data", "file", "filesystem", "ftp", "javascript", "vbscript", "view-source", "ws", "wss"}
	return u.Opaque == "" && !slices.Contains(ours, u.Scheme)
}

// describeDestination describes the destination of a redirect URI for the user.
func describeDestination(address string) string {
	u, err := url.Parse(address)
	switch {
	case err != nil:
		return ""
	case isLocal(address):
		return "a program on this computer"
	case u.Scheme == "https" || u.Scheme == "http":
		return hostOf(address)
	default:
		return "the app that opens " + u.Scheme + " links"
	}
}

func isLocal(address string) bool {
	u, err := url.Parse(address)
	return err == nil && slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, u.Hostname())
}

// describeScopes translates scopes into descriptions for the user.
func describeScopes(scopes []string) []string {
	words := map[string]string{
		"mcp:tools":     "Call tools, which can read and change things",
		"mcp:prompts":   "Get prompts",
		"mcp:resources": "Read resources, such as files and records",
	}
	list := slices.Clone(scopes)
	for i, s := range list {
		list[i] = cmp.Or(words[s], s)
	}
	return list
}
