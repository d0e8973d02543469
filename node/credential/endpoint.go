package credential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// endpoint implements refresh.Endpoint: it sends the token requests of the refresh protocol.
type endpoint struct{ *Manager }

// Profile implements refresh.Endpoint.
func (e endpoint) Profile(c *raftfsm.Credential) provider.Profile {
	return credentialProfile(e.store.Read(), c)
}

// credentialProfile returns the provider profile with the settings of the credential's upstream or identity provider applied.
func credentialProfile(view raftfsm.View, c *raftfsm.Credential) provider.Profile {
	if p, ok := providerOf(view, c); ok && c.IsIdentity() {
		return provider.For(c.Issuer, c.TokenURL).WithReuse(p.Reuse)
	}
	u, _ := view.Upstream(c.Upstream)
	return profileOf(u, c.Issuer, c.TokenURL)
}

// Probe implements refresh.Endpoint.
func (e endpoint) Probe(ctx context.Context, c *raftfsm.Credential) *refresh.Failure {
	o, _, err := e.clientOf(e.store.Read(), c)
	if err != nil {
		return nil // without an HTTP client no refresh can be sent either, and the refresh itself reports that error
	}
	if err := o.tokens.Probe(ctx, e.Profile(c), c.TokenURL); err != nil {
		return failureOf(err)
	}
	return nil
}

// Fetch implements refresh.Endpoint. It ignores errors, because Manager.obtain logs and caches them and the current token stays in use
// until it expires.
func (e endpoint) Fetch(ctx context.Context, c *raftfsm.Credential) {
	if u, ok := e.store.Read().Upstream(c.Upstream); ok && u.Grant == c.Grant {
		_ = e.obtain(ctx, u, c.ID, c.Generation)
	}
}

// InBackoff implements refresh.Endpoint.
func (e endpoint) InBackoff(c *raftfsm.Credential) bool {
	u, ok := e.store.Read().Upstream(c.Upstream)
	if !ok {
		return true
	}
	_, isBackingOff := e.backoffFor(u, c.ID)
	return isBackingOff
}

// RateLimitKey implements refresh.Endpoint.
func (e endpoint) RateLimitKey(c *raftfsm.Credential) string {
	at, client := cmp.Or(c.Issuer, c.TokenURL), c.ClientID
	// A shared credential does not record its client, so take that from the upstream.
	if u, ok := e.store.Read().Upstream(c.Upstream); ok && client == "" {
		at, client = cmp.Or(at, u.Issuer, u.TokenURL, u.URL), u.ClientID
	}
	return at + " " + client
}

// profileOf returns a provider's built-in profile with the upstream's overrides applied. u may be nil.
func profileOf(u *raftfsm.Upstream, issuer, tokenURL string) provider.Profile {
	p := provider.For(issuer, tokenURL)
	if u == nil {
		return p
	}
	p.UnadvertisedPKCE = p.UnadvertisedPKCE || u.AllowSilentPKCE
	p.OmitResource = p.OmitResource || u.OmitResource
	return p.WithReuse(u.Reuse)
}

// Refresh implements refresh.Endpoint.
func (e endpoint) Refresh(ctx context.Context, c *raftfsm.Credential, refreshToken crypto.Secret) (refresh.Tokens, *refresh.Failure) {
	if c.IsIdentity() {
		tokens, failure := e.refreshIdentity(ctx, c, refreshToken)
		if p, ok := providerOf(e.store.Read(), c); ok && failure != nil && !failure.Expired { // an expired sign-in concerns only its user
			e.LastErrors.ProviderFailed(p, fmt.Errorf("refresh a sign-in: %s", failure.Reason))
		}
		return tokens, failure
	}
	view := e.store.Read()
	u, ok := view.Upstream(c.Upstream)
	if !ok {
		return refresh.Tokens{}, &refresh.Failure{NotSent: true, Reason: "the server no longer exists"}
	}
	req, o, err := e.request(view, u, c, refreshToken)
	if errors.Is(err, ErrClientUnknown) {
		return refresh.Tokens{}, &refresh.Failure{Verdict: provider.InvalidToken, Reason: err.Error()}
	}
	if err != nil {
		e.recordTokenResult(u, err)
		return refresh.Tokens{}, &refresh.Failure{NotSent: true, Reason: err.Error(), SharedReason: reasonOf(err)}
	}
	req.BeforeFirstByte = func() error { return e.mayUse(ctx, u.Name, c.ID) }
	got, err := o.ask(ctx, c.Issuer, req)
	if err == nil {
		e.recordTokenResult(u, nil)
		e.refusedClients.accepted(clientKey{c.Issuer, c.ClientID})
		return refresh.Tokens{
			Access: got.AccessToken, Refresh: got.RefreshToken, Scope: strings.Join(got.Scopes, " "),
			Expires: got.Expiry, RefreshExpires: got.RefreshExpiry,
		}, nil
	}
	if left, ok := e.salvage(c, err); ok {
		return left, nil
	}
	return refresh.Tokens{}, e.failure(ctx, u, c, err)
}

// salvage keeps the new refresh token of an otherwise unusable response, together with the current access token. The old refresh token is
// spent, so the account would be lost without it.
func (e endpoint) salvage(c *raftfsm.Credential, err error) (refresh.Tokens, bool) {
	var failed *tokenclient.Error
	if !errors.As(err, &failed) || failed.Outcome != tokenclient.Unknown || failed.RefreshToken.Empty() {
		return refresh.Tokens{}, false
	}
	access, openErr := e.keys.OpenHere(c.Sealed, crypto.CredentialBinding(c.ID, c.Generation))
	if openErr != nil {
		return refresh.Tokens{}, false
	}
	e.log.Warn("keeping the refresh token of an otherwise unusable token response", "credential", c.ID, "error", err)
	left := refresh.Tokens{Access: access, Refresh: failed.RefreshToken, Scope: c.Scope}
	if c.ExpireTime != 0 {
		left.Expires = time.UnixMilli(c.ExpireTime)
	}
	return left, true
}

// request builds a refresh request for the token endpoint and the client that the credential was issued with.
func (e endpoint) request(
	view raftfsm.View, u *raftfsm.Upstream, c *raftfsm.Credential, refreshToken crypto.Secret,
) (tokenclient.Request, *authServerClient, error) {
	o, err := e.authServerClients.of(view, u)
	if err != nil {
		return tokenclient.Request{}, nil, err
	}
	profile := e.Profile(c)
	req := tokenclient.Refresh(profile, c.TokenURL, refreshToken)
	req.Auth, err = e.clientAuth(view, u, c.Issuer, c.ClientID)
	if err != nil {
		return tokenclient.Request{}, nil, err
	}
	req.RepeatScopes(strings.Fields(c.Scope))
	if c.Resource != "" {
		req.Form.Set("resource", c.Resource)
	}
	if profile.RefreshRedirect {
		base, err := publicURL(view)
		if err != nil {
			return tokenclient.Request{}, nil, err
		}
		req.Form.Set("redirect_uri", redirectURI(view, base, u, c.Issuer, c.ClientID))
	}
	return req, o, nil
}

func failureOf(err error) *refresh.Failure {
	var failed *tokenclient.Error
	if !errors.As(err, &failed) {
		return &refresh.Failure{Reason: "the outcome is unknown"}
	}
	return &refresh.Failure{
		Verdict: failed.Verdict, NotSent: failed.Outcome == tokenclient.NotSent, RetryAfter: failed.RetryAfter, Reason: failed.Error(),
		Claims: failed.Claims, Answered: failed.IsOAuthAnswer(), Inconclusive: failed.IsInconclusive(),
		Limited:     failed.Verdict == provider.RefusedEarly || failed.Code == "slow_down",
		Unavailable: failed.Status >= http.StatusBadGateway && failed.Status <= http.StatusGatewayTimeout,
	}
}

func (e endpoint) failure(ctx context.Context, u *raftfsm.Upstream, c *raftfsm.Credential, err error) *refresh.Failure {
	err = advised(u, err)
	f := failureOf(err)
	f.Reason = err.Error()
	if f.Verdict == provider.InvalidClient && e.isForgotten(ctx, u, c.Issuer, c.ClientID) {
		f.Verdict = provider.InvalidToken
		err = forgottenClientError(err)
		f.Reason = err.Error()
		e.LastErrors.upstreamFailed(u, err)
	}
	switch {
	case f.Verdict == provider.InvalidToken: // only this user's grant is invalid, so the server still knows the client
		e.refusedClients.accepted(clientKey{c.Issuer, c.ClientID})
	case f.Verdict == provider.InvalidClient && usesReplacedClient(e.store.Read(), c):
		// The refusal says nothing about the upstream's current client. The account is kept until isForgotten rules out a brief fault.
		f.Reason += "; the account was connected with an earlier client of this gateway, so its user should connect again"
	default:
		f.SharedReason = reasonOf(err)
		e.recordTokenResult(u, err)
	}
	return f
}

// RevokeTokens implements refresh.Endpoint.
func (e endpoint) RevokeTokens(ctx context.Context, c *raftfsm.Credential, r raftfsm.Renewed) error {
	refreshToken, err := e.sealing.refreshToken(c.ID, r.Generation, r.RefreshToken)
	if err != nil {
		return err
	}
	return e.discard(ctx, &raftfsm.PendingTokenRevocation{
		ID: raftfsm.RefreshSecret(c.ID, 0), Upstream: c.Upstream, Issuer: c.Issuer, RevocationURL: c.RevocationURL, ClientID: c.ClientID,
	}, refreshToken)
}

// clientOf returns the HTTP client and the client authentication for a credential's server. It also works if the upstream was deleted.
func (e endpoint) clientOf(view raftfsm.View, c *raftfsm.Credential) (*authServerClient, tokenclient.ClientAuth, error) {
	if c.IsIdentity() {
		p, ok := providerOf(view, c)
		if !ok {
			return nil, tokenclient.ClientAuth{}, ErrClientUnknown
		}
		o, err := e.authServerClients.get(p.CACert, anywhere())
		if err != nil {
			return nil, tokenclient.ClientAuth{}, err
		}
		auth, err := e.providerAuth(view, p)
		return o, auth, err
	}
	u, ok := view.Upstream(c.Upstream)
	if !ok {
		// The upstream was deleted. Use the issuer as its URL, so that an issuer on loopback stays reachable.
		u = &raftfsm.Upstream{Name: c.Upstream, URL: c.Issuer}
	}
	o, err := e.authServerClients.of(view, u)
	if err != nil {
		return nil, tokenclient.ClientAuth{}, err
	}
	auth, err := e.knownOrPublicClient(view, u, c.Issuer, c.ClientID)
	return o, auth, err
}

// knownOrPublicClient is clientAuth, but takes an unknown client for a public one. Many servers allow any holder of a token to revoke it.
func (e endpoint) knownOrPublicClient(view raftfsm.View, u *raftfsm.Upstream, issuer, clientID string) (tokenclient.ClientAuth, error) {
	auth, err := e.clientAuth(view, u, issuer, clientID)
	if errors.Is(err, ErrClientUnknown) {
		return tokenclient.ClientAuth{Method: raftfsm.ClientAuthNone, ClientID: clientID}, nil
	}
	return auth, err
}

const revocationTimeout = 20 * time.Second

// revokeAtServer revokes a token (RFC 7009), unless that could end another of the user's connections. Most servers also revoke the access
// tokens of a refresh token.
func (e endpoint) revokeAtServer(ctx context.Context, d *raftfsm.PendingTokenRevocation, token crypto.Secret) error {
	if d.RevocationURL == "" || token.Empty() {
		return nil
	}
	if err := e.checkSafeToRevoke(d, token); err != nil {
		return err
	}
	o, auth, err := e.revokingClient(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, revocationTimeout)
	defer cancel()
	hint := "refresh_token"
	if d.Access {
		hint = "access_token"
	}
	req := tokenclient.Request{
		Endpoint: d.RevocationURL, Auth: auth, Form: url.Values{"token": {token.ExposeString()}, "token_type_hint": {hint}},
		BeforeFirstByte: func() error { return e.mayUse(ctx, d.Upstream, d.Credential()) },
	}
	if err := o.revoke(ctx, d.Issuer, req); err != nil {
		return fmt.Errorf("revoke a token: %w", err)
	}
	return nil
}
