package credential

import (
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// refreshConditions describes an upstream whose accounts have got no token since a refresh failed. They are derived from the replicated
// state, so all nodes and leaders agree on them. isPaused says that one of its accounts is at an endpoint with an outage.
func refreshConditions(view raftfsm.View, u *raftfsm.Upstream, isPaused bool, now time.Time) []health.Condition {
	failure, hasFailed := view.RefreshFailure(u.Name)
	switch {
	case hasFailed:
		c := health.Condition{
			Kind: conditionKind(failure.Reason), Subject: u.Name, State: health.Warning,
			Message: "no account of " + u.Name + " has got a token since a refresh failed at " + formatMillis(failure.Time),
			Remedy: "`sallyport credential list --server " + u.Name + "` shows the failure. After the repair, refresh an account with " +
				"`sallyport credential refresh ID`, or connect one.",
		}
		if keepsFailing(failure, now) {
			c.State = health.Failing
		}
		return []health.Condition{c}
	case isPaused:
		return []health.Condition{{
			Kind: health.TokenEndpoint, Subject: u.Name, State: health.Warning,
			Message: "the token endpoint of " + u.Name + " has issued no token since it failed a refresh for another server",
			Remedy:  "Check the authorization server. Refreshes resume when it is back.",
		}}
	}
	return nil
}

// keepsFailing tells an outage from a single failure, which may have been an accident, and from one that nothing has confirmed lately.
func keepsFailing(failure *raftfsm.RefreshFailure, now time.Time) bool {
	return failure.Failures > 1 && now.Sub(time.UnixMilli(failure.Time)) <= failureLifetime
}

// outageURLs returns the token endpoints that have issued no token since they left a refresh without an OAuth response.
func outageURLs(view raftfsm.View) map[string]bool {
	urls := map[string]bool{}
	for failure := range view.RefreshFailures() {
		if failure.IsOutage {
			urls[failure.TokenURL] = true
		}
	}
	return urls
}

// refreshesContradictProbes reports whether the refreshes of an upstream's accounts show a failure, whatever a probe finds.
func refreshesContradictProbes(view raftfsm.View, u *raftfsm.Upstream, now time.Time) bool {
	if failure, ok := view.RefreshFailure(u.Name); ok && keepsFailing(failure, now) {
		return true
	}
	// While the upgrade is held, an account that a refresh has lost is the only evidence.
	countsLosses := !view.Has(raftfsm.FeatureRefreshFailures)
	for c := range view.CredentialsAt(u.Name) {
		willRetry := c.State == raftfsm.CredentialActive && c.Failures > 0 && c.TokenURL != ""
		if willRetry || (countsLosses && c.State == raftfsm.CredentialUncertain) {
			return true
		}
	}
	return false
}
