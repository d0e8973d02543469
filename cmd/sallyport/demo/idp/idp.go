// Package idp is a small embedded OpenID provider. `sallyport demo` and tests start it on loopback, so that they need no external one.
//
// It supports client_credentials, token exchange, and authorization_code for users who sign in by pressing a button with their name. Other
// flows get an OAuth error. Access tokens are JWTs (RFC 9068) for exactly the requested resource (RFC 8707). Refresh tokens rotate, and
// replaying one revokes its grant. Keys, secrets and grants exist only in memory, so its tokens are worthless once it stops.
package idp

import (
	"cmp"
	"context"
	gocrypto "crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"github.com/zitadel/oidc/v3/pkg/op"

	"github.com/sallyport-gateway/sallyport/crypto"
)

const (
	authorizePath    = "/oauth/authorize"
	choosePath       = "/oauth/choose"
	tokenPath        = "/oauth/token"
	revocationPath   = "/oauth/revoke"
	registrationPath = "/oauth/register"
	jwksPath         = "/oauth/jwks"

	defaultTokenLifetime  = 5 * time.Minute
	defaultPersonLifetime = time.Minute
	maxFormBytes          = 64 << 10
)

// Config lists the provider's clients and users, and its token lifetimes.
type Config struct {
	Clients []Client
	// TokenLifetime is the lifetime of client_credentials tokens. The default is 5 minutes.
	TokenLifetime time.Duration

	// People are the users who can sign in.
	People []Person
	// OtherPeople can sign in too, but the sign-in page folds them away.
	OtherPeople []Person
	// PersonLifetime is the lifetime of users' access tokens. The default is a minute.
	PersonLifetime time.Duration
	// FirstLifetime is the lifetime of a grant's first access token. A short one triggers an early refresh. The default is PersonLifetime.
	FirstLifetime time.Duration
	// OpenScopes are the scopes available to dynamically registered clients (RFC 7591). If it is empty, registration is disabled.
	OpenScopes []string
}

// Person is a user, described by the claims of their ID token.
type Person struct{ Subject, Name, Email string }

// Client is a confidential client. It may use client_credentials, and can sign users in after AllowRedirect.
type Client struct {
	ID string
	// Scopes are the scopes that the client may request. A request without scopes gets all of them.
	Scopes []string
	// Key is the public key (RSA, ECDSA P-256 or Ed25519) that verifies the
	// client's private_key_jwt assertions (RFC 7523). A client without one
	// gets a random secret, which it may send by client_secret_basic or
	// client_secret_post.
	Key gocrypto.PublicKey
}

// Provider is a running OpenID provider.
type Provider struct {
	op.UnimplementedServer

	issuer     string
	config     Config
	access     jose.Signer // signs access tokens
	identity   jose.Signer // signs ID tokens
	jwks       jose.JSONWebKeySet
	assertions assertions
	grants     grants
	server     *http.Server
	served     chan struct{}
	issued     atomic.Int64

	mu        sync.Mutex // protects the following
	clients   map[string]*client
	resources []string
}

// Start serves a provider on a free port of 127.0.0.1 until ctx ends or Close
// is called.
func Start(ctx context.Context, cfg Config) (*Provider, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("start identity provider: listen on loopback: %w", err)
	}
	p, err := newProvider("http://"+listener.Addr().String(), cfg)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start identity provider: %w", err), listener.Close())
	}
	go func() {
		defer close(p.served)
		_ = p.server.Serve(listener) // returns only ErrServerClosed, after Close
	}()
	context.AfterFunc(ctx, p.Close)
	return p, nil
}

func newProvider(issuer string, cfg Config) (*Provider, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate signing key: %w", err)
	}
	keyID := rand.Text()
	signing := jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: keyID}}
	// The typ header of access tokens (RFC 9068, section 2.1).
	access, err := jose.NewSigner(signing, (&jose.SignerOptions{}).WithType("at+jwt"))
	if err != nil {
		return nil, fmt.Errorf("create signer: %w", err)
	}
	identity, err := jose.NewSigner(signing, (&jose.SignerOptions{}).WithType("JWT"))
	if err != nil {
		return nil, fmt.Errorf("create signer: %w", err)
	}
	clients, err := newClients(cfg.Clients)
	if err != nil {
		return nil, err
	}
	p := &Provider{
		issuer:   issuer,
		config:   cfg.withDefaults(),
		access:   access,
		identity: identity,
		jwks: jose.JSONWebKeySet{Keys: []jose.JSONWebKey{
			{Key: key.Public(), KeyID: keyID, Algorithm: string(jose.ES256), Use: "sig"},
		}},
		clients:    clients,
		assertions: assertions{audiences: []string{issuer, issuer + tokenPath}, seen: map[string]time.Time{}},
		grants:     newGrants(),
		served:     make(chan struct{}),
	}
	p.server = &http.Server{
		Handler:           http.MaxBytesHandler(p.handler(), maxFormBytes),
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       10 * time.Second,
		MaxHeaderBytes:    maxFormBytes,
	}
	return p, nil
}

func (c Config) withDefaults() Config {
	c.TokenLifetime = cmp.Or(c.TokenLifetime, defaultTokenLifetime)
	c.PersonLifetime = cmp.Or(c.PersonLifetime, defaultPersonLifetime)
	c.FirstLifetime = cmp.Or(c.FirstLifetime, c.PersonLifetime)
	return c
}

// handler adds what the library lacks: RFC 8414 discovery, RFC 7591 registration, the consent page, and the rules of RFC 6749, section 3.2,
// for token requests.
func (p *Provider) handler() http.Handler {
	routes := op.RegisterServer(p, op.Endpoints{
		Authorization: op.NewEndpoint(authorizePath),
		Token:         op.NewEndpoint(tokenPath),
		Revocation:    op.NewEndpoint(revocationPath),
		JwksURI:       op.NewEndpoint(jwksPath),
	}, op.WithServerCORSOptions(nil), op.WithEncoder(withIssuer{oidc.NewEncoder(), p.issuer}))

	mux := http.NewServeMux()
	mux.Handle("/", routes)
	mux.HandleFunc("GET "+choosePath, p.page)
	mux.HandleFunc("POST "+choosePath, p.choose)
	mux.HandleFunc("POST "+registrationPath, p.register)
	mux.HandleFunc("GET /.well-known/oauth-authorization-server", func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.URL.Path = oidc.DiscoveryEndpoint
		routes.ServeHTTP(w, r)
	})
	mux.HandleFunc(tokenPath, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if r.Method != http.MethodPost || r.URL.RawQuery != "" {
			op.WriteError(w, r, oidc.ErrInvalidRequest().
				WithDescription("token requests are POST, with every parameter in the body"), nil)
			return
		}
		routes.ServeHTTP(w, r)
	})
	return mux
}

// Issuer is the provider's issuer identifier, a URL on loopback.
func (p *Provider) Issuer() string { return p.issuer }

// RegisterResource lets clients request tokens for a resource (RFC 8707). Requests for unregistered resources are refused.
func (p *Provider) RegisterResource(resource string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Contains(p.resources, resource) {
		p.resources = append(p.resources, resource)
	}
}

func (p *Provider) isResource(resource string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Contains(p.resources, resource)
}

// ClientSecret returns a client's generated secret. It is empty for an unknown client, or one that authenticates with a key.
func (p *Provider) ClientSecret(id string) crypto.Secret {
	if c, ok := p.client(id); ok {
		return c.secret
	}
	return crypto.Secret{}
}

// AllowRedirect adds a redirect URI to a configured client, which lets it sign users in.
func (p *Provider) AllowRedirect(clientID, uri string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c, ok := p.clients[clientID]; ok {
		changed := *c // copied, because requests may be reading the old value
		changed.redirects = append(slices.Clone(c.redirects), uri)
		p.clients[clientID] = &changed
	}
}

func (p *Provider) client(id string) (*client, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, ok := p.clients[id]
	return c, ok
}

// Issued counts the access tokens issued so far.
func (p *Provider) Issued() int { return int(p.issued.Load()) }

// Renewals returns the number of successful refreshes, and the number of replayed refresh tokens.
func (p *Provider) Renewals() (used, again int) { return p.grants.renewals() }

// Close stops the server, closes its connections and waits until it has stopped.
func (p *Provider) Close() {
	_ = p.server.Close() // fails only if the listener is already closed
	<-p.served
}
