package refresh

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// defaultKeepAlive is the longest rest that the operator has not chosen. It bounds how late a withdrawn grant is noticed.
const defaultKeepAlive = 24 * time.Hour

// keepAlive says how long an account may go without a refresh.
//
// Many servers end a grant that has been idle for a while, some after 30 minutes, and few say so. An account therefore rests only if
// somebody has named a limit: the server in its token response, the provider's profile, or the operator. Every other account is refreshed
// before its access token expires.
type keepAlive struct {
	// interval is the longest time between two refreshes, or 0 if only the tokens' lifetimes decide.
	interval time.Duration
	// mayRest is set if the access token may expire meanwhile.
	mayRest bool
}

// keepAliveOf returns the rule for a credential with the ObtainTime, ExpireTime and RenewalWindow of its newest tokens.
func keepAliveOf(view raftfsm.View, profile provider.Profile, c *raftfsm.Credential) keepAlive {
	u, ok := view.Upstream(c.Upstream)
	if !ok || !view.Has(raftfsm.FeatureRestingAccounts) {
		return keepAlive{}
	}
	chosen := time.Duration(u.KeepAliveMillis) * time.Millisecond
	window := time.Duration(c.RenewalWindow) * time.Millisecond
	longest := cmp.Or(chosen, defaultKeepAlive)
	for _, limit := range []time.Duration{window, profile.IdleLimit} {
		if limit > 0 {
			longest = min(longest, limit/2) // the other half is left for an outage
		}
	}
	// A node that is cut off cannot wake an account, so an allowance needs current tokens, unless the operator says otherwise.
	isSafe := chosen > 0 || ((window > 0 || profile.IdleLimit > 0) && access.Allowance(view, u) == 0)
	// Without an expiry, the nodes that use a token would not know when to ask for the next.
	expiresSooner := c.ExpireTime != 0 && c.ExpireTime < c.ObtainTime+earliestIn(longest).Milliseconds()
	if c.IsPersonalAccount() && isSafe && expiresSooner {
		return keepAlive{interval: longest, mayRest: true}
	}
	return keepAlive{interval: chosen}
}

// earliestIn returns the start of the part of an interval over which refreshes are spread.
func earliestIn(interval time.Duration) time.Duration { return interval * 3 / 4 }

// refreshTime returns when to refresh tokens that were obtained now, and that would be due at eagerTime by their lifetimes alone.
func (k keepAlive) refreshTime(now time.Time, eagerTime int64) int64 {
	if k.interval == 0 {
		return eagerTime
	}
	earliest := earliestIn(k.interval)
	due := now.Add(earliest + rand.N(k.interval-earliest)).UnixMilli()
	if k.mayRest {
		return due
	}
	return min(due, eagerTime)
}

// isOverdue reports whether the rule demands a refresh by the given time, which an earlier rule has scheduled for later.
func (k keepAlive) isOverdue(c *raftfsm.Credential, by time.Time) bool {
	latest := c.RefreshTime
	if k.interval > 0 {
		latest = min(latest, c.ObtainTime+k.interval.Milliseconds())
	}
	if !k.mayRest && c.IsRefreshedOnUse() {
		_, eagerTime := Times(time.UnixMilli(c.ObtainTime), time.UnixMilli(c.ExpireTime))
		latest = min(latest, eagerTime)
	}
	return latest < c.RefreshTime && latest <= by.UnixMilli()
}

// enforceKeepAlive queues the accounts whose rest has become too long: their upstream now has an allowance for partitions or another
// keepAlive, or a restore has put their refresh token in doubt. It looks as far ahead as the next scan.
func (r *Refresher) enforceKeepAlive(view raftfsm.View) {
	type server struct{ issuer, tokenURL string }
	profiles := map[server]provider.Profile{} // a lookup for each account would take longer than the rest of the scan
	nextScan := time.Now().Add(rescanInterval)
	for u := range view.Upstreams() {
		for c := range view.CredentialsAt(u.Name) {
			if !c.IsRefreshedOnUse() && (u.KeepAliveMillis == 0 || len(c.RefreshHash) == 0) {
				continue
			}
			key := server{c.Issuer, c.TokenURL}
			if _, isKnown := profiles[key]; !isKnown {
				profiles[key] = r.Endpoint.Profile(c)
			}
			rule := keepAliveOf(view, profiles[key], c)
			if view.MayBeSpent(c) { // only an attempt shows that its user must reconnect, and a trial keeps its time
				rule = keepAlive{}
			}
			if rule.isOverdue(c, nextScan) && r.mayRefresh(c) {
				r.enqueue(c)
			}
		}
	}
}
