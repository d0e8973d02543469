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
		life, expireTime = max(expires.Sub(now), time.Millisecond), expires.UnixMilli()
	}
	early := life/5 + rand.N(life/10+1)
	return expireTime, now.Add(max(life-early, time.Second)).UnixMilli()
}

// sessionRefreshInterval keeps a sign-in alive whose refresh token ends with the user's session. Keycloak ends one after 30 idle minutes.
const sessionRefreshInterval = 20 * time.Minute

// TimesFor is Times for a credential that can have a refresh token, which expires at refreshExpires unless that is zero. c has the
// ObtainTime of the tokens that were refreshed, or 0 for a new grant.
func TimesFor(c *raftfsm.Credential, now, expires, refreshExpires time.Time) (expireTime, refreshTime int64) {
	expireTime, refreshTime = Times(now, expires)
	if c.IsIdentity() {
		refreshTime = signInRefreshTime(c, now, refreshTime)
	}
	if refreshExpires.IsZero() || hasFixedEnd(c, now, refreshExpires) {
		return expireTime, refreshTime
	}
	// A refresh that would come too late is not brought forward, because its refusal would also end the access token.
	if end, keepAliveTime := Times(now, refreshExpires); keepAliveTime < end {
		refreshTime = min(refreshTime, keepAliveTime)
	}
	return expireTime, refreshTime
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
