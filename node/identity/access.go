package identity

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// verifiedToken holds the immutable facts of a token whose hash or signature has been verified. Whether the token grants access depends on
// the replicated state, and is decided for each use by resolveCaller.
type verifiedToken struct {
	id string
	// origins are the ids of the gateway tokens and client authorizations from which this token derives. Revoking any of them, or the user's
	// session at the identity provider, revokes this token.
	origins     []string
	session     string
	agent, user string
	// index is the Raft index at which the gateway issued the token, or at which it verified the token of an identity provider. It is 0 for a
	// gateway token, whose record has the index.
	index   uint64
	issued  time.Time // zero for a gateway token
	expires time.Time
	// presented is set for a user's token of an identity provider, and for a token of the gateway that embeds one.
	presented *PresentedToken

	// These fields are set for tokens of an identity provider.
	provider string
	client   string
	entries  []string // the entries of Agent.Clients that stand for client, the best match first
	claims   userClaims
	workload *person.Workload // nil for a user's token
	// entriesAndPatterns continues entries with the patterns that admit the workload.
	entriesAndPatterns []string

	// These fields are set for access tokens of the gateway.
	scoped       bool
	scopes       []string
	act          []string  // the delegation chain, the calling agent first
	grantExpires time.Time // see Issued.GrantExpires
	hasValidKey  func(raftfsm.View) bool
	traded       person.Traded
	isLocal      bool // see Issued.IsLocal

	cached       atomic.Pointer[cachedCaller]
	groups       groupsCache
	lastReported atomic.Int64 // when Config.Used was last called, in Unix milliseconds
}

// cachedCaller is the last result of resolveCaller. It is valid while the state has the same version, for at most callerTTL.
type cachedCaller struct {
	version raftfsm.Version
	at      time.Time
	caller  Caller
}

// callerTTL limits how long a resolved caller is cached. Groups expire and a user's agents are paused as time passes, even if the
// replicated state does not change.
const callerTTL = time.Minute

// clockSkew is how far the clock of an identity provider may be ahead of ours. A token dated up to this long after a revocation may have
// been issued before it.
const clockSkew = time.Minute

// resolveCaller checks a token that a client has just presented against the current state, and returns the caller that it stands for.
func (a *Authenticator) resolveCaller(t *verifiedToken, grace time.Duration) (Caller, error) {
	c, err := a.resolveCallerAt(a.State.Read(), t, grace)
	if err == nil {
		a.reportUse(t, a.now())
	}
	return c, err
}

// resolveCallerAt accepts a token for grace after its expiry. Everything else, revocations above all, is judged by the present.
func (a *Authenticator) resolveCallerAt(view raftfsm.View, t *verifiedToken, grace time.Duration) (Caller, error) {
	now := a.now()
	if grace == 0 && a.hasOutlivedPartition(view, t, now) { // a call that has been sent has a grace, and may finish
		return Caller{}, ErrExpired
	}
	last := t.cached.Load()
	isCacheFresh := last != nil && last.version == view.Version() && now.Sub(last.at) < callerTTL && now.After(last.at)
	if isCacheFresh && (last.caller.Expires.IsZero() || now.Before(last.caller.Expires)) {
		return last.caller, nil
	}
	c := Caller{Token: t.id, Scoped: t.scoped, Scopes: t.scopes, Act: t.act, Expires: t.expires, verified: t, index: view.Index()}
	c.Presented = t.presented
	c.Workload = t.workload
	c.isLikeOtherWorkloads = t.workload != nil && !view.Has(raftfsm.FeatureWorkloads)
	validAt := now.Add(-grace)
	userSince, err := checkOrigins(view, t, validAt, &c)
	if err != nil {
		return Caller{}, err
	}
	if !c.Expires.IsZero() && !validAt.Before(c.Expires) && !a.outlivesExpiry(view, t, validAt) {
		return Caller{}, ErrExpired
	}
	c.Agent, err = resolveAgent(view, t)
	if err != nil {
		return Caller{}, err
	}
	if err := resolveUser(view, t, userSince, now, &c); err != nil {
		return Caller{}, err
	}
	if isSignedOut(view, t) || (t.hasValidKey != nil && !t.hasValidKey(view)) {
		return Caller{}, ErrRevoked
	}
	t.cached.Store(&cachedCaller{view.Version(), now, c})
	return c, nil
}

// outlivesExpiry reports whether an expired token is still accepted. Only the gateway's own access tokens can be, and only if the leader
// would renew them: nothing that they derive from has expired, and their client still belongs to their agent. checkOrigins covers the
// gateway tokens that they derive from.
func (a *Authenticator) outlivesExpiry(view raftfsm.View, t *verifiedToken, now time.Time) bool {
	if !t.scoped || a.IsCutOffSince == nil || (!t.grantExpires.IsZero() && !now.Before(t.grantExpires)) {
		return false
	}
	for _, id := range t.origins {
		if granted, ok := view.Authorization(id); ok && (granted.ExpireTime <= now.UnixMilli() || !isAgentOfClient(view, granted)) {
			return false
		}
	}
	return a.IsCutOffSince(t.expires)
}

// reportUse reports that the token is in use, for its last-used time. The gateway's own checks of open streams and idle sessions do not
// count as a use.
func (a *Authenticator) reportUse(t *verifiedToken, now time.Time) {
	last := t.lastReported.Load()
	at := now.UnixMilli()
	if a.Used != nil && at-last >= UseEvery.Milliseconds() && t.lastReported.CompareAndSwap(last, at) {
		a.Used(t.origins, now)
	}
}

// isSignedOut reports whether the user's session at the identity provider has ended since the gateway issued or verified the token.
func isSignedOut(view raftfsm.View, t *verifiedToken) bool {
	return t.session != "" && view.Revoked(raftfsm.RevokeSession, t.session, t.index)
}

// checkOrigins verifies that no gateway token, authorization or agent from which the token derives is revoked, and applies their expiry and
// upstream restrictions to c. A revocation of the token's user applies from the Raft index userSince on. Only the token's own age counts
// for that, and the age of the origins that name the user: an app's gateway token is older than most revocations of its users.
func checkOrigins(view raftfsm.View, t *verifiedToken, validAt time.Time, c *Caller) (userSince uint64, err error) {
	userSince = raftfsm.Now
	if issued := t.issueIndex(); issued != raftfsm.Now {
		userSince = issued + 1 // the node that issued the token had already applied a revocation at that index
	}
	for _, id := range t.origins {
		if record, ok := view.GatewayToken(id); ok {
			if err := c.applyGatewayToken(view, record, validAt); err != nil {
				return 0, err
			}
			if record.User == t.user {
				userSince = min(userSince, record.CreateIndex)
			}
			continue
		}
		granted, ok := view.Authorization(id)
		if !ok || view.Revoked(raftfsm.RevokeToken, id, 0) {
			return 0, ErrRevoked
		}
		_, exists := view.Agent(granted.Agent)
		if (!exists && granted.Agent != raftfsm.AgentInteractive) || view.Revoked(raftfsm.RevokeAgent, granted.Agent, granted.CreateIndex) {
			return 0, ErrRevoked
		}
		if !t.issued.IsZero() && isOfMCPClient(view, t) && !isAgentOfClient(view, granted) {
			c.limitExpiry(t.issued.Add(agentChangeDelay))
		}
		if granted.User == t.user {
			userSince = min(userSince, granted.CreateIndex)
		}
	}
	// Check the delegating agents by name too: one that authenticated with a key has no token among t.origins. Names that are not agents of
	// this gateway are never revoked.
	for _, name := range t.act {
		if view.Revoked(raftfsm.RevokeAgent, name, t.index) {
			return 0, ErrRevoked
		}
	}
	return userSince, nil
}

// agentChangeDelay is the age up to which a signed-in client's token stays valid after the client has moved to another agent. The refresh
// then fails, but waiting for it would leave the client with its old agent's access for the whole lifetime of the token.
const agentChangeDelay = 10 * time.Minute

// isAgentOfClient reports whether a client still acts as the agent that its user has authorized.
func isAgentOfClient(view raftfsm.View, granted *raftfsm.Authorization) bool {
	if agent, ok := view.AgentOfClient(granted.Client); ok {
		return agent.Name == granted.Agent
	}
	return granted.Agent == raftfsm.AgentInteractive
}

// limitExpiry makes the caller's access expire no later than end.
func (c *Caller) limitExpiry(end time.Time) {
	if c.Expires.IsZero() || end.Before(c.Expires) {
		c.Expires = end
	}
}

// issueIndex returns the Raft index at which the gateway signed the token. It is raftfsm.Now for a gateway token, whose record has the
// index, and for a provider's token, whose time mayPredate compares instead.
func (t *verifiedToken) issueIndex() uint64 {
	if t.provider != "" || t.index == 0 {
		return raftfsm.Now
	}
	return t.index
}

// applyGatewayToken checks a gateway token, and limits the caller to its lifetime and its upstreams.
func (c *Caller) applyGatewayToken(view raftfsm.View, record *raftfsm.GatewayToken, validAt time.Time) error {
	switch err := view.CheckGatewayToken(record, validAt.UnixMilli()); {
	case errors.Is(err, raftfsm.ErrExpired):
		return withRemedy(ErrExpired, view, record)
	case errors.Is(err, raftfsm.ErrBeyondSelfService):
		return explainSelfService(view, record)
	case errors.Is(err, raftfsm.ErrIssuerAway):
		return pausedTokenError{err.Error() + ": ask them, or have another administrator rotate it", ErrRevoked}
	case err != nil:
		return withRemedy(ErrRevoked, view, record)
	}
	c.dependsOnIssuer = c.dependsOnIssuer || record.DependsOnIssuer()
	if record.ExpireTime != 0 {
		c.limitExpiry(time.UnixMilli(view.GatewayTokenExpiry(record, validAt.UnixMilli())))
	}
	switch {
	case len(c.Upstreams) == 0: // an empty list means all upstreams
		c.Upstreams = record.Upstreams
	case len(record.Upstreams) > 0:
		c.Upstreams = slices.DeleteFunc(slices.Clone(c.Upstreams), func(name string) bool { return !slices.Contains(record.Upstreams, name) })
		if len(c.Upstreams) == 0 {
			return fmt.Errorf("%w: it derives from gateway tokens that have no server in common", ErrToken)
		}
	}
	return nil
}

// resolveAgent returns the calling agent, unless it was revoked after the token was issued.
func resolveAgent(view raftfsm.View, t *verifiedToken) (*raftfsm.Agent, error) {
	name := t.agent
	entries := t.entriesIn(view)
	if t.provider != "" {
		name = raftfsm.AgentInteractive
		if agent, ok := view.AgentListing(entries); ok {
			name = agent.Name
		} else if t.user == "" {
			return nil, fmt.Errorf(
				"%w: its client or workload belongs to no agent: list '%s' in the spec.clients of an agent, or a pattern for it",
				ErrToken, raftfsm.NamedClient(t.provider, t.client),
			)
		}
	}
	agent, ok := view.Agent(name)
	switch {
	case view.Revoked(raftfsm.RevokeAgent, name, t.issueIndex()):
		return nil, ErrRevoked
	case !ok && name != raftfsm.AgentInteractive:
		return nil, ErrRevoked
	case !ok:
		agent = &raftfsm.Agent{Name: name}
	}
	if t.provider != "" && t.isRevokedWith(view, agent, entries) {
		return nil, ErrRevoked
	}
	return agent, nil
}

// entriesIn returns the entries of Agent.Clients that admit a provider's token, the best match first.
func (t *verifiedToken) entriesIn(view raftfsm.View) []string {
	if t.workload == nil || !view.Has(raftfsm.FeatureWorkloads) {
		return t.entries
	}
	return t.entriesAndPatterns
}

// workloadBytes estimates the memory that a workload's token takes beyond any other. A long subject can have hundreds of patterns.
func (t *verifiedToken) workloadBytes() int {
	size := t.workload.Size()
	for _, entry := range t.entriesAndPatterns {
		size += len(entry)
	}
	return size
}

// isRevokedWith reports whether the token of an identity provider falls under a revocation of its agent, of an earlier agent of that name,
// or of an agent that listed the token's client at the time.
func (t *verifiedToken) isRevokedWith(view raftfsm.View, agent *raftfsm.Agent, entries []string) bool {
	revoked := max(agent.RevokedTime, view.RecordedRevocationTime(raftfsm.RevokeAgent, agent.Name))
	// The client may have been listed only after a revocation of the built-in agent, as which it acted until then.
	if t.user != "" && !view.Revoked(raftfsm.RevokeAgent, raftfsm.AgentInteractive, agent.ModifyIndex) {
		revoked = max(revoked, view.RecordedRevocationTime(raftfsm.RevokeAgent, raftfsm.AgentInteractive))
	}
	hasMatched := false
	for _, entry := range entries {
		// The revocation of a wider pattern's agent spares the workloads that another agent had listed before.
		at := view.ClientRevocationTime(entry)
		wasListedBefore := hasMatched && raftfsm.IsClientPattern(entry) && agent.ModifyTime < at
		if !wasListedBefore {
			revoked = max(revoked, at)
		}
		hasMatched = hasMatched || slices.Contains(agent.Clients, entry)
	}
	return t.mayPredate(revoked) || (len(agent.Clients) > 0 && agent.IsBlocked())
}

// mayPredate reports whether the token of an identity provider may have been issued before a revocation, given in Unix milliseconds.
func (t *verifiedToken) mayPredate(revoked int64) bool {
	return mayPredate(t.issued, revoked)
}

// resolveUser sets the user of c and their facts, unless the user is blocked, or was revoked at or after the Raft index since.
func resolveUser(view raftfsm.View, t *verifiedToken, since uint64, now time.Time, c *Caller) error {
	if t.user == "" {
		return nil
	}
	user, isStored := userOrNewcomer(view, t.user)
	provider, ok := view.IdentityProvider(user.IdP)
	if !ok || t.predatesPeopleOf(provider, isStored) {
		return ErrRevoked
	}
	s := sources{view: view, provider: provider, user: user, token: t.userClaims(view, provider, user), cache: &t.groups}
	named, isRenamed := s.namedByToken()
	isRenamed = isRenamed && isStored // a new name must not shed the old one's revocations
	if t.isEndedBy(view.StandingOf(&named), since) || (isRenamed && t.isEndedBy(view.StandingOf(user), since)) {
		return ErrRevoked
	}
	if t.provider != "" && t.mayPredate(view.RecordedRevocationTime(raftfsm.RevokeUser, t.user)) && !view.HasDormantUser(t.user) {
		return ErrRevoked // the user's record has been deleted with their identity provider, and is not kept for another issuer
	}
	c.User = user
	c.UserLimits = provider.UserLimits
	c.Facts = s.resolve(now)
	if t.provider == "" {
		c.Paused = IsPaused(view, &named, now) || t.isPausedWithSignIn(view, &named, now)
		c.SignInRenewsGroups = GroupsExpired(view, provider, user, now) && isOfMCPClient(view, t)
	}
	return nil
}

// isEndedBy reports whether the token's user is blocked, or was revoked at or after the Raft index since.
func (t *verifiedToken) isEndedBy(standing raftfsm.Standing, since uint64) bool {
	return standing.IsBlocked || standing.RevokedIndex >= since || (t.provider != "" && t.mayPredate(standing.RevokedTime))
}

// predatesPeopleOf reports whether the gateway signed the token at a time when the user's id may have named somebody else.
func (t *verifiedToken) predatesPeopleOf(p *raftfsm.IdentityProvider, isUserStored bool) bool {
	if p.PeopleIndex == 0 { // an older release has written the provider, so any edit may have changed the issuer
		return !isUserStored && t.issueIndex() < p.ModifyIndex
	}
	return t.issueIndex() < p.PeopleIndex
}

// isOfMCPClient reports whether the token was issued directly to a client that the user authorized in a browser.
func isOfMCPClient(view raftfsm.View, t *verifiedToken) bool {
	_, authorized := view.Authorization(t.id)
	return authorized && len(t.origins) == 1 && len(t.act) == 0
}
