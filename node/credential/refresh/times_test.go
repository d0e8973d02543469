package refresh

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRefreshIsDueBeforeTheRefreshTokenExpires(t *testing.T) {
	now := time.UnixMilli(1e12)
	account := func(age time.Duration) *raftfsm.Credential {
		return &raftfsm.Credential{Upstream: upstreamName, ObtainTime: now.Add(-age).UnixMilli()}
	}
	signIn := &raftfsm.Credential{Upstream: raftfsm.IdentityUpstream("corp"), Scope: raftfsm.ScopeOffline}
	for name, c := range map[string]struct {
		credential            *raftfsm.Credential
		refreshLife, from, to time.Duration
	}{
		"a new account":           {&raftfsm.Credential{Upstream: upstreamName}, 10 * time.Minute, 7 * time.Minute, 8 * time.Minute},
		"a sign-in":               {signIn, 10 * time.Minute, 7 * time.Minute, 8 * time.Minute},
		"an extended grant":       {account(8 * time.Minute), 10 * time.Minute, 7 * time.Minute, 8 * time.Minute},
		"a fixed end":             {account(8 * time.Minute), 2 * time.Minute, 42 * time.Minute, 48 * time.Minute},
		"a long lifetime":         {account(time.Hour), 24 * time.Hour, 42 * time.Minute, 48 * time.Minute},
		"too short to keep alive": {account(0), 3 * time.Minute, 42 * time.Minute, 48 * time.Minute},
	} {
		s := ScheduleFor(newWorld(t).Read(), provider.Default(), c.credential, now, now.Add(time.Hour), now.Add(c.refreshLife))
		expireTime, refreshTime := s.ExpireTime, s.RefreshTime
		if after := time.UnixMilli(refreshTime).Sub(now); after < c.from || after > c.to || expireTime != now.Add(time.Hour).UnixMilli() {
			t.Errorf("%s: refresh after %s and expiry at %d, want %s to %s and the access token's expiry", name, after, expireTime, c.from, c.to)
		}
	}
}

// expiringServer issues access tokens that last a day, and refresh tokens that expire at the time that the function nextEnd returns.
type expiringServer struct {
	*server
	nextEnd func() time.Time
}

func (s expiringServer) Refresh(ctx context.Context, c *raftfsm.Credential, token crypto.Secret) (Tokens, *Failure) {
	got, failure := s.server.Refresh(ctx, c, token)
	got.Expires, got.RefreshExpires = time.Now().Add(24*time.Hour), s.nextEnd()
	return got, failure
}

func TestIdleAccountIsRefreshedOnlyWhileThatPostponesItsRefreshTokensExpiry(t *testing.T) {
	const lifetime = 10 * time.Minute
	for name, c := range map[string]struct {
		isFixed, fallsSilent, isUpgrading bool
		least, most                       int
	}{
		"each refresh extends it":                  {least: 8, most: 9},
		"its end is fixed":                         {isFixed: true, least: 3, most: 3},
		"later responses omit the lifetime":        {fallsSilent: true, least: 8, most: 9},
		"older nodes could not store the lifetime": {fallsSilent: true, isUpgrading: true, least: 3, most: 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, start := newWorldAt(t, raftfsm.OldestLevel), time.Now()
				if !c.isUpgrading {
					w.must(&raftfsm.RaiseLevel{Time: 1, Level: raftfsm.Level12})
				}
				r := w.process("one", nil)
				r.Endpoint = expiringServer{w.server, func() time.Time {
					switch {
					case c.isFixed:
						return start.Add(lifetime)
					case c.fallsSilent && time.Since(start) > lifetime/2:
						return time.Time{}
					}
					return time.Now().Add(lifetime)
				}}
				// Refresh twice before the measurement. The fixture's account was connected long ago, so the gateway can work out the refresh token's
				// lifetime only from the second response.
				w.attempt(r)
				w.attempt(r)
				w.lead(r)
				time.Sleep(5 * lifetime)
				sent, _ := w.counts()
				if got := w.credential(); sent < c.least || sent > c.most || got.Failures > 0 {
					t.Errorf("sent %d refresh tokens with %d failures, want %d to %d and none", sent, got.Failures, c.least, c.most)
				}
			})
		})
	}
}
