package credential

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxRegisteredScopes limits the scopes that accumulate in the registration at one issuer.
const maxRegisteredScopes = 256

// registrar chooses the OAuth client with which one user connects an upstream, and registers a client if necessary.
type registrar struct {
	*Manager
	target    *target
	publicURL string
	user      string
}

// key identifies the gateway's own client for the upstream. It is the key of a registration, and determines the URL of a metadata document
// and the redirect URI.
func (r registrar) key() string {
	return r.target.server.Issuer + clientFragment(r.store.Read(), r.target.upstream)
}

// sharedKey is what key returns while upstreams share their clients.
func (r registrar) sharedKey() string {
	return r.target.server.Issuer + teamFragment(r.store.Read(), r.target.upstream)
}

// clientID returns the configured client id, the URL of the gateway's metadata document, or a dynamically registered client id.
func (r registrar) clientID(ctx context.Context) (string, error) {
	u := r.target.upstream
	server := r.target.server
	document := r.publicURL + PathClientMetadata + issuerPath(r.key())
	if _, err := discovery.ClientMetadataDocument(document, r.metadata()); err != nil {
		document = ""
	}
	method, err := discovery.ChooseRegistration(u.ClientID, document, discovery.RegistrationMethod(u.Registration), server)
	switch {
	case err != nil:
		return "", err
	case method == discovery.PreRegistered:
		return u.ClientID, nil
	case method == discovery.Dynamic:
		return r.registeredClient(ctx)
	case u.Registration == "" && server.RegistrationEndpoint != "" && r.documentSeemsUnreachable(ctx, document):
		clientID, err := r.registeredClient(ctx)
		if err == nil {
			return clientID, nil
		}
		r.log.Warn("client registration failed; using the client metadata document, which the authorization server may be unable to fetch",
			"upstream", u.Name, "error", err)
		r.LastErrors.upstreamFailed(u, advised(u, err))
	}
	return document, nil
}

func (r registrar) metadata() discovery.ClientMetadata {
	return metadataOf(r.publicURL, issuerPath(r.key()))
}

// documentSeemsUnreachable reports whether the authorization server probably cannot fetch the gateway's client metadata document. A false
// positive costs only a dynamic registration, whereas a false negative leaves the user on the server's error page.
func (r registrar) documentSeemsUnreachable(ctx context.Context, document string) bool {
	view := r.store.Read()
	issuer := r.target.server.Issuer
	if _, ok := view.Registration(r.key()); ok {
		return true // keep the earlier decision, so that users do not alternate between two clients
	}
	if countConnections(view, issuer, document) > 0 {
		return false
	}
	if hasRegistrationUnder(view, r.sharedKey()) {
		return true // a user of another upstream may have met the server's error page already
	}
	lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	return hasAbandonedFlow(view, document, r.user) || discovery.IsPrivate(lookup, document) ||
		r.probe(ctx, document, r.metadata().RedirectURIs[0]) == discovery.ClientRejected
}

// registeredClient returns the client that is registered for the upstream. It registers a new one if there is none, if the server has
// forgotten it, if it is about to expire, or if it was registered with another public URL or without the scopes that are needed.
func (r registrar) registeredClient(ctx context.Context) (string, error) {
	view := r.store.Read()
	old, ok := view.Registration(r.key())
	if !ok || (old.ExpireTime != 0 && r.now().UnixMilli() >= old.ExpireTime) {
		created, err := r.register(ctx, r.target.scopes, true)
		if err != nil {
			return "", err
		}
		return r.storeRegistration(ctx, created, old)
	}
	if old.RedirectURI != r.metadata().RedirectURIs[0] && old.RedirectURI != r.publicURL+PathCallback {
		return r.replaceWorking(ctx, old)
	}
	if old.MayEndSoon(r.now()) {
		return r.replaceWorking(ctx, old)
	}
	if old.SecretExpiresSoon(r.now()) {
		clientID, err := r.replaceWorking(ctx, old)
		if err == nil {
			return clientID, nil
		}
		r.log.Warn("cannot replace a registered client whose secret expires soon", "issuer", old.Issuer, "error", err)
	}
	// A server reports an unknown client to the user, not to the gateway. So the gateway probes the authorization endpoint first, and also
	// asks the token endpoint if there is a reason to doubt the client.
	result := r.probe(ctx, old.ClientID, old.RedirectURI)
	forgotten := result == discovery.ClientRejected || (r.isDoubtful(view, old) && r.tokenEndpointRejectsStored(ctx, old))
	// Servers may restrict a client to the scopes that it registered with (RFC 7591 section 2). If it registered without scopes, only the
	// trial authorization request above shows whether the needed scopes are allowed.
	tooNarrow := len(missing(old.Scopes, r.target.scopes)) > 0 && (len(old.Scopes) > 0 || result == discovery.ScopeRejected)
	if !forgotten && !tooNarrow {
		return old.ClientID, nil
	}
	scopes := slices.Concat(r.target.scopes, missing(r.target.scopes, old.Scopes))
	created, err := r.register(ctx, scopes[:min(len(scopes), maxRegisteredScopes)], forgotten)
	if err != nil || r.probe(ctx, created.ClientID, r.metadata().RedirectURIs[0]) != discovery.NotRejected {
		return old.ClientID, nil // a new client does not help, and the old one may still have valid tokens
	}
	if !tooNarrow {
		r.log.Warn("replacing a registered client that its authorization server refuses", "issuer", old.Issuer, "client", old.ClientID)
	} else if err := r.retire(ctx, old); err != nil {
		return "", fmt.Errorf("keep the previous registration at %s: %w", old.Issuer, err)
	}
	return r.storeRegistration(ctx, created, old)
}

// replaceWorking registers a successor for a client that can still refresh its accounts, and keeps that client for them.
func (r registrar) replaceWorking(ctx context.Context, old *raftfsm.Registration) (clientID string, err error) {
	created, err := r.register(ctx, r.target.scopes, true)
	if err != nil {
		return "", err
	}
	if err := r.retire(ctx, old); err != nil {
		return "", fmt.Errorf("keep the previous registration at %s: %w", old.Issuer, err)
	}
	return r.storeRegistration(ctx, created, old)
}

// probe sends the authorization request that the user's browser would send with the given client.
func (r registrar) probe(ctx context.Context, clientID, redirectURI string) discovery.ProbeResult {
	t := r.target
	address, err := authorizationURL(t, &raftfsm.Flow{
		Issuer: t.server.Issuer, TokenURL: t.server.TokenEndpoint, ClientID: clientID, RedirectURI: redirectURI, Scopes: t.scopes,
		Resource: t.resource,
	}, rand.Text(), rand.Text()+rand.Text(), "")
	if err != nil {
		return discovery.NotRejected
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	return t.Probe(ctx, address)
}

// isDoubtful reports whether the token endpoint may refuse a registered client. Either the user did not return from an earlier attempt, or
// the client uses HTTP Basic although the server offers client_secret_post, and no account shows that Basic works.
func (r registrar) isDoubtful(view raftfsm.View, client *raftfsm.Registration) bool {
	if hasAbandonedFlow(view, client.ClientID, r.user) {
		return true
	}
	server := r.target.server
	return client.ClientAuth == raftfsm.ClientSecretBasic && authMethods(server)[0] == discovery.AuthClientSecretPost &&
		countConnections(view, server.Issuer, client.ClientID) == 0
}

// hasAbandonedFlow reports whether the user was sent to an authorization server with this client and has not returned.
func hasAbandonedFlow(view raftfsm.View, clientID, user string) bool {
	for f := range view.FlowsOf(user) {
		if f.Kind == raftfsm.FlowConnect && f.ClientID == clientID && f.Attempt == nil {
			return true
		}
	}
	return false
}

func (r registrar) tokenEndpointRejectsStored(ctx context.Context, client *raftfsm.Registration) bool {
	auth, err := r.clientAuth(r.store.Read(), r.target.upstream, r.target.server.Issuer, client.ClientID)
	return err == nil && r.tokenEndpointRejects(ctx, auth, client.RedirectURI)
}

// tokenEndpointRejects reports whether the token endpoint fails to authenticate a client. It sends a random code, since servers
// authenticate the client before they look at the code.
func (r registrar) tokenEndpointRejects(ctx context.Context, auth tokenclient.ClientAuth, redirectURI string) bool {
	t := r.target
	_, err := t.ask(ctx, t.server.Issuer, tokenclient.Request{
		Endpoint: t.server.TokenEndpoint, Profile: profileOf(t.upstream, t.server.Issuer, t.server.TokenEndpoint), Auth: auth, Form: url.Values{
			"grant_type": {"authorization_code"}, "code": {rand.Text()}, "redirect_uri": {redirectURI},
			"code_verifier": {rand.Text() + rand.Text()},
		},
		BeforeFirstByte: func() error {
			return r.mayUse(ctx, t.upstream.Name, t.upstream.CredentialFor(r.user))
		},
	})
	var failed *tokenclient.Error
	return errors.As(err, &failed) && failed.Verdict == provider.InvalidClient
}

// newClient is a client that a server has just registered, with the scopes that the request named.
type newClient struct {
	discovery.Registration
	scopes []string
	// possibleEnd is when the server may forget a public client, or the zero time: see avoidExpiry.
	possibleEnd time.Time
}

// register registers a client (RFC 7591). If the server refuses, it tries the other authMethods and, if scopesOptional is set, without
// scopes: some servers accept only such requests, whatever their metadata says. The error is that of the first attempt.
func (r registrar) register(ctx context.Context, scopes []string, scopesOptional bool) (newClient, error) {
	scopeChoices := [][]string{scopes}
	if scopesOptional && len(scopes) > 0 {
		scopeChoices = append(scopeChoices, nil)
	}
	var failures []error
	for _, scopes := range scopeChoices {
		for _, method := range authMethods(r.target.server) {
			metadata := r.metadata()
			metadata.Scope = strings.Join(scopes, " ")
			metadata.TokenEndpointAuthMethod = method
			got, err := r.target.Register(ctx, r.target.server.RegistrationEndpoint, metadata)
			if err == nil {
				client := r.avoidExpiry(ctx, newClient{Registration: got, scopes: scopes}, metadata)
				if r.worksOnlyWithBasic(ctx, client.Registration) {
					client.AuthMethod = discovery.AuthClientSecretBasic
				}
				return client, nil
			}
			failures = append(failures, err)
			var refused *discovery.RegistrationError
			if !errors.As(err, &refused) || refused.Status >= http.StatusInternalServerError || refused.Status == http.StatusTooManyRequests {
				return newClient{}, failures[0]
			}
		}
	}
	return newClient{}, failures[0]
}

// worksOnlyWithBasic reports whether a server has ignored the request for client_secret_post, and expects HTTP Basic from a new client.
// A user's code cannot be tried both ways, so the token endpoint is tested beforehand. The test runs only if the server has not
// confirmed the method, or has refused an earlier client.
func (r registrar) worksOnlyWithBasic(ctx context.Context, client discovery.Registration) bool {
	server := r.target.server
	if client.AuthMethod != discovery.AuthClientSecretPost || !slices.Contains(authMethods(server), discovery.AuthClientSecretBasic) {
		return false
	}
	if !client.IsAuthMethodAssumed && !r.refusedClients.hasAnyAt(server.Issuer) {
		return false
	}
	rejects := func(method raftfsm.ClientAuth) bool {
		auth := tokenclient.ClientAuth{Method: method, ClientID: client.ClientID, Secret: client.ClientSecret}
		return r.tokenEndpointRejects(ctx, auth, r.metadata().RedirectURIs[0])
	}
	return rejects(raftfsm.ClientSecretPost) && !rejects(raftfsm.ClientSecretBasic)
}

// authMethods returns the authentication methods to register with, the preferred one first. A public client comes last, because a client
// secret makes a leaked refresh token useless on its own.
//
// The secret goes into the form where the server offers that. The MCP SDK for Python also offers HTTP Basic, but finds a client only by the
// form's client_id. Sending both is no way out, since other servers refuse that as two methods in one request (RFC 6749 section 2.3).
func authMethods(server discovery.ServerMetadata) []string {
	listed := server.TokenEndpointAuthMethodsSupported
	var methods []string
	for _, method := range []string{discovery.AuthClientSecretPost, discovery.AuthClientSecretBasic} {
		if slices.Contains(listed, method) {
			methods = append(methods, method)
		}
	}
	if len(methods) == 0 && !slices.Contains(listed, discovery.AuthNone) {
		methods = append(methods, discovery.AuthClientSecretBasic) // the default of RFC 8414 section 2
	}
	return append(methods, discovery.AuthNone)
}

// storeRegistration commits a new client as the upstream's registration. It replaces old, which may be nil.
func (r registrar) storeRegistration(ctx context.Context, client newClient, old *raftfsm.Registration) (clientID string, err error) {
	key := r.key()
	issuer := r.target.server.Issuer
	command := &raftfsm.PutRegistration{Time: r.now().UnixMilli(), Expect: new(uint64), Registration: raftfsm.Registration{
		Issuer: key, ClientID: client.ClientID, ClientAuth: raftfsm.ClientAuth(client.AuthMethod), RedirectURI: r.metadata().RedirectURIs[0],
	}}
	next := &command.Registration
	next.Scopes = client.scopes
	var generation uint64
	if old != nil {
		generation = old.SecretGeneration
		*command.Expect = old.ModifyIndex
	}
	if !client.SecretExpires.IsZero() {
		next.ExpireTime = client.SecretExpires.UnixMilli()
	}
	if !client.possibleEnd.IsZero() && r.store.Read().Has(raftfsm.FeatureClientEnds) {
		next.PossibleEndTime = client.possibleEnd.UnixMilli()
		r.inferEndOfSharedClient(ctx, client.possibleEnd.Sub(r.now()))
	}
	if !client.ClientSecret.Empty() {
		next.SecretGeneration = generation + 1
		command.Secret, err = r.sealing.seal(raftfsm.RegistrationSecret(key), next.SecretGeneration, client.ClientSecret)
		if err != nil {
			return "", fmt.Errorf("seal the client secret: %w", err)
		}
	}
	_, err = r.store.Apply(ctx, command)
	if errors.Is(err, raftfsm.ErrConflict) { // a concurrent request registered first
		if winner, ok := r.store.Read().Registration(key); ok {
			return winner.ClientID, nil
		}
	}
	if err != nil {
		return "", fmt.Errorf("store the registration at %s: %w", issuer, err)
	}
	r.log.Info("registered as a client", "upstream", r.target.upstream.Name, "issuer", issuer, "client", client.ClientID)
	return client.ClientID, nil
}

// retire copies a registration that is about to be replaced, so that the accounts connected through it can still be refreshed.
func (r registrar) retire(ctx context.Context, old *raftfsm.Registration) error {
	command := &raftfsm.PutRegistration{Time: r.now().UnixMilli(), Registration: *old, Expect: new(uint64)}
	retired := &command.Registration
	retired.Issuer = raftfsm.RetiredRegistration(old.Issuer, old.ClientID)
	if old.SecretGeneration != 0 {
		auth, err := r.clientAuth(r.store.Read(), r.target.upstream, r.target.server.Issuer, old.ClientID)
		if err != nil {
			return err
		}
		retired.SecretGeneration = 1
		command.Secret, err = r.sealing.seal(raftfsm.RegistrationSecret(retired.Issuer), 1, auth.Secret)
		if err != nil {
			return err
		}
	}
	if _, err := r.store.Apply(ctx, command); !errors.Is(err, raftfsm.ErrConflict) { // a conflict means that it is retired already
		return err
	}
	return nil
}

// forgetClient deletes a registration that its server no longer knows, so that the next connection registers again.
func (m *Manager) forgetClient(ctx context.Context, u *raftfsm.Upstream, issuer, clientID string) bool {
	r, ok := m.store.Read().RegistrationOf(issuer, clientID)
	if !ok || clientID == u.ClientID {
		return false
	}
	if _, err := m.store.Apply(ctx, &raftfsm.DeleteRegistration{Issuer: r.Issuer, ClientID: clientID}); err != nil {
		m.log.Warn("cannot delete a registration that the authorization server has forgotten", "issuer", issuer, "error", err)
		return false
	}
	m.log.Warn("an authorization server has forgotten this gateway's registration", "issuer", issuer, "client", clientID)
	return true
}
