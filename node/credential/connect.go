package credential

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Errors that can occur while a user connects an account at an upstream in the browser. Each has its own error page.
var (
	// ErrNotConnectable means that an upstream does not exist or has no per-user accounts.
	ErrNotConnectable = errors.New("this server has no accounts to connect")
	// ErrServer means that an upstream's authorization server is unreachable or returned an error. The details are for operators only.
	ErrServer = errors.New("the MCP server's authorization server cannot be used")
	// ErrDeclined means that the user or the authorization server denied the request.
	ErrDeclined = errors.New("the access was not granted")
	// ErrIssuer means that the callback came from a different authorization server than the user was sent to.
	ErrIssuer = errors.New("the callback came from an unexpected authorization server")
	// ErrCode means that the token endpoint rejected the authorization code.
	ErrCode = errors.New("the authorization server refused its own code")
	// ErrAccountKept means that a shared account was not replaced, because that would have lost its refresh token.
	ErrAccountKept = errors.New("the authorization server sent no refresh token, so the shared account stays as it was")
	// ErrChanged means that the upstream was reconfigured, or the access revoked, during the flow.
	ErrChanged = errors.New("the server's configuration or the access changed during the connect flow")
)

// ConnectRequest starts connecting a user's account at an upstream.
type ConnectRequest struct {
	User, Upstream string
	// Shared means that the user has consented to connect the account for all callers. The caller has checked that they may.
	Shared bool
	// Browser is the SHA-256 of the cookie that binds the flow to the browser.
	Browser [32]byte
	// Return is the path of the page that started the flow.
	Return string
	// Question holds additional parameters for the authorization request.
	Question
}

// flowLifetime is how long a user may take at the authorization server. It equals the lifetime of the flow's browser cookie.
const flowLifetime = 10 * time.Minute

// target is an upstream together with its discovered authorization server.
type target struct {
	*authServerClient
	upstream *raftfsm.Upstream
	server   discovery.ServerMetadata
	scopes   []string
	resource string // the RFC 8707 resource parameter; empty to omit it
	// isPartial is set if a request of the discovery failed, so that another attempt might find other scopes.
	isPartial bool
}

// Connection describes what connecting an account would ask for. The gateway shows it to the user before the redirect.
type Connection struct {
	Upstream *raftfsm.Upstream
	// Issuer is the authorization server that the user will be sent to. Scopes are the scopes that will be requested.
	Issuer string
	Scopes []string
	// Credential is the credential that the connection would replace, or nil.
	Credential *raftfsm.Credential
}

// Describe returns the issuer and scopes that Connect would use, without starting a flow.
func (m *Manager) Describe(ctx context.Context, user, upstream string) (_ Connection, err error) {
	defer func() { m.LastErrors.connectFailed(upstream, err) }()
	view := m.store.Read()
	t, err := m.target(ctx, view, upstream, user)
	if err != nil {
		return Connection{}, err
	}
	c, ok := view.Credential(t.upstream.CredentialFor(user))
	if ok && c.Aside != nil {
		c = nil
	}
	return Connection{Upstream: t.upstream, Issuer: cmp.Or(t.upstream.AuthorizeURL, t.server.Issuer), Scopes: t.scopes, Credential: c}, nil
}

// discoverTarget discovers an upstream's authorization server, and checks that it supports the authorization code grant with PKCE.
func (m *Manager) discoverTarget(ctx context.Context, o *authServerClient, u *raftfsm.Upstream) (*target, error) {
	t := &target{authServerClient: o, upstream: u}
	if u.ConfiguredServer() == "" && u.ClientID != "" {
		// A configured client belongs to one server. The upstream must not be able to choose where its secret is sent.
		return nil, fmt.Errorf("%w: spec.credential.clientID needs spec.credential.issuer", ErrServer)
	}
	found, err := m.findServer(ctx, o, u)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrServer, err)
	}
	t.server = found.server
	issuer := t.server.Issuer
	profile := profileOf(u, issuer, t.server.TokenEndpoint)
	if err := t.server.CheckPKCE(profile.UnadvertisedPKCE); err != nil {
		return nil, fmt.Errorf("%w: %w: set spec.credential.allowSilentPKCE if it supports PKCE without announcing it", ErrServer, err)
	}
	if t.server.AuthorizationEndpoint == "" || t.server.TokenEndpoint == "" {
		return nil, fmt.Errorf("%w: %s names no authorization_endpoint or no token_endpoint", ErrServer, issuer)
	}
	if !profile.OmitResource && (!found.legacy || u.Resource != "") {
		t.resource = resourceOf(u, found.resource.Resource)
	}
	if u.ConfiguredServer() != "" && len(u.Scopes) == 0 {
		found = t.publishedScopes(ctx, m)
	}
	t.isPartial = found.isPartial
	t.scopes = discovery.ChooseScopes(u.Scopes, found.challenge, found.resource, t.server)
	return t, nil
}

// publishedScopes returns the challenge and metadata of an upstream whose issuer is configured. Only their scopes are used. An upstream
// that publishes neither is not an error: that is a common reason to configure the issuer.
func (t *target) publishedScopes(ctx context.Context, m *Manager) foundServer {
	ctx, cancel := context.WithTimeout(ctx, 2*lookupTimeout)
	defer cancel()
	p, err := m.readPublished(ctx, t.authServerClient, t.upstream)
	failed := err != nil && !p.HasNoMetadata
	return foundServer{challenge: p.challenge(), resource: p.Resource, isPartial: !p.HasAnswered || failed}
}

// foundServer is an upstream's authorization server, with the challenge and resource metadata that led to it.
type foundServer struct {
	challenge oauthmeta.Challenge
	resource  discovery.ResourceMetadata
	server    discovery.ServerMetadata
	legacy    bool // the upstream follows MCP 2025-03-26, which has no resource parameter
	isPartial bool // the challenge or the resource metadata is missing because a request failed
}

// findServer returns the configured authorization server, else the one in the upstream's metadata, else the upstream itself.
func (m *Manager) findServer(ctx context.Context, o *authServerClient, u *raftfsm.Upstream) (found foundServer, err error) {
	issuer := u.ConfiguredServer()
	if u.AuthorizeURL != "" {
		found.server = discovery.ServerMetadata{
			Issuer: issuer, AuthorizationEndpoint: u.AuthorizeURL, TokenEndpoint: u.TokenURL, RevocationEndpoint: u.RevocationURL,
			CodeChallengeMethodsSupported: []string{"S256"},
		}
		return found, nil
	}
	if issuer == "" {
		p, err := m.readPublished(ctx, o, u)
		found = foundServer{challenge: p.challenge(), resource: p.Resource, isPartial: !p.HasAnswered}
		if err != nil && p.HasNoMetadata {
			server, ownErr := o.OwnServer(ctx, u.URL)
			if ownErr != nil {
				return found, fmt.Errorf("%w (the MCP server is not an authorization server itself either: %w)", err, ownErr)
			}
			found.server = server
			found.legacy = true
			return found, nil
		}
		if err != nil {
			return found, err
		}
		issuer = found.resource.AuthorizationServers[0]
	}
	found.server, err = o.Server(ctx, issuer)
	return found, err
}

// probe is an MCP request that is sent without a token, so that the upstream replies with its WWW-Authenticate challenge. It has no side
// effects, and is valid in every MCP revision: older ones ignore the _meta fields of 2026-07-28.
const probe = `{"jsonrpc":"2.0","id":1,"method":"tools/list","params":{"_meta":{"` + mcp.MetaProtocolVersion + `":"` + mcp.Version20260728 +
	`","` + mcp.MetaClientCaps + `":{}}}}`

// challenge returns an upstream's challenge for a request without a token, or the zero value if there is none. It uses POST, because an
// upstream without streams returns 405 for GET before it checks the token. answered is false if the upstream is down or overloaded.
func (m *Manager) challenge(ctx context.Context, u *raftfsm.Upstream) (_ oauthmeta.Challenge, answered bool) {
	status, header, err := m.probeWithoutToken(ctx, u)
	if !oauthmeta.AsksForCredential(status, header) {
		return oauthmeta.Challenge{}, err == nil && status < http.StatusInternalServerError && status != http.StatusTooManyRequests
	}
	return oauthmeta.ParseChallenge(header), true
}

func (m *Manager) probeWithoutToken(ctx context.Context, u *raftfsm.Upstream) (status int, header http.Header, err error) {
	return m.pool.probe(ctx, u, withoutToken{m, ctx, u})
}

// probe asks an upstream for its tools, or sends HEAD to a REST API, and returns the head of the response. secrets may be nil.
func (p *Pool) probe(ctx context.Context, u *raftfsm.Upstream, secrets transport.Authorizer) (status int, header http.Header, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	_, key := OriginCredentialIDs(u)
	if err := p.origin.recordUse(ctx, u, key); err != nil {
		return 0, nil, err
	}
	call := &transport.Call{Method: http.MethodPost, URL: u.URL, Body: buffer.Whole([]byte(probe)), Header: http.Header{
		"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"},
		mcp.HeaderVersion: {mcp.Version20260728}, mcp.HeaderMethod: {"tools/list"},
	}, Authorizer: secrets}
	if u.IsREST() { // a POST could have an effect
		call = &transport.Call{Method: http.MethodHead, URL: u.URL, Header: http.Header{}, Authorizer: secrets}
	}
	resp, err := p.Do(ctx, u, call)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	return resp.StatusCode, resp.Header, nil
}

// Connect starts the OAuth flow that connects a user's account, and returns the authorization URL for the browser. It must run on the
// leader.
func (m *Manager) Connect(ctx context.Context, r ConnectRequest) (authorizeURL string, err error) {
	defer func() { m.LastErrors.connectFailed(r.Upstream, err) }()
	view := m.store.Read()
	base, err := publicURL(view)
	if err != nil {
		return "", err
	}
	t, err := m.target(ctx, view, r.Upstream, r.User)
	if err != nil {
		return "", err
	}
	if r.Shared != t.upstream.SharedAccount {
		return "", ErrChanged
	}
	t.scopes = append(slices.Clone(t.scopes), missing(t.scopes, r.Scopes)...)
	client, err := registrar{m, t, base, r.User}.clientID(ctx)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrServer, advised(t.upstream, err))
	}
	state, verifier := rand.Text()+rand.Text(), rand.Text()+rand.Text()
	f := raftfsm.Flow{
		ID: FlowID(state), Kind: raftfsm.FlowConnect, User: r.User, Upstream: r.Upstream, UpstreamIndex: t.upstream.BindingIndex,
		Issuer: t.server.Issuer, TokenURL: t.server.TokenEndpoint, RevocationURL: t.server.RevocationEndpoint, ClientID: client,
		RedirectURI: redirectURI(m.store.Read(), base, t.upstream, t.server.Issuer, client),
		Scopes:      t.scopes, IssuerSent: t.server.AuthorizationResponseIssParamSupported,
		Resource: t.resource, Shared: r.Shared, Browser: r.Browser, Return: r.Return, ExpireTime: m.now().Add(flowLifetime).UnixMilli(),
	}
	sealed, err := m.sealing.seal(raftfsm.FlowSecret(f.ID), 1, crypto.SecretString(verifier))
	if err != nil {
		return "", err
	}
	if c, ok := view.Credential(t.upstream.CredentialFor(r.User)); ok && r.Claims == "" {
		r.Claims = c.Claims
	}
	authorizeURL, err = authorizationURL(t, &f, state, verifier, r.Claims)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrServer, err)
	}
	if _, err := m.store.Apply(ctx, &raftfsm.PutFlow{Time: m.now().UnixMilli(), Flow: f, Sealed: sealed}); err != nil {
		return "", fmt.Errorf("store the connect flow for server %s: %w", r.Upstream, err)
	}
	return authorizeURL, nil
}

// FlowID returns the id under which the flow with this state parameter is stored.
func FlowID(state string) string {
	sum := sha256.Sum256([]byte(state))
	return hex.EncodeToString(sum[:])
}

func missing(have, want []string) []string {
	return slices.DeleteFunc(slices.Clone(want), func(s string) bool { return slices.Contains(have, s) })
}

// authorizationURL builds the URL of an authorization request (RFC 6749 section 4.1.1, RFC 7636, RFC 8707). claims may be empty.
func authorizationURL(t *target, f *raftfsm.Flow, state, verifier, claims string) (string, error) {
	at, err := url.Parse(t.server.AuthorizationEndpoint)
	if err != nil {
		return "", errors.New("the authorization server's authorization_endpoint is not a URL")
	}
	query := at.Query()
	for _, name := range slices.Sorted(maps.Keys(t.upstream.AuthorizeParams)) {
		query.Set(name, t.upstream.AuthorizeParams[name])
	}
	for name, value := range map[string]string{
		"response_type": "code", "client_id": f.ClientID, "redirect_uri": f.RedirectURI, "state": state, "code_challenge_method": "S256",
		"code_challenge": crypto.PKCEChallenge(crypto.SecretString(verifier)),
	} {
		query.Set(name, value)
	}
	if prompt := profileOf(t.upstream, f.Issuer, f.TokenURL).Prompt(f.Scopes); prompt != "" && !query.Has("prompt") {
		query.Set("prompt", prompt)
	}
	if len(f.Scopes) > 0 {
		query.Set("scope", strings.Join(f.Scopes, " "))
	}
	if f.Resource != "" {
		query.Set("resource", f.Resource)
	}
	if claims != "" {
		query.Set("claims", claims)
	}
	at.RawQuery = query.Encode()
	return at.String(), nil
}
