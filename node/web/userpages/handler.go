// Package userpages serves the web pages on which users sign in, approve MCP clients and tool calls, and connect their upstream accounts.
//
// The pages are plain HTML without scripts. Their Content Security Policy allows only the style sheet, and every form carries a CSRF token.
// Everything except the style sheet must be served by the leader, because nearly every request writes to the state.
package userpages

import (
	"context"
	"embed"
	"html/template"
	"log/slog"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/web/frame"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Store is the replicated state.
type Store interface {
	Read() raftfsm.View
	Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
}

// SignIn signs users in with OpenID Connect and manages their browser sessions.
type SignIn interface {
	// Session returns the request's session and user. An error means that the browser is not signed in.
	Session(context.Context, *http.Request) (*raftfsm.Session, *raftfsm.User, error)
	// FormToken returns the session's CSRF token, or "" without a session.
	FormToken(*http.Request) string
	// Begin returns the identity provider's authorization URL. prompt and claims are the optional OpenID Connect parameters.
	Begin(w http.ResponseWriter, r *http.Request, idp, returnTo, prompt, claims string) (authorizeURL string, err error)
	// OffersSignIn reports whether users can sign in at an identity provider. It reports true if the provider is unreachable.
	OffersSignIn(context.Context, *raftfsm.IdentityProvider) bool
	// Expects reports whether a callback belongs to a sign-in that this browser started. Finish completes that sign-in.
	Expects(*http.Request) bool
	Finish(http.ResponseWriter, *http.Request) (returnTo string, err error)
	// BindBrowser sets the cookie that ties the connecting of accounts to this browser, and returns the cookie's SHA-256.
	BindBrowser(http.ResponseWriter, *http.Request) [32]byte
	// TakeConnectFlow consumes the stored OAuth flow that a callback from an upstream's authorization server belongs to. This works once per
	// flow. With an error, the flow is returned if it is known, but must not be finished.
	TakeConnectFlow(context.Context, *http.Request) (*raftfsm.Flow, url.Values, error)
	// End signs a session out. elsewhere is the identity provider's logout URL, or empty.
	End(context.Context, *raftfsm.Session) (elsewhere string, cookie *http.Cookie, err error)
}

// Connections obtains and stores users' credentials for upstreams.
type Connections interface {
	Describe(ctx context.Context, user, name string) (credential.Connection, error)
	// Connect starts a flow and returns the authorization URL.
	Connect(context.Context, credential.ConnectRequest) (authorizeURL string, err error)
	// Finish redeems the authorization code of an account that is being connected. The caller has consumed the flow record, and checked its
	// browser and issuer.
	Finish(context.Context, *raftfsm.Flow, url.Values) error
	// Enter stores a user's personal API key for an upstream.
	Enter(ctx context.Context, user, name string, values ...crypto.Secret) error
}

// Config holds the dependencies of a Console.
type Config struct {
	Store       Store
	SignIn      SignIn
	Connections Connections
	Access      Access
	Records     Records
	Logger      *slog.Logger
	// ServerStates asks all nodes whether each upstream works.
	ServerStates func(context.Context) map[string]health.State
	// MayShareAccount returns nil if a user may connect the account that all callers of an upstream share.
	MayShareAccount func(v raftfsm.View, user, upstream string, now time.Time) error
	// Decline ends the waits of the user's apps for an account or a sign-in, which is named by the id of its credential.
	Decline func(credential string)
	// AdminHome is where "/" redirects administrators. It is empty if the admin console is not served on this address.
	AdminHome string
	// UsesClusterCA is set if clients see a certificate from the cluster's own CA, which no app trusts by itself.
	UsesClusterCA bool
}

// Paths of the pages. There is also /connect/{upstream}.
const (
	PathConnect  = "/connect"
	PathCallback = "/callback"
	PathLogin    = "/login"
	PathLogout   = "/logout"
	PathStyle    = frame.PathStyle
)

// Handler serves the pages.
type Handler struct {
	store       Store
	signIn      SignIn
	connections Connections
	access      Access
	calls       callFinder
	states      serverStates
	log         *slog.Logger
	now         func() time.Time
	pages       func() map[string]*template.Template // parses on first use: most nodes never show a page
	routes      *http.ServeMux
	formPaths   []string
	adminHome   string

	usesClusterCA   bool
	endWaits        func(credential string)
	mayShareAccount func(v raftfsm.View, user, upstream string, now time.Time) error
}

//go:embed pages
var files embed.FS

// New returns a Handler with its routes registered.
func New(conf Config) *Handler {
	c := &Handler{
		store: conf.Store, signIn: conf.SignIn, connections: conf.Connections, access: conf.Access, log: conf.Logger, now: time.Now,
		pages: sync.OnceValue(parsePages), routes: http.NewServeMux(), adminHome: conf.AdminHome, usesClusterCA: conf.UsesClusterCA,
		mayShareAccount: conf.MayShareAccount, calls: callFinder{records: conf.Records}, states: serverStates{survey: conf.ServerStates},
		endWaits: conf.Decline,
	}
	c.routes.HandleFunc("GET "+PathLogin, c.login)
	c.routes.HandleFunc("GET "+PathLogout, c.signedOut)
	c.addForm(PathLogout, c.logout)
	c.routes.HandleFunc("GET "+PathCallback, c.callback)
	c.routes.HandleFunc("GET "+PathCallback+"/{issuer}", c.callback)
	c.routes.HandleFunc("GET "+PathConnect, c.list)
	c.addForm(PathConnect, c.handleRevokeForm)
	c.routes.HandleFunc("GET "+PathConnect+"/{upstream}", c.connect)
	c.addForm(PathConnect+"/{upstream}", c.handleConnectForm)
	c.routes.HandleFunc("GET "+PathConnect+"/{upstream}"+SuffixReturn, c.returnAfterSignIn)
	c.routes.HandleFunc("GET "+PathServers, c.servers)
	c.routes.HandleFunc("GET "+PathCalls, c.listCalls)
	c.routes.HandleFunc("GET "+PathTokens, c.showTokenForm)
	c.addForm(PathTokens, c.handleTokenForm)
	c.routes.HandleFunc("GET /{$}", c.home)
	c.routes.HandleFunc("GET "+PathStyle, frame.ServeStyle)
	return c
}

func (c *Handler) addForm(path string, handle http.HandlerFunc) {
	c.formPaths = append(c.formPaths, path)
	c.routes.HandleFunc("POST "+path, handle)
}

// FormPaths returns the patterns of all paths that accept a form, so that a test can try each.
func (c *Handler) FormPaths() []string { return c.formPaths }

// contentPolicy allows only the style sheet and same-origin forms. To reach another server, a form returns a page with a link instead of a
// redirect: browsers apply form-action to every redirect after a form, even those between an authorization server and its own identity
// provider.
const contentPolicy = "default-src 'none'; style-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'"

// ServeHTTP implements http.Handler.
func (c *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	setSecurityHeaders(h, r.URL.Path)
	// GET patterns also match HEAD. Refuse it, so that a link preview cannot spend a one-time code.
	if r.Method != http.MethodGet && r.Method != http.MethodPost {
		h.Set("Allow", "GET, POST")
		http.Error(w, "use GET, or the forms of the pages", http.StatusMethodNotAllowed)
		return
	}
	c.routes.ServeHTTP(w, r)
}

// setSecurityHeaders sets the security headers of every page.
func setSecurityHeaders(h http.Header, path string) {
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Opener-Policy", openerPolicy(path))
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
}
