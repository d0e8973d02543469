package refresh

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// manyClients is a fake authorization server at which each account has its own OAuth client, and therefore its own refresh queue.
type manyClients struct{ *server }

func (manyClients) RateLimitKey(c *raftfsm.Credential) string { return c.ID }

func TestRefreshesWithWaitingCallersRunBeforeTheBacklog(t *testing.T) {
	const accounts, callers, refreshTakes = 60, 4, 2 * time.Second
	for name, c := range map[string]struct {
		rule           raftfsm.ReuseRule
		limits         provider.Limits
		hasManyClients bool
	}{
		"few tokens may be in flight":    {rule: raftfsm.ReuseStrict},
		"many clients share an endpoint": {rule: raftfsm.ReuseStrict, hasManyClients: true},
		"the provider limits requests":   {rule: raftfsm.ReuseNonRotating, limits: provider.Limits{Concurrent: 2}},
		"the provider limits the rate":   {rule: raftfsm.ReuseNonRotating, limits: provider.Limits{PerSecond: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.addAccounts(accounts)
				w.server.profile.Reuse.Rule = c.rule
				w.server.profile.Limits = c.limits
				w.server.before = func(context.Context, string) *Failure {
					time.Sleep(refreshTakes)
					return nil
				}
				r := w.process("one", nil)
				if c.hasManyClients {
					r.Endpoint = manyClients{w.server}
				}
				w.lead(r)
				time.Sleep(time.Second)
				var calling sync.WaitGroup
				for i := range callers {
					calling.Go(func() {
						// The timeout is met only if the callers overtake the backlog. With two refreshes at a time, it allows four rounds: one for the
						// refreshes in progress, one for a refresh that already waits for the rate limiter, and two for the four callers.
						ctx, cancel := context.WithTimeout(t.Context(), 4*refreshTakes)
						defer cancel()
						if err := r.Renew(ctx, accountID(accounts-1-i), 1); err != nil {
							t.Errorf("caller %d: %v", i, err)
						}
					})
				}
				calling.Wait()
				time.Sleep(accounts * refreshTakes)
				w.wantAccounts(0)
				if tokens, _ := w.counts(); tokens != accounts {
					t.Errorf("sent %d refresh tokens, want one for each of %d accounts", tokens, accounts)
				}
			})
		})
	}
}

func TestRefreshLosesItsPriorityWhenItsCallerStopsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const accounts = 60
		w := newWorld(t)
		w.addAccounts(accounts)
		w.server.before = func(context.Context, string) *Failure {
			time.Sleep(2 * time.Second)
			return nil
		}
		r := w.process("one", nil)
		w.lead(r)
		renew := func(account int, patience time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			return r.Renew(ctx, accountID(account), 1)
		}
		var impatient sync.WaitGroup
		for i := 1; i < accounts-1; i++ {
			impatient.Go(func() { _ = renew(i, time.Second) })
		}
		impatient.Wait()
		if err := renew(accounts-1, 5*time.Second); err != nil {
			t.Errorf("the only caller who still waits: %v", err)
		}
		time.Sleep(2 * time.Minute)
		w.wantAccounts(0)
	})
}

func TestSignInTokensAreRefreshedAtLeastHourly(t *testing.T) {
	offline := &raftfsm.Credential{Upstream: raftfsm.IdentityUpstream("corp"), Scope: raftfsm.ScopeOffline}
	inSession := &raftfsm.Credential{Upstream: raftfsm.IdentityUpstream("corp")}
	for _, c := range []struct {
		credential     *raftfsm.Credential
		life, from, to time.Duration
	}{
		{offline, 5 * time.Minute, 54 * time.Minute, time.Hour},
		{offline, 24 * time.Hour, 54 * time.Minute, time.Hour},
		{inSession, 5 * time.Minute, 18 * time.Minute, 20 * time.Minute},
		{inSession, time.Hour, 42 * time.Minute, 48 * time.Minute},
		{inSession, 24 * time.Hour, 54 * time.Minute, time.Hour},
		{&raftfsm.Credential{Upstream: upstreamName}, 10 * time.Minute, 7 * time.Minute, 8 * time.Minute},
	} {
		t.Run(fmt.Sprint(c.credential.Upstream, " ", c.credential.Scope, " ", c.life), func(t *testing.T) {
			now := time.UnixMilli(1e12)
			s := ScheduleFor(newWorld(t).Read(), provider.Default(), c.credential, now, now.Add(c.life), time.Time{})
			expireTime, refreshTime := s.ExpireTime, s.RefreshTime
			if after := time.UnixMilli(refreshTime).Sub(now); after < c.from || after > c.to || expireTime != now.Add(c.life).UnixMilli() {
				t.Errorf("refresh after %s and expiry at %d, want %s to %s and the token's own expiry", after, expireTime, c.from, c.to)
			}
		})
	}
}
