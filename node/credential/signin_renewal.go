package credential

import (
	"context"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// signInRetryInterval is how long a node waits before it asks again for the refresh of the same tokens.
	signInRetryInterval = time.Minute
	maxRememberedAsks   = 100_000
)

// signInRenewals refreshes the expired sign-ins of users who call through this node, if policies can read claims from them. The groups of
// an active user are then as fresh as the identity provider's tokens, while an idle user costs one refresh an hour. No call waits for it.
type signInRenewals struct {
	manager *Manager
	signIns raftfsm.LookupCache[raftfsm.Credential] // by user
	asked   lru.Cache[renewalKey, struct{}]
}

func newSignInRenewals(m *Manager) *signInRenewals {
	return &signInRenewals{manager: m, asked: lru.New[renewalKey, struct{}](lru.Limits{Entries: maxRememberedAsks, TTL: signInRetryInterval})}
}

// noteCall asks the leader for a refresh of the user's sign-in if its claims have expired. user may be empty.
func (r *signInRenewals) noteCall(user string) {
	if user == "" {
		return
	}
	m := r.manager
	view := m.store.Read()
	c, ok := r.signIns.Find(view, user, identityOf)
	if !ok || !m.hasExpiredClaims(view, c) {
		return
	}
	r.asked.GetOrPut(renewalKeyOf(c), func() struct{} {
		task.Go(func() { r.renew(c) })
		return struct{}{}
	})
}

func (r *signInRenewals) renew(c *raftfsm.Credential) {
	m := r.manager
	ctx, cancel := context.WithTimeout(m.lifetime, signInRetryInterval)
	defer cancel()
	obtain := m.leader.Obtain
	if m.leader.Leads() {
		obtain = m.Obtain
	}
	if err := obtain(ctx, c.ID, c.Generation); err != nil {
		m.log.Debug("cannot refresh the sign-in of a calling user", "credential", c.ID, "error", err)
	}
}

// hasExpiredClaims reports whether a sign-in supplies groups or attributes, its tokens have expired, and it can be refreshed. After a
// failure, the retries follow the refresher's backoff.
func (m *Manager) hasExpiredClaims(view raftfsm.View, c *raftfsm.Credential) bool {
	if m.unexpired(c) || c.State != raftfsm.CredentialActive || len(c.RefreshHash) == 0 || c.Failures > 0 {
		return false
	}
	p, ok := providerOf(view, c)
	if !ok {
		return false
	}
	if len(p.Attributes) > 0 {
		return true
	}
	return p.GroupsClaim != "" && (!view.ProvisionsGroups(p) || hasClaimedGroups(view, c))
}

// hasClaimedGroups reports whether a sign-in has supplied groups. Forbids read them under SCIM too, but there the claim is often absent.
func hasClaimedGroups(view raftfsm.View, c *raftfsm.Credential) bool {
	u, ok := view.User(strings.TrimPrefix(c.Subject, raftfsm.UserSubject("")))
	return ok && u.GroupsTime != 0
}

// renewClaims runs on the leader for signInRenewals. It checks the need again, so that an edge cannot have a sign-in refreshed at will.
func (m *Manager) renewClaims(ctx context.Context, view raftfsm.View, c *raftfsm.Credential) error {
	if !m.hasExpiredClaims(view, c) {
		return nil
	}
	return m.refresh.Renew(ctx, c.ID, c.Generation)
}
