package refresh

import (
	"math/rand/v2"
	"time"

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

// TimesFor is Times for a credential that can have a refresh token, which expires at refreshExpires unless that is zero. c has the
// ObtainTime and RenewalWindow of the tokens that were refreshed, which are 0 for a new grant.
func TimesFor(c *raftfsm.Credential, now, expires, refreshExpires time.Time) (expireTime, refreshTime int64) {
	expireTime, refreshTime = Times(now, expires)
	if c.IsIdentity() {
		refreshTime = signInRefreshTime(c, now, refreshTime)
	}
	if window := renewalWindow(c, now, refreshExpires); window > 0 {
		_, keepAliveTime := Times(now, now.Add(window))
		refreshTime = min(refreshTime, keepAliveTime)
	}
	return expireTime, refreshTime
}

// WindowToStore returns the RenewalWindow of new tokens. The last three arguments are as in TimesFor.
func WindowToStore(view raftfsm.View, c *raftfsm.Credential, now, refreshExpires time.Time) int64 {
	if !view.Has(raftfsm.FeatureRenewalWindow) {
		return 0
	}
	return renewalWindow(c, now, refreshExpires).Milliseconds()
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
