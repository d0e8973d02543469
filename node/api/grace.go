package api

import (
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AccountsInGrace counts the connected accounts that one identity provider's provisioning.grace keeps. They are not a Risk, because in a
// large company somebody has always just left, and the alert would never end.
type AccountsInGrace struct {
	Provider      string    `json:"provider"`
	Accounts      int       `json:"accounts"`
	FirstDeadline time.Time `json:"firstDeadline" doc:"When the first of these accounts is destroyed, unless its user has signed in again."`
}

// countAccountsInGrace returns the counts with the earliest deadline first.
func countAccountsInGrace(v raftfsm.View) (counts []AccountsInGrace) {
	for c := range v.AccountsAside() {
		u, ok := v.User(c.User())
		if !ok || !isInGrace(v, u, c) {
			continue
		}
		i := slices.IndexFunc(counts, func(n AccountsInGrace) bool { return n.Provider == u.IdP })
		if i < 0 {
			i = len(counts)
			counts = append(counts, AccountsInGrace{Provider: u.IdP, FirstDeadline: at(c.Aside.Until)})
		}
		counts[i].Accounts++
	}
	return counts
}

// isInGrace includes the account of a reactivated user who has yet to sign in. Only its earlier deadline tells it from an account that a
// password change or a suspension has set aside.
func isInGrace(v raftfsm.View, u *raftfsm.User, c *raftfsm.Credential) bool {
	p, ok := v.IdentityProvider(u.IdP)
	return ok && c.AwaitsUser() && (u.Disabled || c.Aside.Until <= p.GraceDeadline(u.RevokedTime))
}
