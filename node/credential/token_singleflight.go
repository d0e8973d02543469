package credential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// flightKey identifies a request for a credential's next generation (version). Concurrent calls with the same key share one request.
type flightKey struct {
	credential      string
	upstream, after uint64 // the version of the upstream's configuration, and the credential generation to replace
	signIn          uint64 // Raft index of the user's sign-in for an on-behalf-of credential, else 0
	// local is set if this node does the work as the leader, and unset if it asks the leader.
	local bool
}

// cachedFailure is a cached error, which is returned instead of retrying until its backoff ends.
type cachedFailure struct {
	err   error
	count int
	until time.Time
	// upstream is the Raft index of the upstream configuration that failed, and signIn that of the user's sign-in. A change of either ends
	// the backoff.
	upstream, signIn uint64
}

// minTokenAge is how old a token must be before a refusal replaces it. It bounds the token requests for one credential, however many
// callers and nodes meet refusals, and gives the calls that the last replacement interrupted time for their second try.
const minTokenAge = time.Second

// awaitMinTokenAge waits until the given generation (version) of a credential is old enough to be replaced.
func (m *Manager) awaitMinTokenAge(ctx context.Context, id string, generation uint64) error {
	c, ok := m.store.Read().Credential(id)
	if !ok || c.Generation != generation || c.State != raftfsm.CredentialActive {
		return nil
	}
	age := m.now().Sub(time.UnixMilli(cmp.Or(c.ObtainTime, c.ModifyTime))).Abs()
	return retry.Sleep(ctx, minTokenAge-age)
}

// obtain asks the Raft leader to fetch a new token, and waits until the credential's generation (version) is greater than after.
func (m *Manager) obtain(ctx context.Context, u *raftfsm.Upstream, id string, after uint64) error {
	e := flightKey{credential: id, upstream: u.ModifyIndex, after: after, signIn: m.signInOf(u, id), local: m.leader.Leads()}
	err := cluster.ErrNotLeader
	if e.local {
		err = m.joinFlight(ctx, u, e)
	}
	if errors.Is(err, cluster.ErrNotLeader) { // this node is not the leader, or no longer is
		e.local = false
		err = m.joinFlight(ctx, u, e)
	}
	return err
}

// joinFlight waits for the request in progress with this key, or starts one. The request continues if the caller that started it is
// canceled.
func (m *Manager) joinFlight(ctx context.Context, u *raftfsm.Upstream, e flightKey) error {
	select {
	case result := <-m.flights.DoChan(fmt.Sprintf("%#v", e), func() (any, error) { return nil, m.runFlight(u, e) }):
		return result.Err
	case <-ctx.Done():
		return fmt.Errorf("wait for a credential of server %s: %w", u.Name, context.Cause(ctx))
	}
}

// runFlight both checks and updates the backoff, so that no request with the same key can start between a failure and its backoff.
func (m *Manager) runFlight(u *raftfsm.Upstream, e flightKey) error {
	if f, ok := m.backoffFor(u, e.credential); ok && e.local {
		return f.err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*fetchTimeout)
	defer cancel()
	if !e.local {
		return m.leader.Obtain(ctx, e.credential, e.after)
	}
	if u.Source().IsOAuthAccount() {
		err := m.refresh.Renew(ctx, e.credential, e.after) // the refresher has its own backoff
		if errors.Is(err, refresh.ErrAbandoned) || errors.Is(err, refresh.ErrOutage) {
			return noCredentialError{fmt.Errorf("%s cannot be used, because %w", u.Name, err)}
		}
		return err
	}
	err := m.fetch(ctx, u, e.credential, e.after)
	if !errors.Is(err, cluster.ErrNotLeader) {
		m.updateBackoff(u, e.credential, e.signIn, err)
	}
	return err
}

// signInOf returns the Raft index of the user's sign-in if the credential is obtained by exchanging that sign-in's tokens, and otherwise 0.
func (m *Manager) signInOf(u *raftfsm.Upstream, id string) uint64 {
	_, user, _ := strings.Cut(id, ":"+raftfsm.UserSubject(""))
	if c, ok := identityOf(m.store.Read(), user); ok && u.Source() == raftfsm.SourceExchange {
		return c.UpstreamIndex
	}
	return 0
}

// backoffFor returns the cached failure of a credential that is in backoff.
func (m *Manager) backoffFor(u *raftfsm.Upstream, id string) (cachedFailure, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f, ok := m.failed[id]
	return f, ok && f.upstream == u.ModifyIndex && f.signIn == m.signInOf(u, id) && m.now().Before(f.until)
}

// updateBackoff caches a failure with exponential backoff, or clears it if err is nil.
func (m *Manager) updateBackoff(u *raftfsm.Upstream, id string, signIn uint64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		delete(m.failed, id)
		return
	}
	const first, longest = 500 * time.Millisecond, 30 * time.Second
	count := m.failed[id].count + 1
	wait := retry.Delay(first, longest, count)
	if failed, ok := errors.AsType[*tokenclient.Error](err); ok {
		if isPermanent(failed) {
			wait = longest
		}
		wait = max(wait, failed.RetryAfter)
	}
	m.failed[id] = cachedFailure{err: err, count: count, until: m.now().Add(wait), upstream: u.ModifyIndex, signIn: signIn}
	m.log.Warn("cannot obtain a credential", "upstream", u.Name, "error", err, "retryIn", wait)
}

// Obtain handles another node's request for a new token on the leader. It returns nil once the credential's generation exceeds after.
func (m *Manager) Obtain(ctx context.Context, id string, after uint64) error {
	view := m.store.Read()
	c, exists := view.Credential(id)
	if exists && c.IsIdentity() {
		return m.renewClaims(ctx, view, c)
	}
	name, subject, _ := strings.Cut(id, ":")
	u, ok := view.Upstream(name)
	if !ok || subject == "" {
		return errUnusable(name, "it no longer exists")
	}
	if exists && c.Generation > after {
		return nil
	}
	user := strings.TrimPrefix(subject, raftfsm.UserSubject(""))
	if subject != u.SubjectFor(user) {
		return m.missingCredential(u, "the server does not use a credential for "+subject)
	}
	if err := m.checkRenewable(u, user, c); err != nil {
		return err
	}
	err := m.joinFlight(ctx, u, flightKey{credential: id, upstream: u.ModifyIndex, after: after, signIn: m.signInOf(u, id), local: true})
	if err == nil || errors.Is(err, cluster.ErrNotLeader) {
		return err
	}
	return m.explainFailure(u, user, id, err)
}

// fetch obtains a token and commits it. No call uses the token before the commit.
func (m *Manager) fetch(ctx context.Context, u *raftfsm.Upstream, id string, after uint64) error {
	if c, ok := m.store.Read().Credential(id); ok && c.Generation > after {
		return nil // a concurrent fetch has finished
	}
	if err := m.leader.WaitFresh(ctx); err != nil { // a newly elected leader must first confirm that its state is current
		return err
	}
	_, subject, _ := strings.Cut(id, ":")
	var got tokenclient.Response
	var issuer string
	var err error
	user, isExchange := strings.CutPrefix(subject, raftfsm.UserSubject(""))
	if isExchange {
		got, err = m.onBehalf(ctx, u, user)
	} else {
		got, issuer, err = m.fetchServiceToken(ctx, u)
	}
	err = advised(u, err)
	if isExchange {
		m.recordExchange(u, user, err)
	} else {
		m.recordTokenResult(u, err)
	}
	if err != nil {
		return err
	}
	next := raftfsm.Credential{
		ID: id, Upstream: u.Name, Subject: subject, Grant: u.Grant, State: raftfsm.CredentialActive, Generation: after + 1,
		Scope: strings.Join(u.Scopes, " "), UpstreamIndex: u.ModifyIndex, Issuer: issuer,
	}
	next.Header, next.Scheme = u.AccessTokenHeader()
	if issuer != "" {
		next.Resource = u.URL // the upstream URL at which this issuer was discovered
	}
	if got.ScopeGiven {
		next.Scope = strings.Join(got.Scopes, " ")
	}
	next.ExpireTime, next.RefreshTime = refresh.Times(m.now(), got.Expiry)
	if u.Source() == raftfsm.SourceExchange {
		next.RefreshTime = 0 // the leader does not know which users are active: see renewalsOnUse
	}
	next.Sealed, err = m.keys.SealFor(u.Regions, got.AccessToken, crypto.CredentialBinding(id, next.Generation))
	if err != nil {
		return fmt.Errorf("server %s: seal the token: %w", u.Name, err)
	}
	_, err = m.store.Apply(ctx, &raftfsm.PutCredential{Time: m.now().UnixMilli(), Credential: next})
	switch {
	case errors.Is(err, raftfsm.ErrConflict):
		return nil // revoked, replaced or reconfigured meanwhile: the caller reads the state again
	case errors.Is(err, cluster.ErrUnknownOutcome):
		return fmt.Errorf("server %s: store the token: %w: %w", u.Name, cluster.ErrNotLeader, err) // the next leader checks
	case err != nil:
		return fmt.Errorf("server %s: store the token: %w", u.Name, err)
	}
	m.log.Info("obtained a credential", "credential", id, "generation", next.Generation)
	return nil
}
