package refresh

import (
	"cmp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAccountRestsOnlyWhereThatIsKnownToBeSafe(t *testing.T) {
	const eager = 0 // stands for 70% to 80% of the access token's hour
	for name, c := range map[string]struct {
		stated, cited, keepAlive, allowance time.Duration
		age                                 time.Duration // of the tokens that were refreshed
		isShared, hasNoExpiry, isUpgrading  bool
		longest                             time.Duration
	}{
		"no known limit":               {longest: eager},
		"a stated limit":               {stated: 90 * day, longest: day},
		"a short stated limit":         {stated: 8 * time.Hour, longest: 4 * time.Hour},
		"a limit too short for a rest": {stated: 2 * time.Hour, longest: eager},
		"a cited limit":                {cited: day, longest: 12 * time.Hour},
		"keepAlive":                    {keepAlive: 7 * day, longest: 7 * day},
		"keepAlive above the limit":    {keepAlive: 7 * day, stated: 2 * day, longest: day},
		"keepAlive of the token's own": {keepAlive: 70 * time.Minute, stated: 90 * day, longest: eager},
		"keepAlive below the token's":  {keepAlive: 20 * time.Minute, longest: 20 * time.Minute},
		"an allowance":                 {stated: 90 * day, cited: 90 * day, allowance: time.Hour, longest: eager},
		"an allowance and keepAlive":   {keepAlive: day, allowance: time.Hour, longest: day},
		"a shared account":             {stated: 90 * day, keepAlive: day, isShared: true, longest: eager},
		"a token without an expiry":    {keepAlive: day, hasNoExpiry: true, longest: eager},
		"a limit that has shrunk":      {keepAlive: day, stated: 8 * time.Hour, age: 20 * time.Hour, longest: eager},
		"an unfinished upgrade":        {stated: 90 * day, isUpgrading: true, longest: eager},
	} {
		t.Run(name, func(t *testing.T) {
			level := uint16(raftfsm.Level)
			if c.isUpgrading {
				level = raftfsm.FeatureRestingAccounts.Level() - 1
			}
			w, now := newWorldAt(t, level), time.UnixMilli(1e12)
			put := upstreamIn()
			put.Upstream.KeepAliveMillis = c.keepAlive.Milliseconds()
			put.Upstream.StaleMillis = c.allowance.Milliseconds()
			w.must(put)
			account := *w.credential()
			account.ObtainTime = now.Add(-c.age).UnixMilli()
			if c.isShared {
				account.Subject = raftfsm.SubjectAccount
			}
			var expires, refreshExpires time.Time
			if !c.hasNoExpiry {
				expires = now.Add(time.Hour)
			}
			if c.stated != 0 {
				refreshExpires = now.Add(c.stated)
			}
			from, to := cmp.Or(earliestIn(c.longest), 42*time.Minute), cmp.Or(c.longest, 48*time.Minute)
			for range 100 {
				s := ScheduleFor(w.Read(), provider.Profile{IdleLimit: c.cited}, &account, now, expires, refreshExpires)
				if after := time.UnixMilli(s.RefreshTime).Sub(now); after < from || after > to {
					t.Fatalf("the refresh comes after %s, want %s to %s", after, from, to)
				}
			}
		})
	}
}

func TestLeaderShortensARestWhenTheSettingsChange(t *testing.T) {
	for name, c := range map[string]struct {
		keepAlive, allowance time.Duration
		isRefreshed          bool
	}{
		"keepAlive is lowered":         {keepAlive: 2 * time.Hour, isRefreshed: true},
		"keepAlive is removed":         {isRefreshed: true},
		"keepAlive is raised":          {keepAlive: 2 * day},
		"keepAlive meets an allowance": {keepAlive: day, allowance: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, put := newWorld(t), upstreamIn()
				put.Upstream.KeepAliveMillis = day.Milliseconds()
				w.must(put)
				r := w.process("one", nil)
				w.attempt(r)
				time.Sleep(3 * time.Hour)
				w.lead(r)
				time.Sleep(time.Second)
				if !w.credential().IsResting(time.Now()) {
					t.Fatal("the account does not rest before the change")
				}
				put = upstreamIn()
				put.Upstream.KeepAliveMillis = c.keepAlive.Milliseconds()
				put.Upstream.StaleMillis = c.allowance.Milliseconds()
				w.must(put)
				time.Sleep(time.Second)
				if isRefreshed := w.credential().Generation == 3; isRefreshed != c.isRefreshed {
					t.Errorf("refreshed: %t, want %t", isRefreshed, c.isRefreshed)
				}
			})
		})
	}
}

func TestAccountStopsRestingWhenItsRefreshTokenMayBeSpent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, put := newWorld(t), upstreamIn()
		put.Upstream.KeepAliveMillis = day.Milliseconds()
		w.must(put)
		r := w.process("one", nil)
		w.attempt(r)
		time.Sleep(3 * time.Hour)
		recoveredAt(1 << 50)(w)
		w.lead(r)
		time.Sleep(time.Second)
		w.checkSettled(raftfsm.CredentialUncertain, 2)
		w.checkPresented(map[string]int{"rt-1": 1})
	})
}
