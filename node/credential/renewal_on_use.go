package credential

import (
	"cmp"
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// maxPlannedRenewals bounds the timers of a node. A token whose timer is evicted is replaced at its user's first call after the expiry.
	maxPlannedRenewals = 100_000
	// maxConcurrentRenewals bounds the renewals that one node asks the leader for at a time, for each upstream, so that a slow authorization
	// server delays no other's.
	maxConcurrentRenewals = 16
	// The delay after a failed renewal doubles from minRenewalDelay to maxRenewalDelay.
	minRenewalDelay, maxRenewalDelay = time.Second, time.Minute
)

// renewalsOnUse replaces the tokens that calls on this node have used, before they expire, so that calls do not wait for the leader and
// the authorization server. A replacement that no call uses is left to expire. It serves the tokens that the leader does not keep current,
// because it does not know which users are active: on-behalf-of tokens, and those of accounts that may rest.
type renewalsOnUse struct {
	manager *Manager
	planned lru.Cache[renewalKey, *time.Timer]
	slots   lru.Cache[string, chan struct{}] // by upstream
}

// renewalKey identifies one token. The generation alone does not, because it restarts when an upstream is recreated.
type renewalKey struct {
	credential string
	generation uint64
	expireTime int64
}

func renewalKeyOf(c *raftfsm.Credential) renewalKey {
	return renewalKey{c.ID, c.Generation, c.ExpireTime}
}

func newRenewalsOnUse(m *Manager) *renewalsOnUse {
	stop := func(timer *time.Timer) { timer.Stop() }
	return &renewalsOnUse{
		manager: m, planned: lru.NewWithRelease[renewalKey](lru.Limits{Entries: maxPlannedRenewals}, stop),
		slots: lru.New[string, chan struct{}](lru.Limits{Entries: maxCachedTargets}),
	}
}

// noteUse plans the renewal of a token that a call is about to use.
func (r *renewalsOnUse) noteUse(credential, user string) {
	c, ok := r.manager.recent.Find(r.manager.store.Read(), credential, raftfsm.View.Credential)
	if !ok || c.ExpireTime == 0 || (!c.Grant.OnBehalf() && !c.IsRefreshedOnUse()) {
		return
	}
	r.planned.GetOrPut(renewalKeyOf(c), func() *time.Timer {
		_, due := refresh.Times(time.UnixMilli(cmp.Or(c.ObtainTime, c.ModifyTime)), time.UnixMilli(c.ExpireTime))
		return task.AfterFunc(time.UnixMilli(due).Sub(r.manager.now()), func() { r.renew(c, user) })
	})
}

// renew tries to replace the token until that is done, has become pointless, or the token expires.
func (r *renewalsOnUse) renew(c *raftfsm.Credential, user string) {
	defer r.planned.Delete(renewalKeyOf(c))
	ctx, cancel := context.WithTimeout(r.manager.lifetime, time.UnixMilli(c.ExpireTime).Sub(r.manager.now()))
	defer cancel()
	for failures := 1; r.try(ctx, c, user) != nil; failures++ {
		if retry.Sleep(ctx, retry.Delay(minRenewalDelay, maxRenewalDelay, failures)) != nil {
			return
		}
	}
}

// try returns nil if the token has been replaced, here or through another node.
func (r *renewalsOnUse) try(ctx context.Context, c *raftfsm.Credential, user string) error {
	slots := r.slots.GetOrPut(c.Upstream, func() chan struct{} { return make(chan struct{}, maxConcurrentRenewals) })
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
	}
	m := r.manager
	view := m.store.Read()
	u, exists := view.Upstream(c.Upstream)
	now, ok := view.Credential(c.ID)
	if ctx.Err() != nil || !exists || !ok {
		return nil
	}
	if renewalKeyOf(now) != renewalKeyOf(c) || !m.usable(now) {
		return nil
	}
	if _, stopped := view.Stopped(u.Name); stopped || view.Revoked(raftfsm.RevokeCredential, c.ID, raftfsm.Now) {
		return ErrNoCredential
	}
	if err := m.checkRenewable(u, user, now); err != nil {
		return err
	}
	return m.obtain(ctx, u, c.ID, c.Generation)
}
