// Package credential manages the credentials that the gateway sends to upstream MCP servers. It connects users' accounts, fetches each
// token once however many calls wait for it, refreshes tokens before they expire, and replaces those that an upstream rejects.
//
// Below it, discovery finds authorization servers, provider has their profiles, and cloud has AWS and Google. assertion signs identity
// assertions, presented exchanges the tokens that callers present, and regional runs previews on a node of a server's regions.
package credential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential/cloud"
	"github.com/sallyport-gateway/sallyport/node/credential/credentialparts"
	"github.com/sallyport-gateway/sallyport/node/credential/outbox"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/node/credential/regional"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Store is the replicated state. Apply returns when a command is durable and applied.
type Store interface {
	Read() raftfsm.View
	Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
}

// Keys seals and opens the secrets in the replicated state.
type Keys interface {
	Named(keyring string) keyrings.Named
	SealFor(regions []string, secret crypto.Secret, b crypto.Binding) (map[string][]byte, error)
	OpenHere(sealed map[string][]byte, b crypto.Binding) (crypto.Secret, error)
}

// Config holds the dependencies of a Manager.
type Config struct {
	Store Store
	Keys  Keys
	// Leader returns the Manager's access to the Raft leader; see LeaderOf.
	Leader func(*Manager) Leader
	Pool   *Pool
	// Regions keeps the requests to an upstream in its regions.
	Regions *regional.Router
	// Node is this node's id. Process is unique to this run of the node.
	Node, Process string
	Outbox        *outbox.Box
	// MayUse is called just before a secret is sent to a token endpoint. It must write the audit record. If it fails, nothing is sent.
	MayUse func(ctx context.Context, upstream, credential string) error
	// RecordSharing writes the audit record that a user connects a shared account. If it fails, the account is not connected.
	RecordSharing func(ctx context.Context, user, credential string) error
	// Assert signs an identity assertion about an upstream, for a cloud's token service.
	Assert func(ctx context.Context, u *raftfsm.Upstream, audience string) (crypto.Secret, error)
	// OnSignInRefresh is told whether an identity provider has served the gateway's client at a refresh, if it is not nil.
	OnSignInRefresh func(*raftfsm.IdentityProvider, error)
	// MustYield reports whether background refreshes should leave the processors to more urgent work. It may be nil.
	MustYield func() bool
	// AtStep is called at each step of a refresh, if it is not nil.
	AtStep func(step refresh.Step, attempt string)
	// Version is the program's version, for the User-Agent header.
	Version string
	Logger  *slog.Logger
}

// ErrNoCredential means that there is no credential for an upstream, and the gateway cannot obtain one by itself.
var ErrNoCredential = errors.New("no usable credential")

// ErrConnect means that the caller's user must first connect the upstream, or sign in.
var ErrConnect = errors.New("the user has to connect their account")

// Manager finds and obtains credentials.
type Manager struct {
	LastErrors *LastErrors

	store             Store
	keys              Keys
	leader            Leader
	pool              *Pool
	authServerClients *authServerClients
	targets           lru.Cache[string, cachedTarget] // by upstream
	previewTask       *regional.Task[previewRequest, Preview]
	publishedTask     *regional.Task[string, published]
	sealing           sealing
	outbox            *outbox.Box
	process           string
	refresh           *refresh.Refresher
	log               *slog.Logger
	now               func() time.Time
	mayUse            func(ctx context.Context, upstream, credential string) error
	recordSharing     func(ctx context.Context, user, credential string) error
	assert            func(ctx context.Context, u *raftfsm.Upstream, audience string) (crypto.Secret, error)
	onSignInRefresh   func(*raftfsm.IdentityProvider, error)
	recent            raftfsm.LookupCache[raftfsm.Credential]
	failures          failureTracker
	exchanges         exchangeFailures
	rejections        userRejections
	renewals          *renewalsOnUse
	signInRenewals    *signInRenewals
	unreadSignIns     lru.Cache[string, *raftfsm.Secret]
	// refusedClients tracks invalid_client refusals. Only the leader uses it.
	refusedClients refusedClients
	// lifetime ends at Close. It bounds the deliveries of new connections, for which Finish waits at most commitWait.
	lifetime   context.Context
	stop       context.CancelFunc
	commitWait time.Duration

	flights task.Flights[any] // by flightKey

	mu     sync.Mutex // protects the following
	failed map[string]cachedFailure
}

// New returns a Manager. Call Close when it is no longer needed.
func New(c Config) *Manager {
	m := &Manager{
		store: c.Store, keys: c.Keys, pool: c.Pool, log: c.Logger, now: time.Now, failures: newFailureTracker(),
		exchanges:         exchangeFailures{byUpstream: map[string]*exchangeRecord{}},
		refusedClients:    refusedClients{refusals: map[clientKey]refusals{}},
		authServerClients: newAuthServerClients(c.Version), sealing: sealing{c.Store, c.Keys}, outbox: c.Outbox, process: c.Process,
		failed: map[string]cachedFailure{}, commitWait: defaultCommitWait, onSignInRefresh: c.OnSignInRefresh, assert: c.Assert,
		recordSharing: c.RecordSharing,
	}
	m.targets = lru.New[string, cachedTarget](lru.Limits{Entries: maxCachedTargets, TTL: targetLifetime})
	m.lifetime, m.stop = context.WithCancel(context.Background())
	m.mayUse = func(ctx context.Context, upstream, credential string) error {
		if err := c.MayUse(ctx, upstream, credential); err != nil {
			return withheldError{err}
		}
		return nil
	}
	m.pool.origin, m.authServerClients.origin = originSecrets{m}, originSecrets{m}
	m.pool.regions = c.Regions
	m.previewTask = regional.NewTask(c.Regions, "/upstreams/preview", m.servePreview)
	m.publishedTask = regional.NewTask(c.Regions, "/upstreams/metadata", m.servePublished)
	m.leader = c.Leader(m)
	m.rejections = newUserRejections(m)
	m.renewals = newRenewalsOnUse(m)
	m.signInRenewals = newSignInRenewals(m)
	m.unreadSignIns = newUnreadSignIns()
	m.LastErrors = newLastErrors(c.Store, m.leader, c.Logger)
	m.refresh = refresh.New(refresh.Config{
		Node: c.Node, Store: c.Store, Cluster: completer{m.leader}, Sealer: m.sealing, Endpoint: endpoint{m}, Outbox: c.Outbox,
		MustYield: c.MustYield, At: c.AtStep, Logger: c.Logger,
	}, c.Process)
	return m
}

// completer adapts a Leader to refresh.Cluster.
type completer struct{ Leader }

// Complete implements refresh.Cluster.
func (c completer) Complete(ctx context.Context, done *raftfsm.CompleteRefresh) error {
	return c.Deliver(ctx, done)
}

// Close stops the token refreshes in progress, and the sending of new tokens to the leader. Token requests that were already sent stay
// recorded on disk for the next start.
func (m *Manager) Close() {
	m.stop()
	m.refresh.Close()
}

// Settle sends the leader the results of token requests that this node saved on disk but had not committed when it last stopped. It returns
// when that is done or ctx ends.
func (m *Manager) Settle(ctx context.Context) {
	if err := m.refresh.Settle(ctx); err != nil && ctx.Err() == nil {
		m.log.Error("cannot deliver the refresh results that an earlier run of this node left in the outbox", "error", err)
	}
	m.recoverConnections(ctx)
}

// RunRefresh refreshes credentials before they expire, until ctx ends. Only the leader runs it.
func (m *Manager) RunRefresh(ctx context.Context) { m.refresh.Run(ctx) }

// idFor returns the id of the credential for a call: the user's own if the upstream has per-user credentials, else the shared one.
func idFor(u *raftfsm.Upstream, user string) (string, error) {
	if u.PerUser() && user == "" {
		err := fmt.Errorf("%s uses each person's own account, and this token has no user: "+
			"the call needs a token issued with --user, or a shared account or key", u.Name)
		return "", needsOperatorError{noCredentialError{err}}
	}
	return u.CredentialFor(user), nil
}

// Credential returns the credential for a call to an upstream, and obtains one if necessary. user is empty if the agent acts for no user.
func (m *Manager) Credential(ctx context.Context, u *raftfsm.Upstream, user string) (Credential, error) {
	m.signInRenewals.noteCall(user)
	c, err := m.retryAfterCatchUp(ctx, func() (Credential, error) { return m.LocalCredential(ctx, u, user) })
	if err == nil && u.PerUser() {
		m.renewals.noteUse(c.ID, user)
	}
	return c, err
}

// LocalCredential is like Credential, for lists and the upkeep of sessions. It trusts this node's state if that has no account for the
// user, and does not count as a use that keeps the token renewed.
func (m *Manager) LocalCredential(ctx context.Context, u *raftfsm.Upstream, user string) (Credential, error) {
	c, err := m.credentialFromGrant(ctx, u, user)
	if err != nil {
		return c, err
	}
	return m.withSharedSecrets(c, u)
}

// IsConnected reports whether a user has an account or a sign-in that works at an upstream with personal credentials, or can be renewed
// without them. It reads only this node's state, and opens no secret.
func (m *Manager) IsConnected(u *raftfsm.Upstream, user string) bool {
	view := m.store.Read()
	id := raftfsm.CredentialID(u.Name, raftfsm.UserSubject(user))
	c, ok := view.Credential(id)
	if ok && MustBeReplaced(u, c) {
		return false
	}
	return !view.Revoked(raftfsm.RevokeCredential, id, raftfsm.Now) && ((ok && m.usable(c)) || m.checkRenewable(u, user, c) == nil)
}

// withSharedSecrets adds the secrets that every request to an upstream carries beside the grant's.
func (m *Manager) withSharedSecrets(c Credential, u *raftfsm.Upstream) (_ Credential, err error) {
	if needsOriginAccess(u) {
		c, err = originSecrets{m}.addTo(c, u)
	}
	if err != nil || u.Query == "" {
		return c, err
	}
	return m.withQuery(c, u)
}

// retryAfterCatchUp runs search. On ErrConnect, it catches up with the leader and searches again, because the user may have just connected
// through another node.
func (m *Manager) retryAfterCatchUp(ctx context.Context, search func() (Credential, error)) (Credential, error) {
	c, err := search()
	if !errors.Is(err, ErrConnect) {
		return c, err
	}
	if behind := m.leader.CatchUp(ctx); behind != nil {
		return Credential{}, fmt.Errorf("%w: %w", cluster.ErrStale, behind)
	}
	return search()
}

// credentialFromGrant returns the credential from the upstream's grant, without the query of its URL.
func (m *Manager) credentialFromGrant(ctx context.Context, u *raftfsm.Upstream, user string) (Credential, error) {
	if source := u.Source(); source == raftfsm.SourceNone || source == raftfsm.SourceAssertion { // an assertion is not stored
		return Credential{}, nil
	}
	if err := checkWithdrawn(u); err != nil {
		return Credential{}, err
	}
	id, err := idFor(u, user)
	if err != nil {
		return Credential{}, err
	}
	const attempts = 3
	for attempt := 0; ; attempt++ {
		view := m.store.Read()
		if view.Revoked(raftfsm.RevokeCredential, id, raftfsm.Now) {
			return Credential{}, m.missingCredential(u, "the credential was revoked")
		}
		c, ok := m.recent.Find(view, id, raftfsm.View.Credential)
		if ok && m.usable(c) {
			if isForOtherRecipient(view, u, c) {
				return Credential{}, noCredentialError{fmt.Errorf("%s has changed during the call: call again", u.Name)}
			}
			return m.open(c)
		}
		if err := m.checkRenewable(u, user, c); err != nil {
			return Credential{}, withRefreshProblem(err, view, u, user, c)
		}
		if attempt == attempts {
			return Credential{}, errUnusable(u.Name, "new tokens have expired already: compare the clocks of the nodes and the authorization server")
		}
		if err := m.obtain(ctx, u, id, generation(c)); err != nil {
			return Credential{}, m.explainFailure(u, user, id, err)
		}
	}
}

// isForOtherRecipient reports whether an account belongs to a later configuration than u, with another recipient. A call that began
// under a mistaken URL must not get the accounts that return when the mistake is undone.
func isForOtherRecipient(view raftfsm.View, u *raftfsm.Upstream, c *raftfsm.Credential) bool {
	if c.UpstreamIndex <= u.ModifyIndex || !c.IsAccount() {
		return false
	}
	now, ok := view.Upstream(u.Name)
	return !ok || !now.HasSameRecipient(u)
}

// explainFailure returns the error for a credential that could not be obtained. A cause that the replicated state shows, such as a
// revocation, takes precedence over met, the error that the request returned.
func (m *Manager) explainFailure(u *raftfsm.Upstream, user, id string, met error) error {
	view := m.store.Read()
	now, _ := view.Credential(id)
	return withRefreshProblem(cmp.Or(m.checkRenewable(u, user, now), met), view, u, user, now)
}

// missingCredential returns ErrConnect if a user can supply the missing credential, and ErrNoCredential if an operator must.
func (m *Manager) missingCredential(u *raftfsm.Upstream, why string) error {
	if u.PerUser() {
		return fmt.Errorf("%w at %s, because %s", ErrConnect, u.Name, why)
	}
	if u.SharedAccount {
		why += ": an administrator must connect its shared account"
	}
	return needsOperatorError{errUnusable(u.Name, why)}
}

// checkRenewable returns nil if the gateway can replace an unusable credential by itself, and otherwise an error that says why not. c may
// be nil.
func (m *Manager) checkRenewable(u *raftfsm.Upstream, user string, c *raftfsm.Credential) error {
	switch u.Source() {
	case raftfsm.SourceServiceToken:
		if c == nil || c.State != raftfsm.CredentialRevoked {
			return nil
		}
	case raftfsm.SourceExchange:
		return m.checkDerivable(u, user, c)
	case raftfsm.SourcePersonalKey:
		return m.missingCredential(u, "the user has not entered a key")
	case raftfsm.SourcePersonalAccount, raftfsm.SourceSharedAccount:
		return m.checkAccountRefreshable(u, c)
	}
	return m.missingCredential(u, "the credential was revoked or never set, and needs a new value")
}

// checkAccountRefreshable returns nil if an OAuth account is active and has a refresh token. c may be nil.
func (m *Manager) checkAccountRefreshable(u *raftfsm.Upstream, c *raftfsm.Credential) error {
	switch {
	case c == nil || c.State == raftfsm.CredentialEmpty:
		return m.missingCredential(u, "no account is connected yet")
	case c.State == raftfsm.CredentialActive && len(c.RefreshHash) > 0:
		return nil
	case c.AwaitsUser():
		return m.missingCredential(u, "the account is set aside until the user signs in again")
	case c.State == raftfsm.CredentialAside:
		return m.missingCredential(u, "the server's settings have changed since the account was connected")
	case c.State == raftfsm.CredentialRevoked:
		return m.missingCredential(u, "the account was disconnected")
	default:
		return m.missingCredential(u, "the authorization server no longer refreshes the account's token")
	}
}

// Rejected returns a replacement for a credential that the upstream refused, and obtains one unless another call already has. An error
// means that there is no replacement.
func (m *Manager) Rejected(ctx context.Context, u *raftfsm.Upstream, user string, refused Credential) (Credential, error) {
	return m.retryAfterCatchUp(ctx, func() (Credential, error) { return m.replaceRejected(ctx, u, user, refused) })
}

func (m *Manager) replaceRejected(ctx context.Context, u *raftfsm.Upstream, user string, refused Credential) (Credential, error) {
	switch u.Source() {
	case raftfsm.SourceServiceToken, raftfsm.SourcePersonalAccount, raftfsm.SourceSharedAccount, raftfsm.SourceExchange:
		return m.replaceRejectedToken(ctx, u, user, refused)
	case raftfsm.SourcePersonalKey:
		return Credential{}, rejectedError{m.missingCredential(u, "the server rejects the key that the user entered")}
	default:
		return Credential{}, noCredentialError{fmt.Errorf("%s rejects the configured credential", u.Name)}
	}
}

func (m *Manager) replaceRejectedToken(ctx context.Context, u *raftfsm.Upstream, user string, refused Credential) (Credential, error) {
	c, ok := m.store.Read().Credential(refused.ID)
	if ok && c.Generation == refused.Generation && u.Source().IsOAuthAccount() && len(c.RefreshHash) == 0 {
		return Credential{}, rejectedError{m.missingCredential(u, "the server no longer accepts the account's token")}
	}
	if !ok || c.Generation == refused.Generation {
		if err := m.awaitMinTokenAge(ctx, refused.ID, refused.Generation); err != nil {
			return Credential{}, err
		}
		if err := m.obtain(ctx, u, refused.ID, refused.Generation); err != nil {
			return Credential{}, m.explainFailure(u, user, refused.ID, err)
		}
	}
	return m.Credential(ctx, u, user)
}

// checkDerivable returns nil if the user's sign-in may be exchanged for an upstream token: the user must have signed in, and more recently
// than any revocation.
func (m *Manager) checkDerivable(u *raftfsm.Upstream, user string, c *raftfsm.Credential) error {
	view := m.store.Read()
	since, ok := mayBeSignedIn(view, user, m.now())
	switch {
	case !ok:
		return m.missingCredential(u, "the user has to sign in")
	case c != nil && c.State == raftfsm.CredentialRevoked && view.Revoked(raftfsm.RevokeCredential, c.ID, since):
		return m.missingCredential(u, "the access was revoked, and the user has not signed in since")
	default:
		return nil
	}
}

func generation(c *raftfsm.Credential) uint64 {
	if c == nil {
		return 0
	}
	return c.Generation
}

// usable reports whether a credential can be sent to its upstream now.
func (m *Manager) usable(c *raftfsm.Credential) bool {
	return (c.State == raftfsm.CredentialActive || c.State == raftfsm.CredentialUncertain) && len(c.Sealed) > 0 && m.unexpired(c)
}

func (m *Manager) unexpired(c *raftfsm.Credential) bool { return c.IsUnexpired(m.now()) }

func (m *Manager) open(c *raftfsm.Credential) (Credential, error) {
	value, err := m.keys.OpenHere(c.Sealed, crypto.CredentialBinding(c.ID, c.Generation))
	if err != nil {
		return Credential{}, fmt.Errorf("open credential %s: %w", c.ID, err)
	}
	out := Credential{ID: c.ID, Generation: c.Generation, AccountIndex: c.AccountIndex}
	if c.Grant == raftfsm.GrantAWSSigV4 && c.Subject == raftfsm.SubjectGateway {
		out.AWS, err = cloud.ParseAWSKey(value)
		return out, err
	}
	if !c.Parts {
		if c.Scheme != "" {
			value = value.WithPrefix(c.Scheme + " ")
		}
		out.Header = []Field{{c.Header, value}}
		return out, nil
	}
	values, err := credentialparts.Read(c, value)
	if err != nil {
		return Credential{}, fmt.Errorf("open credential %s: %w", c.ID, err)
	}
	if values.Main != "" {
		out.Header = append(out.Header, Field{c.Header, crypto.SecretString(values.Main)})
	}
	for _, name := range slices.Sorted(maps.Keys(values.Headers)) {
		out.Header = append(out.Header, Field{name, crypto.SecretString(values.Headers[name])})
	}
	for _, name := range slices.Sorted(maps.Keys(values.Path)) {
		out.Path = append(out.Path, Field{name, crypto.SecretString(values.Path[name])})
	}
	out.Query = crypto.SecretString(values.Query)
	return out, nil
}
