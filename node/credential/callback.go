package credential

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/node/credential/outbox"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// kindCode labels the entries in the outbox (the node's on-disk journal of token requests) that redeem an authorization code.
const kindCode = "code"

const (
	// finishTimeout limits redeeming a code.
	finishTimeout = time.Minute
	// defaultCommitWait is how long a browser waits for the cluster to store the tokens.
	defaultCommitWait = 30 * time.Second
)

// Finish redeems the authorization code in a callback's query, and stores the tokens. The caller must have consumed the flow record f
// (raftfsm.TakeFlow), which guarantees that the code is sent only once. Finish continues if ctx is canceled, because the code cannot be
// used again.
func (m *Manager) Finish(ctx context.Context, f *raftfsm.Flow, query url.Values) (err error) {
	defer func() { m.LastErrors.connectFailed(f.Upstream, err) }()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	if f.Kind != raftfsm.FlowConnect || f.Attempt == nil {
		return fmt.Errorf("%w: the connect flow has not been claimed", ErrChanged)
	}
	view := m.store.Read()
	u, ok := view.Upstream(f.Upstream)
	if err := checkCallback(f, u, query); err != nil {
		if ok {
			err = advised(u, err)
		}
		return err
	}
	if !ok || u.BindingIndex != f.UpstreamIndex {
		return ErrChanged
	}
	if err := m.leader.WaitFresh(ctx); err != nil { // a new leader may have to wait
		return err
	}
	got, err := m.redeem(ctx, view, u, f, query.Get("code"))
	if err != nil {
		return err
	}
	command, err := m.connectCommand(f, u, got)
	if err == nil && f.Shared { // the record precedes the outbox, from which even a restarted node would connect the account
		err = m.recordSharing(ctx, f.User, command.Credential.ID)
	}
	if err != nil {
		m.revokeUnusedToken(ctx, f, got.RefreshToken)
		m.dropAttempt(f.Attempt.ID)
		if _, ok := m.store.Read().Upstream(f.Upstream); !ok {
			err = fmt.Errorf("%w: %w", ErrChanged, err)
		}
		return err
	}
	if err := m.writeToOutbox(f.Attempt.ID, command); err != nil {
		m.log.Error("cannot write a new connection's tokens to the outbox", "credential", command.Credential.ID, "error", err)
	}
	// The code is spent, so the delivery continues through a disk stall or a loss of quorum, even after the browser has been answered.
	delivered := make(chan error, 1)
	task.Go(func() { delivered <- task.Run(func() error { return m.deliverConnection(m.lifetime, command) }) })
	select {
	case err := <-delivered:
		return err
	case <-time.After(m.commitWait):
		return fmt.Errorf("the tokens of a new connection will be stored when the cluster accepts writes again: %w", cluster.ErrUnknownOutcome)
	}
}

// checkCallback verifies the issuer of an authorization response (RFC 9207, MCP 2026-07-28), and that it has exactly one code. u may be
// nil.
func checkCallback(f *raftfsm.Flow, u *raftfsm.Upstream, query url.Values) error {
	server := discovery.ServerMetadata{Issuer: f.Issuer, AuthorizationResponseIssParamSupported: f.IssuerSent}
	if u != nil && u.AuthorizeURL != "" && u.BindingIndex == f.UpstreamIndex {
		server.Issuer = u.Issuer
		if u.Issuer == "" && query.Has("iss") {
			return fmt.Errorf("%w: the response has an iss parameter: set spec.credential.issuer to the value that it must have", ErrIssuer)
		}
	}
	if err := server.CheckResponseIssuer(query.Get("iss"), query.Has("iss")); err != nil {
		return fmt.Errorf("%w: %w", ErrIssuer, err)
	}
	switch code := query.Get("error"); {
	case code == "access_denied":
		return fmt.Errorf("%w: %w", ErrDeclined, &authorizationError{oauthmeta.RedirectReason(query)})
	case code != "":
		return fmt.Errorf("%w: %w", ErrServer, &authorizationError{oauthmeta.RedirectReason(query)})
	case query.Get("code") == "" || len(query["code"]) != 1:
		return fmt.Errorf("%w: the authorization endpoint returned neither a code nor an error", ErrServer)
	}
	return nil
}

// authorizationError is an error response of an authorization endpoint (RFC 6749 section 4.1.2.1).
type authorizationError struct{ reason oauthmeta.Reason }

func (e *authorizationError) Error() string {
	return "the authorization endpoint returned " + e.reason.String()
}

// redeem sends an authorization code to the token endpoint, at most once (RFC 6749 section 4.1.3).
func (m *Manager) redeem(ctx context.Context, view raftfsm.View, u *raftfsm.Upstream, f *raftfsm.Flow, code string) (tokenclient.Response,
	error,
) {
	sealed, ok := view.Secret(raftfsm.FlowSecret(f.ID))
	if !ok {
		return tokenclient.Response{}, ErrChanged
	}
	verifier, err := m.sealing.open(sealed)
	if err != nil {
		return tokenclient.Response{}, fmt.Errorf("open the flow's PKCE verifier: %w", err)
	}
	o, err := m.authServerClients.of(view, u)
	if err != nil {
		return tokenclient.Response{}, err
	}
	profile := profileOf(u, f.Issuer, f.TokenURL)
	req := tokenclient.Request{Endpoint: f.TokenURL, Profile: profile, Form: url.Values{
		"grant_type": {"authorization_code"}, "code": {code}, "redirect_uri": {f.RedirectURI}, "code_verifier": {verifier.ExposeString()},
	}}
	if f.Resource != "" {
		req.Form.Set("resource", f.Resource)
	}
	req.Auth, err = m.clientAuth(view, u, f.Issuer, f.ClientID)
	if err != nil {
		if errors.Is(err, ErrClientUnknown) {
			err = fmt.Errorf("%w: %w", ErrChanged, err)
		}
		return tokenclient.Response{}, err
	}
	id := raftfsm.CredentialID(f.Upstream, f.Subject())
	if err := m.outbox.Mark(outbox.Mark{
		Attempt: f.Attempt.ID, Credential: id, Kind: kindCode, Time: m.now(), Incarnation: m.process,
	}); err != nil {
		return tokenclient.Response{}, fmt.Errorf("record the use of an authorization code in the outbox: %w", err)
	}
	req.BeforeFirstByte = func() error { return m.mayUse(ctx, u.Name, id) }
	got, err := o.ask(ctx, f.Issuer, req)
	if err == nil {
		m.recordTokenResult(u, nil)
		m.refusedClients.accepted(clientKey{f.Issuer, f.ClientID})
		return got, nil
	}
	err = advised(u, err)
	m.dropAttempt(f.Attempt.ID)
	m.log.Warn("cannot redeem an authorization code", "credential", id, "error", err)
	var failed *tokenclient.Error
	if !errors.As(err, &failed) || failed.Outcome != tokenclient.Refused || failed.Verdict == provider.RefusedEarly {
		if failed != nil {
			m.revokeUnusedToken(ctx, f, failed.RefreshToken)
		}
		m.recordTokenResult(u, err)
		return tokenclient.Response{}, fmt.Errorf("%w: %w", ErrServer, err)
	}
	if failed.Verdict == provider.InvalidClient && m.isForgotten(ctx, u, f.Issuer, f.ClientID) {
		return tokenclient.Response{}, fmt.Errorf("%w: %w", ErrCode, forgottenClientError(err))
	}
	// Only invalid_client counts against the upstream: other refusals may be due to a bad code from the browser.
	if reasonOf(err) == raftfsm.FailureClient {
		m.recordTokenResult(u, err)
	}
	return tokenclient.Response{}, fmt.Errorf("%w: %w", ErrCode, err)
}

// revokeUnusedToken revokes a newly issued refresh token that the gateway cannot store or use.
func (m *Manager) revokeUnusedToken(ctx context.Context, f *raftfsm.Flow, refreshToken crypto.Secret) {
	id := raftfsm.CredentialID(f.Upstream, f.Subject())
	d := &raftfsm.PendingTokenRevocation{
		ID: raftfsm.RefreshSecret(id, 0), Upstream: f.Upstream, Issuer: f.Issuer, RevocationURL: f.RevocationURL, ClientID: f.ClientID,
	}
	if err := (endpoint{m}).discard(ctx, d, refreshToken); err != nil {
		m.log.Warn("cannot revoke the tokens of a failed connection at the authorization server", "credential", id, "error", err)
	}
}

// connectCommand builds the command that stores the tokens of a new connection.
func (m *Manager) connectCommand(f *raftfsm.Flow, u *raftfsm.Upstream, got tokenclient.Response) (*raftfsm.ConnectCredential, error) {
	c := raftfsm.Credential{
		ID: raftfsm.CredentialID(u.Name, f.Subject()), Upstream: u.Name, Subject: f.Subject(), Grant: u.Grant,
		State: raftfsm.CredentialActive, Scope: strings.Join(f.Scopes, " "),
		Issuer: f.Issuer, TokenURL: f.TokenURL, RevocationURL: f.RevocationURL, ClientID: f.ClientID, Account: accountIn(got.IDToken),
	}
	c.Header, c.Scheme = u.AccessTokenHeader()
	if got.ScopeGiven {
		c.Scope = strings.Join(got.Scopes, " ")
		old, _ := m.store.Read().Credential(c.ID)
		c.Refused = refusedScopes(old, missing(got.Scopes, f.Scopes))
	}
	m.scheduleNewGrant(&c, got.Expiry, got.RefreshExpiry)
	return m.sealConnection(
		&raftfsm.ConnectCredential{Time: m.now().UnixMilli(), Flow: f.ID, Attempt: f.Attempt.ID, Credential: c}, got.AccessToken,
		got.RefreshToken,
	)
}

// scheduleNewGrant sets the times of a credential whose access and refresh token have just been issued. Either expiry may be zero.
func (m *Manager) scheduleNewGrant(c *raftfsm.Credential, expires, refreshExpires time.Time) {
	view := m.store.Read()
	s := refresh.ScheduleFor(view, credentialProfile(view, c), c, m.now(), expires, refreshExpires)
	c.ExpireTime, c.RefreshTime, c.RenewalWindow = s.ExpireTime, s.RefreshTime, s.RenewalWindow
}

// refusedScopes lists the scopes that the server has just withheld. A scope appears twice if it was also withheld at the previous consent.
func refusedScopes(old *raftfsm.Credential, now []string) []string {
	refused := slices.Clone(now)
	for _, scope := range now {
		if old != nil && slices.Contains(old.Refused, scope) {
			refused = append(refused, scope)
		}
	}
	return refused
}

// sealConnection encrypts the tokens and puts them into command. The ciphertext is bound to the credential's next generation (version).
func (m *Manager) sealConnection(
	command *raftfsm.ConnectCredential, access, refreshToken crypto.Secret,
) (*raftfsm.ConnectCredential, error) {
	c := &command.Credential
	view := m.store.Read()
	if refreshToken.Empty() {
		refreshToken = m.previousRefreshToken(view, c)
		command.ReusesRefreshToken = !refreshToken.Empty()
	}
	if refreshToken.Empty() && mustKeepSharedAccount(view, c) {
		return nil, ErrAccountKept
	}
	c.Generation = view.NextGeneration(c.ID)
	sealed, err := m.sealing.Seal(c, c.Generation, access, refreshToken)
	if err != nil {
		return nil, err
	}
	c.Sealed = sealed.Sealed
	c.RefreshHash = sealed.RefreshHash
	command.RefreshToken = sealed.RefreshToken
	c.Repeatable = sealed.Repeatable
	command.AccessToken = sealed.AccessToken
	return command, nil
}

// writeToOutbox saves a Raft command in the node's on-disk journal, so that its tokens survive a crash before the command is committed.
func (m *Manager) writeToOutbox(attempt string, c raftfsm.Command) error {
	data, err := raftfsm.Encode(c, raftfsm.RequestID{})
	if err != nil {
		return err
	}
	return m.outbox.Answer(attempt, m.sealing.Key(), data)
}

func (m *Manager) dropAttempt(id string) {
	if err := m.outbox.Drop(id); err != nil && !errors.Is(err, outbox.ErrUnknown) {
		m.log.Warn("cannot remove a finished attempt from the outbox", "attempt", id, "error", err)
	}
}

// deliverConnection sends the tokens of a newly connected account to the Raft leader. It retries until they are stored or rejected, or ctx
// ends.
func (m *Manager) deliverConnection(ctx context.Context, command *raftfsm.ConnectCredential) error {
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 4 * time.Second}
	for {
		err := m.leader.Deliver(ctx, command)
		switch {
		case err == nil:
			m.dropAttempt(command.Attempt)
			m.log.Info("a user connected a server", "credential", command.Credential.ID)
			return nil
		case errors.Is(err, raftfsm.ErrNotFound), errors.Is(err, raftfsm.ErrInvalid):
			m.abandon(ctx, command, err)
			return fmt.Errorf("%w: %w", ErrChanged, err)
		case errors.Is(err, raftfsm.ErrConflict):
			next, err := m.resealConnection(command)
			if err != nil {
				m.abandon(ctx, command, err)
				return err
			}
			command = next
		}
		if cause := backoff.Wait(ctx); cause != nil {
			return fmt.Errorf("store the tokens of a new connection: %w", errors.Join(cause, err))
		}
	}
}

// abandon discards a new connection's tokens, because the access was revoked or the upstream changed during the flow.
func (m *Manager) abandon(ctx context.Context, command *raftfsm.ConnectCredential, cause error) {
	c := &command.Credential
	m.log.Warn("a connection could not be stored", "credential", c.ID, "error", cause)
	if f, ok := m.store.Read().Flow(command.Flow); ok {
		if refreshToken, err := m.sealing.refreshToken(c.ID, c.Generation, command.RefreshToken); err == nil && !command.ReusesRefreshToken {
			m.revokeUnusedToken(ctx, f, refreshToken)
		}
	}
	m.dropAttempt(command.Attempt)
}

// resealConnection encrypts a newly connected account's tokens again after the credential's generation (version) or the keys have changed.
// It fails if the upstream has changed too, because the tokens were issued for the old configuration.
func (m *Manager) resealConnection(command *raftfsm.ConnectCredential) (*raftfsm.ConnectCredential, error) {
	view := m.store.Read()
	c := &command.Credential
	f, ok := view.Flow(command.Flow)
	u, there := view.Upstream(c.Upstream)
	if !ok || !there {
		return nil, ErrChanged
	}
	if f.Attempt == nil || f.Attempt.ID != command.Attempt || u.BindingIndex != f.UpstreamIndex {
		return nil, ErrChanged
	}
	access, refreshToken, err := m.sealing.reveal(c.ID, raftfsm.Renewed{
		Generation: c.Generation, Sealed: c.Sealed, RefreshToken: command.RefreshToken,
	})
	if err != nil {
		return nil, err
	}
	next := *command
	if next.ReusesRefreshToken { // the stored refresh token may have changed, so look it up again
		next.ReusesRefreshToken = false
		refreshToken = crypto.Secret{}
	}
	return m.sealConnection(&next, access, refreshToken)
}

// recoverConnections sends the leader the tokens of newly connected accounts that this node saved on disk but had not committed when it
// last stopped. If no token response was saved, the user must connect again.
func (m *Manager) recoverConnections(ctx context.Context) {
	for _, e := range m.outbox.Entries() {
		if e.Incarnation == m.process || e.Kind != kindCode {
			continue
		}
		command, err := m.connectionFromOutbox(e)
		if err != nil {
			m.log.Warn("a connection was lost when the node stopped: the user has to connect again", "credential", e.Credential, "error", err)
			m.dropAttempt(e.Attempt)
			continue
		}
		_ = m.deliverConnection(ctx, command) // it logs a rejection, and otherwise fails only when the node stops
	}
}

func (m *Manager) connectionFromOutbox(e outbox.Entry) (*raftfsm.ConnectCredential, error) {
	if !e.Answered {
		return nil, errors.New("no response was recorded for the authorization code")
	}
	data, err := m.outbox.Sealed(e.Attempt)
	if err != nil {
		return nil, err
	}
	c, err := raftfsm.Decode(data)
	if err != nil {
		return nil, err
	}
	command, ok := c.(*raftfsm.ConnectCredential)
	if !ok || command.Attempt != e.Attempt {
		return nil, fmt.Errorf("the outbox entry is a %T that does not belong to this attempt", c)
	}
	view := m.store.Read()
	if f, ok := view.Flow(command.Flow); ok && !f.Done && !command.Credential.Repeatable && view.MustDiscardAnswer(f.Attempt) {
		return nil, errors.New("the cluster was recovered without the nodes that may have used the refresh token")
	}
	return command, nil
}
