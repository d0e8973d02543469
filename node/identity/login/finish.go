package login

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/node/keys/clientassertion"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxTokenBytes = 32 << 10

	// At most maxConcurrentExchanges codes are redeemed at a time. Further callbacks wait for up to maxExchangeWait.
	maxConcurrentExchanges = 32
	maxExchangeWait        = 10 * time.Second
)

// Finish handles the identity provider's redirect back to the gateway, for a sign-in that this browser started (see Expects). It signs the
// browser in, and ends the browser's previous session. returnTo is the path to redirect to, or "" if it is unknown. If the sign-in must
// start again, it is the provider's URL instead. A failure that can be explained to the user is an *Error.
func (l *Login) Finish(w http.ResponseWriter, r *http.Request) (returnTo string, err error) {
	callback, err := parseCallback(r.URL.RawQuery)
	if err != nil {
		return "", err
	}
	t, err := l.takeTicket(w, r, callback.Get("state"))
	if t != nil {
		returnTo = t.Return
	}
	if err != nil {
		return returnTo, err
	}
	if err := checkIssuer(r, t.RedirectURI, t.Issuer, t.IssuerSent, callback); err != nil {
		return returnTo, err
	}
	if err := authorizationError(callback); err != nil {
		if t.mayRefuseOffline(oauthmeta.RedirectReason(callback)) {
			return l.restartWithoutOffline(w, r, t)
		}
		if record, ok := l.store.Read().IdentityProvider(t.IdP); ok {
			l.onError(record, err)
		}
		return returnTo, fmt.Errorf("sign in at %s: %w", t.IdP, err)
	}
	cookie, err := l.redeemCode(r.Context(), t, callback)
	if errors.Is(err, errOfflineRefused) {
		return l.restartWithoutOffline(w, r, t)
	}
	if err != nil {
		return returnTo, fmt.Errorf("sign in at %s: %w", t.IdP, err)
	}
	l.endPreviousSession(r.Context(), r)
	http.SetCookie(w, cookie)
	return returnTo, nil
}

// redeemCode exchanges the authorization code, stores the new session, and returns the session's cookie.
//
// A code that has completed a sign-in is never sent again, because the provider might then revoke its tokens (RFC 6749 section 4.1.2). The
// replicated state knows the completed callbacks, and this leader knows those in flight. If a leader dies during an exchange, no tokens
// were stored, so the next leader can safely send the code.
func (l *Login) redeemCode(ctx context.Context, t *ticket, callback url.Values) (cookie *http.Cookie, err error) {
	id := stateID(callback.Get("state"))
	leave, err := l.admitCallback(ctx, id)
	if err != nil {
		return nil, err
	}
	leave = sync.OnceFunc(leave)
	defer leave()
	view := l.store.Read()
	if _, used := view.Flow(id); used {
		return nil, failed(OutcomeUsed, "the callback has already been used")
	}
	record, ok := view.IdentityProvider(t.IdP)
	if !ok || record.Issuer != t.Issuer || record.ClientID != t.ClientID {
		return nil, failed(OutcomeChanged, "the identity provider was changed during the sign-in")
	}
	p, err := l.provider(ctx, record)
	if err != nil {
		return nil, err
	}
	granted, err := l.exchange(ctx, record, p, t, callback.Get("code"))
	if refusal, ok := errors.AsType[*oauthmeta.StatusError](err); ok && t.mayRefuseOffline(refusal.Reason) {
		return nil, errOfflineRefused
	}
	if err != nil {
		l.onError(record, err)
		return nil, err
	}
	user, session, err := l.identifyUser(ctx, p, granted, t.Nonce)
	if err != nil {
		l.onError(record, err)
		return nil, err
	}
	granted.User = user.ID
	if cookie, err = l.storeSession(ctx, t, id, user, session, granted); err != nil {
		return nil, err
	}
	l.log.Info("signed in", "user", user.ID)
	leave() // the wait must not hold up other sign-ins
	l.awaitEarlyRefresh(ctx, granted)
	return cookie, nil
}

// admitCallback rejects a callback that is already in flight, and waits for a free slot. Anyone can forge callbacks, so the number of
// concurrent requests to providers is limited.
func (l *Login) admitCallback(ctx context.Context, id string) (leave func(), err error) {
	l.mu.Lock()
	_, twice := l.inFlight[id]
	l.inFlight[id] = struct{}{}
	l.mu.Unlock()
	if twice {
		return nil, failed(OutcomeUsed, "the callback has already been used")
	}
	forget := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.inFlight, id)
	}
	select {
	case l.exchangeSlots <- struct{}{}:
		return func() { <-l.exchangeSlots; forget() }, nil
	case <-time.After(maxExchangeWait):
		err = failed(OutcomeBusy, "too many sign-ins are in progress")
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	forget()
	return nil, err
}

// exchange sends the code to the token endpoint. The response must contain an ID token.
func (l *Login) exchange(ctx context.Context, record *raftfsm.IdentityProvider, p *provider, t *ticket, code string) (Granted, error) {
	conf, err := l.clientConfig(record, p)
	if err != nil {
		return Granted{}, err
	}
	conf.RedirectURL = t.RedirectURI
	options := []oauth2.AuthCodeOption{oauth2.VerifierOption(t.Verifier)}
	assertion, err := l.clientAssertion(record, conf.Endpoint.TokenURL)
	if err != nil {
		return Granted{}, err
	}
	if assertion != "" {
		options = append(options,
			oauth2.SetAuthURLParam("client_assertion_type", clientassertion.Type), oauth2.SetAuthURLParam("client_assertion", assertion))
	}
	got, err := conf.Exchange(oidc.ClientContext(ctx, p.client), code, options...)
	if err != nil {
		basic := base64.StdEncoding.EncodeToString([]byte(url.QueryEscape(conf.ClientID) + ":" + url.QueryEscape(conf.ClientSecret)))
		err = describe(err, code, t.Verifier, conf.ClientSecret, basic, assertion)
	}
	if ctx.Err() == nil {
		l.ReportClient(record, issuer.ClientFailure(err))
	}
	if err != nil {
		return Granted{}, err
	}
	token, _ := got.Extra("id_token").(string)
	if token == "" || len(token) > maxTokenBytes {
		return Granted{}, failed(
			OutcomeIdentity, "the token endpoint returned no ID token, or one of more than %d bytes", maxTokenBytes,
		)
	}
	g := Granted{
		Provider: record, TokenURL: p.Endpoint().TokenURL, RevocationURL: p.revocation, ID: crypto.SecretString(token), Expires: got.Expiry,
		Access: crypto.SecretString(got.AccessToken), Refresh: crypto.SecretString(got.RefreshToken), AddedOffline: t.AddsOffline,
	}
	g.RefreshExpires = oauthmeta.RefreshExpiry(time.Now(), func(name string) string { return fmt.Sprint(got.Extra(name)) })
	g.Scope, _ = got.Extra("scope").(string)
	if got.ExpiresIn < 0 { // a negative lifetime is treated as unknown
		g.Expires = time.Time{}
	}
	if len(got.AccessToken) > maxTokenBytes || len(got.RefreshToken) > maxTokenBytes {
		return Granted{}, failed(OutcomeServer, "the token endpoint returned a token of more than %d bytes", maxTokenBytes)
	}
	return g, nil
}

// describe converts an error of the token endpoint. It masks the secrets of the request, which the provider may echo.
func describe(err error, secrets ...string) error {
	var re *oauth2.RetrieveError
	if !errors.As(err, &re) {
		if ue, ok := errors.AsType[*url.Error](err); ok {
			return failed(OutcomeServer, "call the token endpoint: %w", ue.Err)
		}
		return failed(OutcomeServer, "the token endpoint did not return a token response")
	}
	outcome := OutcomeServer
	if re.ErrorCode == "invalid_grant" {
		outcome = OutcomeCodeRefused
	}
	return failed(outcome, "the token endpoint returned %w", &oauthmeta.StatusError{
		Status: re.Response.StatusCode, Reason: oauthmeta.NewReason(re.ErrorCode, re.ErrorDescription, secrets...),
	})
}

// storeSession commits the session and returns its cookie. Only the cookie's hash is stored.
func (l *Login) storeSession(
	ctx context.Context, t *ticket, callback string, user raftfsm.User, session string, granted Granted,
) (*http.Cookie, error) {
	text := randomText()
	now := time.UnixMilli(user.LoginTime)
	s := raftfsm.Session{
		ID: "bs-" + strings.ToLower(rand.Text()[:16]), Hash: hashOf(text), User: user.ID, Provider: session,
		IdleTime: now.Add(idleLifetime).UnixMilli(), ExpireTime: now.Add(absoluteLifetime).UnixMilli(),
	}
	sealed, err := l.control.Seal(granted.ID, crypto.Binding{Kind: raftfsm.SecretKind, ID: raftfsm.SessionSecret(s.ID), Generation: 1})
	if err != nil {
		return nil, err
	}
	command := &raftfsm.PutSession{
		Time: now.UnixMilli(), Session: s, IDToken: sealed, Flow: callback, Attempt: newAttemptID(), User: user, MatchByName: true,
	}
	kept, err := l.sealTokens(granted)
	if err != nil {
		return nil, fmt.Errorf("seal the identity provider's tokens: %w", err)
	}
	if kept != nil {
		command.Identity = kept.Credential
		command.IdentityTokens = kept.Tokens
		command.RefreshToken = kept.RefreshToken
		if needsEarlyRefresh(l.store.Read(), granted, &user) {
			command.Identity.RefreshTime = user.LoginTime + 1 // only tokens that are newer than the sign-in are read
		}
	}
	if err := l.markCallbackUsed(ctx, t, command.Flow, command.Attempt); err != nil {
		return nil, err
	}
	_, err = l.store.Apply(ctx, command)
	if errors.Is(err, raftfsm.ErrRevoked) {
		reason := l.explainBlock(user)
		l.onRefusal(ctx, user.ID, reason)
		return nil, failed(OutcomeDisabled, "store the session: %w: %s", err, reason)
	} else if err != nil {
		return nil, fmt.Errorf("store the session: %w", err)
	}
	return newCookie(sessionCookie, text, 0), nil
}

// explainBlock tells administrators why a user's sign-in was refused.
func (l *Login) explainBlock(user raftfsm.User) string {
	const advice = "; if that is someone else's, unblock the user with `sallyport admit user '%[1]s'`"
	view := l.store.Read()
	block := view.BlockOf(&user)
	if known, ok := view.User(user.ID); ok && known.BarredBy != "" {
		if _, exists := view.SCIMUser(known.BarredBy); !exists {
			return fmt.Sprintf("user %s was disabled by an account that is now deleted; "+
				"if they have returned, unblock them with `sallyport admit user '%[1]s'`", user.ID)
		}
		block.SCIMUser = known.BarredBy
	}
	switch {
	case block.SCIMUser != "":
		return fmt.Sprintf("user %s shares a name with the inactive account %s"+advice, user.ID, block.SCIMUser)
	case block.HasDeletedName:
		return fmt.Sprintf("user %s shares a name with a deleted account"+advice, user.ID)
	case block.Suspended != "":
		return fmt.Sprintf("user %s is suspended until `sallyport admit user '%s'`", user.ID, block.Suspended)
	case block.Disabled != "" && block.Disabled != user.ID:
		return fmt.Sprintf("user %s has the same sub claim as the disabled user %s", user.ID, block.Disabled)
	}
	return fmt.Sprintf("user %s is deactivated", user.ID)
}

// markCallbackUsed stores the sign-in as a flow record in the replicated state and consumes that record at once. Storing a session requires
// a consumed flow, and a flow can be consumed only once, so a callback cannot be replayed. Nothing is written before this point, when the
// user has been authenticated.
func (l *Login) markCallbackUsed(ctx context.Context, t *ticket, callback, attempt string) error {
	sealed, err := l.control.Seal(crypto.SecretString(t.Verifier), crypto.Binding{
		Kind: raftfsm.SecretKind, ID: raftfsm.FlowSecret(callback), Generation: 1,
	})
	if err != nil {
		return err
	}
	now := l.now().UnixMilli()
	flow := raftfsm.Flow{
		ID: callback, Kind: raftfsm.FlowLogin, IdP: t.IdP, Issuer: t.Issuer, ClientID: t.ClientID, RedirectURI: t.RedirectURI,
		IssuerSent: t.IssuerSent, Return: t.Return, ExpireTime: t.ExpireTime,
	}
	_, err = l.store.Apply(ctx, &raftfsm.PutFlow{Time: now, Flow: flow, Sealed: sealed})
	if err == nil {
		_, err = l.store.Apply(ctx, &raftfsm.TakeFlow{Time: now, ID: callback, Attempt: raftfsm.Attempt{ID: attempt, Node: l.node}})
	}
	switch {
	case errors.Is(err, raftfsm.ErrExists), errors.Is(err, raftfsm.ErrUsed):
		return failed(OutcomeUsed, "the callback has already been used")
	case errors.Is(err, raftfsm.ErrExpired):
		return failed(OutcomeExpired, "the sign-in has expired")
	case errors.Is(err, raftfsm.ErrNotFound):
		return failed(OutcomeChanged, "the identity provider was changed during the sign-in")
	case err != nil:
		return fmt.Errorf("mark the callback as used: %w", err)
	}
	return nil
}

// endPreviousSession ends the session that the browser had before this sign-in. A failure is harmless, since its cookie is overwritten.
func (l *Login) endPreviousSession(ctx context.Context, r *http.Request) {
	text, ok := cookieOf(r, sessionCookie)
	if !ok {
		return
	}
	s, ok := l.store.Read().SessionByHash(hashOf(text))
	if !ok {
		return
	}
	if _, err := l.store.Apply(ctx, &raftfsm.EndSession{ID: s.ID}); err != nil && !errors.Is(err, raftfsm.ErrNotFound) {
		l.log.Warn("cannot end a browser's previous session", "session", s.ID, "error", err)
	}
}
