package refresh

import (
	"math/rand/v2"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// assumedLifetime decides when to refresh a token whose server states no lifetime.
const assumedLifetime = time.Hour

// Times returns when a token that was obtained now expires and when to refresh it, in Unix milliseconds. expires is zero if the server did
// not say. The refresh comes at a random point between 70% and 80% of the lifetime, so that tokens obtained together are not refreshed
// together, and never within the next second.
func Times(now, expires time.Time) (expireTime, refreshTime int64) {
	life := assumedLifetime
	if !expires.IsZero() {
		life = max(expires.Sub(now), time.Millisecond)
		expireTime = expires.UnixMilli()
	}
	early := life/5 + rand.N(life/10+1)
	return expireTime, now.Add(max(life-early, time.Second)).UnixMilli()
}

// sessionRefreshInterval keeps a sign-in alive whose refresh token ends with the user's session. Keycloak ends one after 30 idle minutes.
const sessionRefreshInterval = 20 * time.Minute

// minRenewalWindow is the shortest lifetime of a refresh token that early refreshes keep alive. Shorter ones would have the leader
// refresh every idle account without a pause.
const minRenewalWindow = 4 * time.Minute

// Schedule holds the fields of the same names in raftfsm.Credential.
type Schedule struct{ ExpireTime, RefreshTime, RenewalWindow int64 }

// ScheduleFor is Times for a credential that can have a refresh token, which expires at refreshExpires unless that is zero. c has the
// ObtainTime and RenewalWindow of the tokens that were refreshed, which are 0 for a new grant.
func ScheduleFor(view raftfsm.View, profile provider.Profile, c *raftfsm.Credential, now, expires, refreshExpires time.Time) Schedule {
	var s Schedule
	s.ExpireTime, s.RefreshTime = Times(now, expires)
	if c.IsIdentity() {
		s.RefreshTime = signInRefreshTime(c, now, s.RefreshTime)
	}
	window := renewalWindow(c, now, refreshExpires)
	if window > 0 {
		_, renewalTime := Times(now, now.Add(window))
		s.RefreshTime = min(s.RefreshTime, renewalTime)
	}
	if view.Has(raftfsm.FeatureRenewalWindow) {
		s.RenewalWindow = window.Milliseconds()
	}
	next := *c
	next.ObtainTime = now.UnixMilli()
	next.ExpireTime = s.ExpireTime
	next.RenewalWindow = s.RenewalWindow
	rule := keepAliveOf(view, profile, &next)
	if window == 0 && !refreshExpires.IsZero() {
		rule.mayRest = false // the grant seems about to end, but so does one whose lifetime was shortened during the last rest
	}
	s.RefreshTime = rule.refreshTime(now, s.RefreshTime)
	return s
}

// renewalWindow returns how soon the next refresh must come to keep a grant, or 0 if an early refresh would not help. A response without
// a lifetime is taken to have started the previous one again: if the grant's end were fixed instead, no refresh could save it.
func renewalWindow(c *raftfsm.Credential, now, refreshExpires time.Time) time.Duration {
	if refreshExpires.IsZero() {
		return time.Duration(c.RenewalWindow) * time.Millisecond
	}
	window := refreshExpires.Sub(now)
	if window < minRenewalWindow || hasFixedEnd(c, now, refreshExpires) {
		return 0
	}
	return window
}

// hasFixedEnd reports whether refreshes fail to extend a grant. A server that starts the lifetime again at each refresh gives the new
// refresh token more time than the old one has just lasted. Otherwise early refreshes would come ever faster as the end approaches.
func hasFixedEnd(c *raftfsm.Credential, now, refreshExpires time.Time) bool {
	return c.ObtainTime != 0 && refreshExpires.Sub(now) < now.Sub(time.UnixMilli(c.ObtainTime))
}

// signInRefreshTime returns when to refresh a user's sign-in whose tokens are due at tokenRefreshTime. Tokens that last long must not
// delay the check that the user still has an account. Tokens that expire soon are refreshed when a call needs them.
func signInRefreshTime(c *raftfsm.Credential, now time.Time, tokenRefreshTime int64) int64 {
	after := func(interval time.Duration) int64 { return now.Add(interval - rand.N(interval/10)).UnixMilli() }
	checkTime := after(raftfsm.SignInCheckInterval)
	if c.Scope == raftfsm.ScopeOffline {
		return checkTime
	}
	return min(max(tokenRefreshTime, after(sessionRefreshInterval)), checkTime)
}
