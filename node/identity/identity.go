// Package identity authenticates callers. It maps a gateway token, an access token of the gateway's authorization server, or an access
// token of an identity provider to the calling agent and the user for whom that agent acts.
//
// Below it, login signs people in, scim and events hear from identity providers, and authserver is the OAuth authorization server for MCP
// clients. person has the facts about a caller that policies read, and access stops calls and streams when their access ends.
package identity

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Authentication errors. ErrRequest means HTTP 400, ErrUnavailable means 503, and all others mean 401.
var (
	ErrNoToken     = errors.New("the request has no token: send a gateway token as `Authorization: Bearer spt_...`")
	ErrToken       = issuer.ErrToken
	ErrTooLarge    = issuer.ErrTooLarge
	ErrUnknown     = fmt.Errorf("%w: this cluster did not issue it, or deleted it after it expired, so get a new token", ErrToken)
	ErrExpired     = errors.New("the token has expired")
	ErrRevoked     = errors.New("the access of this token, its agent or its user has been revoked")
	ErrRequest     = errors.New("the request has more than one Authorization header: send only one")
	ErrUnavailable = errors.New("the token cannot be verified because its identity provider is unavailable: try again later")
	// ErrGroupsExpired means that a policy needs the user's groups, which are too old to trust, and that the client can renew them by signing
	// in.
	ErrGroupsExpired = errors.New("the user's groups have expired, and a policy depends on them: sign in again")
)

// RefusedError is the refusal of a token that the gateway recognizes. It identifies the token for the audit log.
type RefusedError struct {
	Err error
	// Token is the token's id. User is empty if the agent acts for itself. Agent is empty for a workload that no agent lists.
	Token, Agent, User string
	Workload           *person.Workload
}

func (e *RefusedError) Error() string { return e.Err.Error() }

// Unwrap returns the reason for the refusal.
func (e *RefusedError) Unwrap() error { return e.Err }

// wrapRefusal wraps a non-nil error in a RefusedError.
func (t *verifiedToken) wrapRefusal(view raftfsm.View, err error) error {
	if err == nil {
		return nil
	}
	refused := &RefusedError{Err: err, Token: t.id, Agent: t.agent, User: t.user, Workload: t.workload}
	if agent, isListed := view.AgentListing(t.entriesIn(view)); isListed && t.workload != nil {
		refused.Agent = agent.Name
	}
	return refused
}

// Source provides the replicated state, including revocations that are not committed yet.
type Source interface{ Read() raftfsm.View }

// Providers verifies the tokens of identity providers.
type Providers interface {
	VerifyWithin(ctx context.Context, p *raftfsm.IdentityProvider, raw string, grace time.Duration) (*issuer.Token, error)
	// Active introspects an access token (RFC 7662).
	Active(context.Context, *raftfsm.IdentityProvider, string) (bool, error)
}

// Issued holds the claims of an access token from the gateway's own authorization server.
type Issued struct {
	ID, Agent, User string
	// Origins are the ids of the gateway tokens and authorizations from which the token derives, the nearest first. Session is the user's
	// session at the identity provider. Revoking any of them revokes the token.
	Origins []string
	Session string
	// Index is the Raft index of the state when the token was issued.
	Index    uint64
	Audience string
	Scopes   []string
	Act      []string // the delegation chain of agents, the calling agent first
	Issued   time.Time
	Expires  time.Time
	// IsLocal is set if this node issued the token while it was cut off.
	IsLocal bool
	// GrantExpires is the expiry of the token that was exchanged for this one, or zero.
	GrantExpires time.Time
	// HasValidKey, if set, reports whether the key that signed the token is still accepted for it.
	HasValidKey func(raftfsm.View) bool
	// Presented is set, without its Bearer, if the token embeds the identity provider's token that was traded for it.
	Presented *PresentedToken
	// Traded is zero unless a token of the identity provider was traded for this one.
	Traded person.Traded
}

// Caller is the authenticated sender of a request.
type Caller struct {
	Agent *raftfsm.Agent
	// User is the user for whom the agent acts. It is nil if the agent acts for itself.
	User *raftfsm.User
	// Facts describe User to rules. Without a user, they hold at most the Workload.
	person.Facts
	// SignInRenewsGroups is set for an MCP client whose user's groups have expired. Unlike other callers, it can start a new sign-in.
	SignInRenewsGroups bool
	// UserLimits are the user's rate limits across all agents.
	UserLimits raftfsm.Limits
	// Paused is set if the identity provider has refused the user, or has not confirmed them for a day. No call may reach an upstream then.
	Paused bool
	// Token is the id of the presented token.
	Token string
	// Upstreams are the upstreams to which the token is restricted. An empty list means all.
	Upstreams []string
	// Scoped is set if the token is restricted to Scopes.
	Scoped bool
	Scopes []string
	// Act is the delegation chain of agents, the calling agent first. It is empty without delegation.
	Act     []string
	Expires time.Time // zero if the access does not expire; in the past within a grace, or if Config.IsCutOffSince
	// Presented is nil unless the call has brought the user's access token from an identity provider.
	Presented *PresentedToken

	verified *verifiedToken
	index    uint64 // the log index of the view that the fields come from
	// dependsOnIssuer is set if the access also ends with that of another user, who has issued the token.
	dependsOnIssuer bool
	// isLikeOtherWorkloads is set until an upgrade is finished, because older nodes do not tell the workloads of an agent apart.
	isLikeOtherWorkloads bool
}

// UserID returns the id of the user for whom the agent acts, or "" if there is none.
func (c Caller) UserID() string {
	if c.User == nil {
		return ""
	}
	return c.User.ID
}

// Party returns a key that is unique for the agent and its user. Limits, queues and shares of memory go by it, and not by Principal,
// because whoever can push a branch can invent workloads. Agent names cannot contain the separator, NUL.
func (c Caller) Party() string {
	if c.User == nil {
		return c.Agent.Name
	}
	return c.Agent.Name + "\x00" + c.User.ID
}

// Principal returns the key to which sessions, tasks, cached lists and granted approvals belong. It is unique for the Party and its
// workload.
func (c Caller) Principal() string {
	if w := c.DistinctWorkload(); w != nil {
		return c.Agent.Name + "\x00#" + w.SubjectKey() // no user's id begins with #
	}
	return c.Party()
}

// DistinctWorkload returns the Workload, if there is one and every node keeps it apart from the agent's others.
func (c Caller) DistinctWorkload() *person.Workload {
	if c.isLikeOtherWorkloads {
		return nil
	}
	return c.Workload
}

// Config holds the dependencies of an Authenticator.
type Config struct {
	State Source
	// Providers verifies the JWTs of identity providers, and Own those of the gateway. Without them, only gateway tokens are accepted.
	Providers Providers
	Own       func(token string) (*Issued, error)
	// IsCutOffSince reports whether the node serves under an allowance, and has not heard from the leader since a time. An access token of
	// the gateway that has expired since then is still accepted. It may be nil if Own returns no local tokens.
	IsCutOffSince func(time.Time) bool
	// NamesGroup reports whether any rule names a group, given as IDP#NAME. It may be nil.
	NamesGroup func(group string) bool
	// Used receives the ids of gateway tokens and authorizations at their first use, and then at most once per UseEvery. It may be nil.
	Used func(ids []string, at time.Time)
}

// UseEvery is how often a token's last-used time is updated while the token is in use.
const UseEvery = time.Hour

const (
	maxCachedGatewayTokens = 1 << 16
	maxCachedJWTs          = 100_000
	// maxCachedClaimBytes limits the claims in the cached tokens of workloads. It is enough for about 50,000 jobs of GitHub Actions.
	maxCachedClaimBytes = 64 << 20
)

// Authenticator authenticates requests against the replicated state.
type Authenticator struct {
	Config
	now func() time.Time
	// Both caches are keyed by the SHA-256 of the token. They hold only facts that never change, so revocations need not evict anything.
	gatewayTokens lru.Cache[[32]byte, *verifiedToken]
	jwts          lru.Cache[[32]byte, *verifiedJWT]
}

// New returns an Authenticator with empty caches.
func New(c Config) *Authenticator {
	return &Authenticator{
		Config: c, now: time.Now,
		gatewayTokens: lru.New[[32]byte, *verifiedToken](lru.Limits{Entries: maxCachedGatewayTokens, Idle: UseEvery}),
		jwts:          lru.New[[32]byte, *verifiedJWT](lru.Limits{Entries: maxCachedJWTs, Bytes: maxCachedClaimBytes}),
	}
}

// Authenticate identifies the caller by the Authorization header (RFC 6750 section 2.1). Tokens in the query or body are ignored. The
// audience of a JWT must cover path, the path of the request.
func (a *Authenticator) Authenticate(ctx context.Context, h http.Header, path string) (Caller, error) {
	return a.AuthenticateWithin(ctx, h, path, 0)
}

// AuthenticateWithin is like Authenticate, but accepts a token for grace after its expiry. It must not be used to begin a call.
func (a *Authenticator) AuthenticateWithin(ctx context.Context, h http.Header, path string, grace time.Duration) (Caller, error) {
	raw, err := BearerToken(h)
	if err != nil {
		return Caller{}, err
	}
	if strings.Count(raw, ".") == 2 {
		return a.authenticateJWT(ctx, raw, path, grace)
	}
	return a.authenticateGatewayToken(raw, grace)
}

// BearerToken returns the token in a request's Authorization header, unverified.
func BearerToken(h http.Header) (string, error) {
	values := h["Authorization"]
	if len(values) == 0 {
		return "", ErrNoToken
	}
	if len(values) > 1 {
		return "", ErrRequest
	}
	scheme, raw, ok := strings.Cut(values[0], " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") {
		return "", fmt.Errorf("%w: the Authorization header must hold one bearer token", ErrToken)
	}
	return strings.TrimSpace(raw), nil
}

// AuthenticateAgent identifies the caller by a gateway token.
func (a *Authenticator) AuthenticateAgent(raw string) (Caller, error) {
	return a.authenticateGatewayToken(raw, 0)
}

func (a *Authenticator) authenticateGatewayToken(raw string, grace time.Duration) (Caller, error) {
	kind, hash, err := crypto.ParseToken(raw)
	if err != nil {
		return Caller{}, fmt.Errorf("%w: it was mistyped or cut off, or is for another service, so copy it again or get a new one", ErrToken)
	}
	if kind != crypto.GatewayToken {
		return Caller{}, fmt.Errorf("%w: admin tokens work on /v1 only; use a gateway token", ErrToken)
	}
	if t, ok := a.gatewayTokens.Get(hash); ok {
		if c, err := a.resolveCaller(t, grace); err == nil {
			return c, nil
		}
	}
	record, ok := a.State.Read().GatewayTokenByHash(hash)
	if !ok {
		return Caller{}, ErrUnknown
	}
	t := &verifiedToken{id: record.ID, origins: []string{record.ID}, agent: record.Agent, user: record.User}
	c, err := a.resolveCaller(t, grace)
	if err == nil {
		a.gatewayTokens.Put(hash, t)
	}
	return c, t.wrapRefusal(a.State.Read(), err)
}

// Current returns the caller with the agent, user, groups and expiry of the current state. It returns an error if the caller's access has
// been revoked or has been expired for grace or longer.
func (a *Authenticator) Current(c Caller, grace time.Duration) (Caller, error) {
	return a.resolveCallerAt(a.State.Read(), c.verified, grace)
}

// At is like Current, without grace, for a given view of the state.
func (a *Authenticator) At(view raftfsm.View, c Caller) (Caller, error) {
	if c.index == view.Index() {
		return c, nil
	}
	return a.resolveCallerAt(view.With(a.State.Read().PendingSubjects()), c.verified, 0)
}
