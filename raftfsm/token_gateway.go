package raftfsm

import (
	"cmp"
	"errors"
	"iter"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// GatewayToken is the token with which an agent authenticates to the gateway. Only its SHA-256 is stored.
type GatewayToken struct {
	Meta  `cbor:"1,keyasint"`
	ID    string   `cbor:"2,keyasint"`
	Hash  [32]byte `cbor:"3,keyasint"`
	Agent string   `cbor:"4,keyasint"`
	// Upstreams restricts the token to these upstreams. Empty means all that the policies allow.
	Upstreams    []string `cbor:"5,keyasint,omitempty"`
	ExpireTime   int64    `cbor:"6,keyasint,omitempty"` // Unix milliseconds, 0: never
	RevokedIndex uint64   `cbor:"7,keyasint,omitempty"`
	// User is the user on whose behalf the agent acts with this token, if any.
	User string `cbor:"8,keyasint,omitempty"`
	Name string `cbor:"9,keyasint,omitempty"`
	// UseTime is when the token was last used, accurate to about an hour, in Unix milliseconds. 0 means never.
	UseTime int64 `cbor:"10,keyasint,omitempty"`
	// SeenBy is an owner of the agent who left after the token was issued, and may still have a copy of it.
	SeenBy string `cbor:"11,keyasint,omitempty"`
	// ReplacedBy is the id of the token that this one was rotated to.
	ReplacedBy string `cbor:"12,keyasint,omitempty"`
	// SelfIssued is true if User has created the token: see token_self_service.go. Session is then their sign-in, in the form of
	// Session.Provider.
	SelfIssued bool   `cbor:"13,keyasint,omitempty" since:"13"`
	Session    string `cbor:"14,keyasint,omitempty" since:"13"`
	// IssuingUser is the id of the administrator who issued or rotated the token, if their admin token had a user. See token_issuer.go.
	IssuingUser string `cbor:"15,keyasint,omitempty" since:"16"`
	// FirstID is the id of the token with which a series of rotations began. It is empty in that token itself.
	FirstID string `cbor:"16,keyasint,omitempty" since:"16"`
}

// PutGatewayToken records a new gateway token.
type PutGatewayToken struct {
	Time  int64        `cbor:"1,keyasint"`
	Token GatewayToken `cbor:"2,keyasint"`
	// BrowserSession is the id of the session in which a user creates their own token, and is empty for an operator's. With it, the command
	// fails with ErrRevoked if that session or the agent's offer has ended, with ErrInvalid if the agent does not allow the lifetime, with
	// ErrExists if the user has a valid token of that name, and with ErrConflict if they have MaxSelfIssuedTokens.
	BrowserSession string `cbor:"3,keyasint,omitempty" since:"13"`
}

func (c *PutGatewayToken) apply(tx *txn) (any, error) {
	t := &c.Token
	if !isValidName(t.ID) || t.Hash == ([32]byte{}) {
		return nil, ErrInvalid
	}
	if authorizationExists(tx, t.ID) {
		return nil, ErrExists
	}
	if _, ok := store.First(tx.db, gatewayTokensByHash, string(t.Hash[:])); ok {
		return nil, ErrExists
	}
	agent, ok := store.Get(tx.db, tableAgents, t.Agent)
	if !ok {
		return nil, ErrNotFound
	}
	if u, ok := store.Get(tx.db, tableUsers, t.User); t.User != "" && !ok {
		return nil, ErrNotFound
	} else if ok && tx.view().refusesGrantTo(u) {
		return nil, ErrRevoked
	}
	if c.BrowserSession != "" {
		if err := c.prepareSelfIssued(tx, agent); err != nil {
			return nil, err
		}
	}
	t.RevokedIndex = 0
	if err := stamp(tx, c.Time, &t.Meta, nil, nil); err != nil {
		return nil, err
	}
	put(tx, tableGatewayTokens, t)
	return nil, nil
}

// CheckGatewayToken decides whether a gateway token is valid at a time in Unix milliseconds. It returns ErrRevoked if the token was
// revoked, or if its agent or user was revoked, deleted or disabled since it was issued. Otherwise it returns ErrExpired,
// ErrBeyondSelfService, ErrIssuerAway or nil.
func (v View) CheckGatewayToken(t *GatewayToken, now int64) error {
	if _, ok := v.Agent(t.Agent); !ok || v.Revoked(RevokeToken, t.ID, 0) || v.Revoked(RevokeAgent, t.Agent, t.CreateIndex) {
		return ErrRevoked
	}
	if t.User != "" {
		if user, ok := v.User(t.User); !ok || user.HasOwnBlock() || v.Revoked(RevokeUser, t.User, t.CreateIndex) {
			return ErrRevoked
		}
	}
	if t.Session != "" && v.Revoked(RevokeSession, t.Session, Now) { // once it is committed, the token itself is revoked
		return ErrRevoked
	}
	if t.ExpireTime != 0 && t.ExpireTime <= now {
		return ErrExpired
	}
	if v.isBeyondSelfService(t, now) {
		return ErrBeyondSelfService
	}
	if t.DependsOnIssuer() && v.IsAway(t.IssuingUser) {
		return ErrIssuerAway
	}
	return nil
}

func (t *GatewayToken) revoke(tx *txn, now int64) {
	next := *t
	next.RevokedIndex = tx.index
	next.ModifyIndex, next.ModifyTime = tx.index, now
	put(tx, tableGatewayTokens, &next)
}

// IsGatewayTokenLive reports whether a token is neither revoked nor expired, so that it works now or can work again.
func (v View) IsGatewayTokenLive(t *GatewayToken, now int64) bool {
	err := v.CheckGatewayToken(t, now)
	return !errors.Is(err, ErrRevoked) && !errors.Is(err, ErrExpired)
}

// tokenExists reports whether a gateway token or an admin token has this id. They share a namespace: a revocation holds only the id.
func tokenExists(tx *txn, id string) bool {
	_, gateway := store.Get(tx.db, tableGatewayTokens, id)
	_, admin := store.Get(tx.db, tableAdminTokens, id)
	return gateway || admin
}

// RotateGatewayToken issues a replacement token with the same agent, user, upstreams and name. It fails with ErrConflict if the old token
// has already been rotated, and with ErrInvalid if it is self-issued.
type RotateGatewayToken struct {
	Time int64 `cbor:"1,keyasint"`
	// Old is the id of the token to replace. Its expiry is brought forward to EndTime, in Unix milliseconds.
	Old     string `cbor:"2,keyasint"`
	EndTime int64  `cbor:"3,keyasint"`
	// ID, Hash, ExpireTime and IssuingUser describe the new token.
	ID          string   `cbor:"4,keyasint"`
	Hash        [32]byte `cbor:"5,keyasint"`
	ExpireTime  int64    `cbor:"6,keyasint,omitempty"`
	IssuingUser string   `cbor:"7,keyasint,omitempty" since:"16"`
}

// UseGatewayTokens records when tokens were last used. It skips tokens that no longer exist.
type UseGatewayTokens struct {
	Uses []TokenUse `cbor:"1,keyasint"`
}

// TokenUse holds a token's id and the time of its use, in Unix milliseconds.
type TokenUse struct {
	Token string `cbor:"1,keyasint" json:"Token"`
	Time  int64  `cbor:"2,keyasint" json:"Time"`
}

func (c *RotateGatewayToken) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableGatewayTokens, c.Old)
	if !ok {
		return nil, ErrNotFound
	}
	view := tx.view()
	switch {
	case old.SelfIssued:
		return nil, ErrInvalid
	case old.ReplacedBy != "":
		return nil, ErrConflict
	case view.Revoked(RevokeToken, old.ID, 0), view.Revoked(RevokeAgent, old.Agent, old.CreateIndex),
		view.Revoked(RevokeUser, old.User, old.CreateIndex):
		return nil, ErrRevoked
	case old.ExpireTime != 0 && old.ExpireTime <= c.Time:
		return nil, ErrExpired
	}
	issue := PutGatewayToken{Time: c.Time, Token: GatewayToken{
		ID: c.ID, Hash: c.Hash, Agent: old.Agent, User: old.User, Upstreams: old.Upstreams, Name: old.Name, ExpireTime: c.ExpireTime,
		IssuingUser: c.IssuingUser,
	}}
	if view.Has(FeatureSessionsFollowClients) {
		issue.Token.FirstID = cmp.Or(old.FirstID, old.ID)
	}
	if _, err := issue.apply(tx); err != nil {
		return nil, err
	}
	next := *old
	next.ReplacedBy = c.ID
	next.ExpireTime = earlierExpiry(old.ExpireTime, c.EndTime)
	next.ModifyIndex, next.ModifyTime = tx.index, c.Time
	put(tx, tableGatewayTokens, &next)
	return nil, nil
}

// earlierExpiry returns the earlier of two expiry times, where 0 means never.
func earlierExpiry(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

func (c *UseGatewayTokens) apply(tx *txn) (any, error) {
	for _, use := range c.Uses {
		t, ok := store.Get(tx.db, tableGatewayTokens, use.Token)
		if !ok || use.Time <= t.UseTime {
			continue
		}
		next := *t
		next.UseTime = use.Time
		put(tx, tableGatewayTokens, &next)
	}
	return nil, nil
}

// markTokensSeenBy sets SeenBy on the tokens of all agents whose owner is leaving.
func markTokensSeenBy(tx *txn, now int64, owner string) {
	for a := range store.Lookup(tx.db, agentsByOwner, owner) {
		for t := range store.Lookup(tx.db, gatewayTokensByAgent, a.Name) {
			if t.SelfIssued {
				continue // only its user has seen it
			}
			next := *t
			next.SeenBy = owner
			next.ModifyIndex = tx.index
			next.ModifyTime = now
			put(tx, tableGatewayTokens, &next)
		}
	}
}

// mergeCurrent updates an archived token from its current record, so that a restore does not undo a rotation or lose SeenBy.
func (t *GatewayToken) mergeCurrent(now *GatewayToken) {
	t.ExpireTime = earlierExpiry(t.ExpireTime, now.ExpireTime)
	t.UseTime = max(t.UseTime, now.UseTime)
	t.SeenBy = cmp.Or(now.SeenBy, t.SeenBy)
	t.ReplacedBy = cmp.Or(now.ReplacedBy, t.ReplacedBy)
}

// GatewayToken finds a gateway token by id.
func (v View) GatewayToken(id string) (*GatewayToken, bool) {
	return store.Get(v.db, tableGatewayTokens, id)
}

// GatewayTokenByHash finds a gateway token by the SHA-256 of its text.
func (v View) GatewayTokenByHash(hash [32]byte) (*GatewayToken, bool) {
	return store.First(v.db, gatewayTokensByHash, string(hash[:]))
}

// GatewayTokens lists all gateway tokens by id.
func (v View) GatewayTokens() iter.Seq[*GatewayToken] {
	return store.All(v.db, tableGatewayTokens)
}

// GatewayTokensOf lists the gateway tokens of an agent.
func (v View) GatewayTokensOf(agent string) iter.Seq[*GatewayToken] {
	return store.Lookup(v.db, gatewayTokensByAgent, agent)
}

// GatewayTokensFor lists by id the tokens with which agents act for a user.
func (v View) GatewayTokensFor(user string) iter.Seq[*GatewayToken] {
	return store.Lookup(v.db, gatewayTokensByUser, user)
}

// HasGatewayTokenFor reports whether a user has a gateway token, even one that is no longer valid.
func (v View) HasGatewayTokenFor(user string) bool {
	_, ok := store.First(v.db, gatewayTokensByUser, user)
	return ok
}

// GatewayTokensNamed lists the gateway tokens to which an operator has given a name.
func (v View) GatewayTokensNamed(name string) iter.Seq[*GatewayToken] {
	return store.Lookup(v.db, gatewayTokensByName, name)
}

// WatchReplacedTokens fires when a gateway token is rotated, which can bring its expiry forward.
func (v View) WatchReplacedTokens() Watch {
	return Watch{store.WatchKey(v.db, replacedGatewayTokens, flagKey(true))}
}

func (m *merge) gatewayTokens() error {
	for t := range m.current.GatewayTokens() {
		if m.keepsCurrentToken(t) {
			put(m.tx, tableGatewayTokens, t)
		}
	}
	for t := range m.archive.GatewayTokens() {
		if _, isKept := m.tx.view().GatewayTokenByHash(t.Hash); isKept || tokenExists(m.tx, t.ID) {
			continue
		}
		if _, taken := m.current.AdminToken(t.ID); taken {
			continue // ids must stay unique across token kinds, because a revocation holds only the id
		}
		next := *t
		next.Meta = m.restored(t.Meta)
		next.RevokedIndex = m.mapIndex(t.RevokedIndex)
		if now, ok := m.current.GatewayToken(t.ID); ok && now.Hash == t.Hash {
			next.mergeCurrent(now)
		}
		if next.RevokedIndex == 0 && !m.keepsArchivedToken(t) {
			next.RevokedIndex = m.tx.index
		}
		put(m.tx, tableGatewayTokens, &next)
	}
	for a := range m.archive.Agents() {
		limitSelfIssued(m.tx, m.opts.Time, a)
	}
	return nil
}

// keepsCurrentToken reports whether a token of the running cluster stays as it is, whether or not the archive has it. The names of its
// agent and user must mean the same in the restored state.
func (m *merge) keepsCurrentToken(t *GatewayToken) bool {
	return m.keepsCurrentTokensOf(t.Agent) && (t.User == "" || m.sameIssuer(providerName(t.User))) &&
		m.current.IsGatewayTokenLive(t, m.opts.Time)
}

// keepsCurrentTokensOf reports whether the running cluster decides which of an agent's tokens are valid. It must know every revocation that
// the archive has, and the agent must not be a later one of the same name.
func (m *merge) keepsCurrentTokensOf(agent string) bool {
	then, isArchived := m.archive.Agent(agent)
	now, exists := m.current.Agent(agent)
	mayKeepTokens := m.opts.KeepTokens && m.knowsArchive && !m.opts.rolledBack
	return mayKeepTokens && isArchived && exists && now.CreateIndex == then.CreateIndex
}

// keepsArchivedToken reports whether a token that is unrevoked in the archive stays valid after the restore.
func (m *merge) keepsArchivedToken(t *GatewayToken) bool {
	a, ok := m.archive.Agent(t.Agent)
	if !m.opts.KeepTokens || !ok || t.CreateIndex <= a.RevokedIndex {
		return false
	}
	if m.agentRevoked(a) || m.userRevoked(t.User) || m.revoked[subject{RevokeToken, t.ID}] || m.revoked[subject{RevokeSession, t.Session}] {
		return false
	}
	if u, ok := m.archive.User(t.User); t.User != "" && (!ok || u.HasOwnBlock() || t.CreateIndex <= u.RevokedIndex) {
		return false // its user was revoked before the backup, which the current state may not show
	}
	now, known := m.current.GatewayTokenByHash(t.Hash)
	if !known {
		return !m.sameCluster && !(t.DependsOnIssuer() && m.userRevoked(t.IssuingUser))
	}
	if now.ID != t.ID || now.Agent != t.Agent || (m.sameLog && now.CreateIndex != t.CreateIndex) {
		return false // the token was issued again after the backup
	}
	agent, ok := m.current.Agent(now.Agent)
	return ok && now.RevokedIndex == 0 && now.CreateIndex > agent.RevokedIndex
}
