// Package oauthtest is an OAuth authorization server and OpenID provider for tests. Clients must be registered, use PKCE, and use each code
// and refresh token only once. The server shows no consent page, signs any claims, and can be configured to misbehave.
package oauthtest

import (
	"crypto/ecdsa"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// Paths of a provider's documents and endpoints.
const (
	OpenID    = "/.well-known/openid-configuration"
	OAuth     = "/.well-known/oauth-authorization-server"
	Keys      = "/keys"
	Authorize = "/authorize"
	Token     = "/token"
)

// The client that NewProvider registers.
const (
	ClientID     = "sallyport"
	ClientSecret = "a secret that a URL / has to escape"
)

// SubjectHeader in an authorization request selects the user who signs in, for tests with many concurrent sign-ins.
const SubjectHeader = "Test-Person"

// Provider is an authorization server.
type Provider struct {
	*httptest.Server     // nil if the caller of New runs the HTTP server
	Key              Key // the signing key, initially the only published one

	issuer string
	openID bool

	sync.Mutex // protects the following; it is held while a function in Config or Behaviour runs, except Behaviour.Token
	Config
	History
	behaviour Behaviour
	paths     map[string]any
	requests  map[string]int
	codes     map[string]grant
	refresh   map[string]*Family   // keyed by every refresh token, including spent ones
	access    map[string]time.Time // when access tokens expire
}

// Config holds the settings of a Provider.
type Config struct {
	Clients  map[string]Client // by id
	Lifetime int               // access token lifetime in seconds
	Resource string            // the resource that requests must name (RFC 8707); empty: any
	// Document reads the metadata document of a client. If it is set, dynamic registration is not offered.
	Document func(clientID string) (redirectURI string, err error)
	// Scope, if set, is granted regardless of the request. Withholds is a scope that is never granted.
	Scope, Withholds string
	Declines         bool // users deny every request
	Silent           bool // authorization responses have no iss (RFC 9207)
	NonRotating      bool // a refresh returns no new refresh token, and the old one stays valid
	NoRefresh        bool // refresh tokens are neither issued nor accepted
	// Wants, if set, is a claims challenge with which every refresh is refused (OpenID Connect Core section 5.5).
	Wants string
	// Methods are the client authentication methods that the metadata lists. Without any, clients must register with client_secret_basic.
	Methods []string
	// OmitsMethod leaves the client's authentication method out of registration responses.
	OmitsMethod bool
	// PythonSDK makes the server treat clients as the MCP SDK for Python 1.28 does. It finds them only by the form's client_id, refuses them
	// with the code unauthorized_client, and demands the parameter client_secret in every revocation.
	PythonSDK bool
	// JSONRevocation makes the revocation endpoint read JSON and fail on a form, as that of @hono/mcp 0.3 does.
	JSONRevocation bool
}

// History records the requests that a Provider received and the secrets that it issued.
type History struct {
	Asked    []url.Values // authorization requests
	Families []*Family
	Issued   []string // every access token, refresh token and client secret
	Reused   []string // refresh tokens that were presented again
	Redeemed int      // codes that were presented, valid or not
	Renewals int
}

// Behaviour makes a Provider deviate from its normal behaviour for one test. The zero value changes nothing.
type Behaviour struct {
	Claims   func(map[string]any) // changes ID tokens
	Answer   func(url.Values)     // changes authorization responses
	Metadata func(map[string]any) // changes the discovery document
	Token    http.HandlerFunc     // replaces the token endpoint
	Key      *ecdsa.PrivateKey    // signs ID tokens, under the id of the published key
	Subject  string               // the user who signs in, instead of alice
	Method   string               // the client authentication method, instead of client_secret_basic
	Logout   func(url.Values)     // sees requests to the end_session_endpoint
}

// New returns a provider without clients, which the caller serves at issuer. discovery is OpenID for an OpenID provider, and OAuth for
// a plain authorization server.
func New(issuer, discovery string) *Provider {
	p := &Provider{
		Key: Key{ID: "k1", Algorithm: jose.ES256, Private: NewKey()}, issuer: issuer, openID: discovery == OpenID,
		Config: Config{Clients: map[string]Client{}, Lifetime: 3600},
		paths:  map[string]any{}, requests: map[string]int{}, codes: map[string]grant{}, refresh: map[string]*Family{},
		access: map[string]time.Time{},
	}
	if p.openID {
		p.Lifetime, p.NoRefresh = 300, true
	}
	for path, endpoint := range map[string]http.HandlerFunc{
		discovery: p.ServeMetadata, Authorize: p.ServeAuthorize, Token: p.ServeToken,
		"/register": p.register, "/revoke": p.revoke, "/logout": p.logout,
	} {
		p.Put(path, endpoint)
	}
	p.Publish(p.Key)
	return p
}

// NewProvider starts an OpenID provider over TLS, with one client that has this redirect URI.
func NewProvider(t testing.TB, redirectURI string) *Provider {
	p := start(t, httptest.NewTLSServer, OpenID)
	p.Clients[ClientID] = Client{RedirectURI: redirectURI, Secret: ClientSecret}
	return p
}

// NewServer starts an authorization server without TLS, at which clients register themselves.
func NewServer(t testing.TB) *Provider { return start(t, httptest.NewServer, OAuth) }

func start(t testing.TB, serve func(http.Handler) *httptest.Server, discovery string) *Provider {
	p := New("", discovery)
	p.Server = serve(p)
	p.issuer = p.URL
	t.Cleanup(p.Close)
	return p
}

// ServeHTTP implements http.Handler.
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.Lock()
	p.requests[r.URL.Path]++
	document := p.paths[r.URL.Path]
	if r.URL.Path == Token && p.behaviour.Token != nil {
		document = p.behaviour.Token
	}
	p.Unlock()
	switch document := document.(type) {
	case nil:
		http.NotFound(w, r)
	case http.Handler:
		document.ServeHTTP(w, r)
	default:
		WriteJSON(w, http.StatusOK, document)
	}
}

// Issuer returns the provider's issuer identifier.
func (p *Provider) Issuer() string { return p.issuer }

// CA returns the PEM certificate that clients must trust.
func (p *Provider) CA() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw})
}

// Put serves a JSON document or an http.Handler at a path, replacing the previous one.
func (p *Provider) Put(path string, document any) {
	p.Lock()
	defer p.Unlock()
	p.paths[path] = document
}

// Behave replaces the provider's Behaviour.
func (p *Provider) Behave(b Behaviour) {
	p.Lock()
	defer p.Unlock()
	p.behaviour = b
}

// Requests counts the requests for a path.
func (p *Provider) Requests(path string) int {
	p.Lock()
	defer p.Unlock()
	return p.requests[path]
}

// ServeMetadata serves the discovery document. If the issuer has a path, the caller must mount it outside that path (RFC 8414 section 3).
func (p *Provider) ServeMetadata(w http.ResponseWriter, _ *http.Request) {
	p.Lock()
	defer p.Unlock()
	m := map[string]any{
		"issuer": p.issuer, "authorization_endpoint": p.issuer + Authorize, "token_endpoint": p.issuer + Token,
		"authorization_response_iss_parameter_supported": !p.Silent,
	}
	if p.openID {
		m["jwks_uri"], m["id_token_signing_alg_values_supported"] = p.issuer+Keys, []jose.SignatureAlgorithm{jose.ES256}
		m["end_session_endpoint"] = p.issuer + "/logout"
		m["introspection_endpoint"] = p.issuer + "/introspect" // for a test to Put
	} else {
		m["revocation_endpoint"], m["code_challenge_methods_supported"] = p.issuer+"/revoke", []string{"S256"}
		if p.Document != nil {
			m["client_id_metadata_document_supported"] = true
		} else {
			m["registration_endpoint"] = p.issuer + "/register"
		}
	}
	if p.Methods != nil {
		m["token_endpoint_auth_methods_supported"] = p.Methods
	}
	if change := p.behaviour.Metadata; change != nil {
		change(m)
	}
	WriteJSON(w, http.StatusOK, m)
}

// WriteJSON writes a JSON response.
func WriteJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(must(json.Marshal(body))) // the client may have been killed
}

// WriteError writes an error response (RFC 6749 section 5.2).
func WriteError(w http.ResponseWriter, status int, code string) {
	WriteJSON(w, status, map[string]string{"error": code})
}

// must is for errors that only a mistake in a test can cause.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
