package upstream

import (
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// SecretNotice is how long before a registered client's secret expires that operators are told, and that users get a new client.
const SecretNotice = 14 * 24 * time.Hour

// ClientSecretExpiries returns a function that tells when the secret of the registered client that refreshes an account expires, or the
// zero time. It looks each client up once, because a search for one that is not registered reads every registration.
func ClientSecretExpiries(view raftfsm.View) func(*raftfsm.Credential) time.Time {
	type client struct{ issuer, id string }
	known := map[client]time.Time{}
	return func(c *raftfsm.Credential) time.Time {
		if len(c.RefreshHash) == 0 {
			return time.Time{}
		}
		key := client{c.Issuer, c.ClientID}
		expires, isKnown := known[key]
		if !isKnown {
			if r, ok := view.RegistrationOf(c.Issuer, c.ClientID); ok && r.ExpireTime != 0 {
				expires = time.UnixMilli(r.ExpireTime)
			}
			known[key] = expires
		}
		return expires
	}
}

// isDueForRenewal reports whether a registration's secret expires within SecretNotice, or has had half of a shorter life.
func isDueForRenewal(r *raftfsm.Registration, now time.Time) bool {
	expires := time.UnixMilli(r.ExpireTime)
	return r.ExpireTime != 0 && expires.Sub(now) <= min(SecretNotice, expires.Sub(time.UnixMilli(r.ModifyTime))/2)
}

// ScopesAddedSince returns the scopes of an upstream that an account's user was never asked for. It leaves out those of OpenID Connect,
// which servers often rename or omit in their responses.
func ScopesAddedSince(u *raftfsm.Upstream, c *raftfsm.Credential) []string {
	asked := slices.Concat(strings.Fields(c.Scope), c.Refused, []string{"openid", "profile", "email", raftfsm.ScopeOffline})
	return missing(asked, u.Scopes)
}
