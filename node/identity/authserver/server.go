// Package authserver is the OAuth 2.1 authorization server for the gateway's MCP clients. Users sign in at their identity provider and
// authorize a client to act for them. Agents exchange their credentials for access tokens.
//
// Package userpages shows the consent page: it calls Authorize, and then Approve or Deny. Whatever writes must run on the leader.
// State that has to survive a leader change is replicated, with secrets sealed or hashed.
package authserver

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/node/keys/signing"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Store is the replicated state. Apply returns the command's result once the command is durable and applied.
type Store interface {
	Read() raftfsm.View
	Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
}

// AuthorizationPrefix begins the id of every authorization.
const AuthorizationPrefix = "oa-"

// ErrSubjectTooLarge marks the error of Config.Subject for a token that was not read because of its size.
var ErrSubjectTooLarge = errors.New("the subject token is too large")

// Subject describes a verified token for a user, issued by an identity provider or by this gateway.
type Subject struct {
	User string
	// Session is the identity provider's session that the token belongs to, as in raftfsm.Session.Provider.
	Session string
	Expires time.Time
	// Act is the token's chain of acting agents, the most recent first.
	Act    []string
	Client string // the OAuth client to which the token was issued (the claim azp or client_id)
	ID     string // the token's id (the jti claim)
	Type   string // the token's typ header
	// Resource and Scope are the gateway's resources and scopes that the token is limited to. Empty means no limit.
	Resource, Scope []string
	// Agent is the only agent that may use the token, because it was issued to one of that agent's clients. Empty means any agent.
	Agent string
	// Origins lists the ids of the authorizations and gateway tokens from which the token derives, if this gateway issued it. Revoking any of
	// them also revokes the tokens obtained in exchange.
	Origins []string
	// ProviderToken is set if the token is an identity provider's access token for this gateway (IsProviderToken), or embeds one.
	ProviderToken   *ProviderToken
	IsProviderToken bool
	// Traded becomes AccessToken.Traded.
	Traded person.Traded
}

// Config holds the dependencies of a Server.
type Config struct {
	Store   Store
	Control signing.Sealer
	// Subject verifies the user's token in a token exchange (RFC 8693). Assertion verifies an identity assertion (ID-JAG) addressed to this
	// gateway. Both must refuse revoked tokens and users without access.
	Subject, Assertion func(ctx context.Context, token string) (Subject, error)
	// SealSubject seals the provider's token of a user for the upstreams that exchange it. It returns nil if the MCP endpoint at path, which
	// is empty for the whole gateway, has no such upstream.
	SealSubject func(view raftfsm.View, path, user string, token crypto.Secret) ([]byte, error)
	// Agent authenticates a gateway token. user is the user that the token is restricted to, or empty.
	Agent func(ctx context.Context, token string) (agent, tokenID, user string, err error)
	// MustSignIn reports whether a client needs a new sign-in of its user instead of a refresh. It may be nil.
	MustSignIn func(raftfsm.View, *raftfsm.Authorization) bool
	// IsCutOffSince reports whether the node serves under an allowance, and has not heard from the leader since a time.
	IsCutOffSince func(time.Time) bool
	// RecordLocalToken writes the audit record of a local token. If it fails, the client does not get the token.
	RecordLocalToken func(context.Context, *AccessToken) error
	// Transport fetches the documents of clients. It must block non-public addresses.
	Transport func() http.RoundTripper
	// End revokes an authorization on every node.
	End    func(ctx context.Context, authorization, reason string) error
	Logger *slog.Logger
	// Metrics may be nil.
	Metrics prometheus.Registerer
	// Now is the clock. The default is time.Now.
	Now func() time.Time
}

// Paths of the endpoints. Package userpages serves PathAuthorize.
const (
	PathMetadata  = oauthmeta.ServerPath
	PathAuthorize = "/oauth/authorize"
	PathToken     = "/oauth/token"
	PathRegister  = "/oauth/register"
	PathRevoke    = "/oauth/revoke"
	PathKeys      = "/oauth/jwks"
)

// Server is the authorization server. It is safe for concurrent use.
type Server struct {
	conf          Config
	store         Store
	log           *slog.Logger
	now           func() time.Time
	sleep         func(context.Context, time.Duration) error
	metrics       metrics
	refreshes     *refreshPacer
	documents     *documentCache
	registrations *rate.Limiter
	routes        *http.ServeMux
	keys          *signing.Keys
	localKey      localKey
}

// New returns a Server with its routes registered.
func New(c Config) *Server {
	if c.Now == nil {
		c.Now = time.Now
	}
	s := &Server{
		conf: c, store: c.Store, log: c.Logger, now: c.Now, documents: newDocumentCache(c.Transport, c.Now),
		registrations: rate.NewLimiter(registrationRate, registrationBurst), routes: http.NewServeMux(),
		sleep: retry.Sleep, metrics: newMetrics(c.Metrics), refreshes: newRefreshPacer(),
	}
	s.keys = &signing.Keys{Purpose: signing.AccessTokens, Store: c.Store, Control: c.Control, Now: c.Now, IsNeeded: isEnabled}
	s.routes.HandleFunc("GET "+PathMetadata, s.metadata)
	s.routes.HandleFunc("GET "+PathKeys, s.serveKeys)
	s.routes.HandleFunc("GET "+PathConnector, s.connectorDocument)
	s.routes.HandleFunc("POST "+PathToken, s.token)
	s.routes.HandleFunc("POST "+PathRegister, s.register)
	s.routes.HandleFunc("POST "+PathRevoke, s.revoke)
	return s
}

// Run rotates the signing keys until ctx ends. Only the leader runs it.
func (s *Server) Run(ctx context.Context) { s.keys.Run(ctx) }

// serveKeys serves the public keys as a JWK set (RFC 7517 section 5).
func (s *Server) serveKeys(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, map[string]any{"keys": signing.AccessTokens.Published(s.store.Read(), s.now())})
}

func isEnabled(view raftfsm.View) bool {
	_, ok := issuer(view)
	return ok
}

// ServeHTTP serves every endpoint except PathAuthorize. CORS allows any origin, which is safe because no endpoint uses cookies.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	setCommonHeaders(h)
	if r.Method == http.MethodOptions {
		h.Set("Access-Control-Allow-Methods", "GET, POST")
		h.Set("Access-Control-Allow-Headers", "Authorization, Content-Type, MCP-Protocol-Version")
		h.Set("Access-Control-Max-Age", "3600")
		w.WriteHeader(http.StatusNoContent)
		return
	}
	if !isEnabled(s.store.Read()) {
		http.Error(
			w, "sign-in is not set up on this gateway: an operator must set publicURL in the Cluster resource and apply an IdentityProvider",
			http.StatusNotFound,
		)
		return
	}
	s.routes.ServeHTTP(w, r)
}

func setCommonHeaders(h http.Header) {
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Access-Control-Expose-Headers", "WWW-Authenticate, Retry-After")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
}

// issuer returns the server's issuer URL, which is the public URL. It reports false until that and an identity provider are configured.
func issuer(view raftfsm.View) (string, bool) {
	settings, ok := view.Settings()
	if !ok || settings.PublicURL == "" {
		return "", false
	}
	for range view.IdentityProviders() {
		return settings.PublicURL, true
	}
	return "", false
}
