package credential

import (
	"cmp"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ConnectPage returns the address at which an account is connected. It is only a path if the cluster has no public URL.
func ConnectPage(view raftfsm.View, upstream string) string {
	base, _ := publicURL(view)
	return base + "/connect/" + upstream
}

// SharedAccountCondition describes the shared account of an upstream that has one. Its state is health.OK unless it needs attention.
//
// An account that can no longer be refreshed fails at once, although its access token may still work: the token's remaining lifetime
// is all the time that an administrator has before every caller stops.
func SharedAccountCondition(view raftfsm.View, u *raftfsm.Upstream, now time.Time) health.Condition {
	state, problem := health.Failing, ""
	c, ok := view.SharedAccount(u.Name)
	hasExpired := ok && c.ExpireTime != 0 && c.ExpireTime <= now.UnixMilli()
	switch {
	case !ok, c.State == raftfsm.CredentialEmpty:
		problem = "is not connected"
	case c.State == raftfsm.CredentialRevoked:
		state, problem = health.Warning, "is revoked"
	case c.Aside != nil:
		problem = "was connected under other settings, and is recoverable until " + formatMillis(c.Aside.Until) + " by undoing that change"
	case c.State != raftfsm.CredentialActive, IsWithheld(view, c) && !view.AllowsTrials():
		problem = "must reconnect, because it can no longer be refreshed"
		if len(c.Sealed) > 0 && c.ExpireTime > now.UnixMilli() {
			problem += ": all calls stop at " + formatMillis(c.ExpireTime)
		}
	case len(c.RefreshHash) == 0 && hasExpired:
		problem = "must reconnect, because it has expired without a refresh token"
	case len(c.RefreshHash) == 0 && c.ExpireTime != 0:
		state = health.Warning
		problem = "has no refresh token, so all calls stop at " + formatMillis(c.ExpireTime) + ": it may need the scope offline_access"
	case hasExpired && c.Attempt == nil && c.Failures == 0: // a failed refresh is reported with its own reason
		return health.Condition{
			Kind: health.Credential, Subject: u.Name, State: health.Failing,
			Message: "the token of the shared account of " + u.Name + " has expired, and its refresh waits for the authorization server",
			Remedy:  "Check the authorization server. The account stays connected, and calls resume when the server is back.",
		}
	default:
		if warning, isDue := SharedAccountExpiry(view, u, now); isDue {
			return warning
		}
		return health.Condition{Kind: health.Credential, Subject: u.Name, State: health.OK}
	}
	return connectCondition(view, u, state, problem)
}

// accountNotice is how long before a shared account reaches its provider's age limit that operators are told.
const accountNotice = 7 * 24 * time.Hour

// SharedAccountExpiry returns the warning about a shared account that is near its provider's age limit. The warning quotes no outside
// service, so it may be posted to chat.
//
// The limit is only what the profile believes, so it never makes the account fail: the provider's refusal of a refresh does that.
func SharedAccountExpiry(view raftfsm.View, u *raftfsm.Upstream, now time.Time) (warning health.Condition, isDue bool) {
	c, ok := view.SharedAccount(u.Name)
	isRefreshable := ok && c.State == raftfsm.CredentialActive && len(c.RefreshHash) > 0
	// Without the feature, connecting again would record no time, and so could not end the warning.
	if !isRefreshable || !view.Has(raftfsm.FeatureAccountExpiry) {
		return health.Condition{}, false
	}
	limit := credentialProfile(view, c).AgeLimit
	// If the time of the consent is unknown, it cannot be before the record was created.
	expires := cmp.Or(c.ConsentTime, c.CreateTime) + limit.Milliseconds()
	hasOutlivedLimit := c.ConsentTime != 0 && c.ObtainTime > expires // the provider has refreshed it since
	if limit == 0 || hasOutlivedLimit || time.UnixMilli(expires).Sub(now) > accountNotice {
		return health.Condition{}, false
	}
	rule := fmt.Sprintf("its provider ends a grant %.0f days after the consent", limit.Hours()/24)
	problem := "expires at " + formatMillis(expires) + ", because " + rule
	if c.ConsentTime == 0 {
		problem = "may expire at any time after " + formatMillis(expires) + ", because " + rule + ", whose date an earlier release did not record"
	}
	return connectCondition(view, u, health.Warning, problem), true
}

// connectCondition describes a problem that connecting the shared account solves.
func connectCondition(view raftfsm.View, u *raftfsm.Upstream, state health.State, problem string) health.Condition {
	return health.Condition{
		Kind: health.Credential, Subject: u.Name, State: state, Message: "the shared account of " + u.Name + " " + problem,
		Remedy: "An administrator connects it at " + ConnectPage(view, u.Name),
	}
}

// SharedAccountProblem explains a shared account whose record is active and shows no failure, or returns "" if all is well. The leader
// writes nothing while it holds a refresh back, so that shows only in a refresh that is overdue.
func SharedAccountProblem(view raftfsm.View, c *raftfsm.Credential, now time.Time) string {
	const usualDelay = 5 * time.Second
	u, ok := view.Upstream(c.Upstream)
	if !ok || !c.IsSharedAccount() || c.State != raftfsm.CredentialActive {
		return ""
	}
	if condition := SharedAccountCondition(view, u, now); condition.NeedsAttention() {
		return condition.Message
	}
	if c.Attempt == nil && c.RefreshTime != 0 && now.Sub(time.UnixMilli(c.RefreshTime)) > usualDelay {
		return "its refresh is overdue and waits for the authorization server; the account stays connected"
	}
	return ""
}

func formatMillis(unixMilli int64) string {
	return time.UnixMilli(unixMilli).UTC().Format(time.RFC3339)
}
