package operations

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// countAccountsInGrace returns the counts with the earliest deadline first.
func countAccountsInGrace(v raftfsm.View) (counts []wire.AccountsInGrace) {
	for c := range v.AccountsAside() {
		u, ok := v.User(c.User())
		if !ok || !isInGrace(v, u, c) {
			continue
		}
		i := slices.IndexFunc(counts, func(n wire.AccountsInGrace) bool { return n.Provider == u.IdP })
		if i < 0 {
			i = len(counts)
			counts = append(counts, wire.AccountsInGrace{Provider: u.IdP, FirstDeadline: wire.Time(c.Aside.Until)})
		}
		counts[i].Accounts++
	}
	return counts
}

// isInGrace includes the account of a reactivated user who has yet to sign in. Only its earlier deadline tells it from an account that a
// password change or a suspension has set aside.
func isInGrace(v raftfsm.View, u *raftfsm.User, c *raftfsm.Credential) bool {
	p, ok := v.IdentityProvider(u.IdP)
	return ok && c.AwaitsUser() && (u.Disabled || c.Aside.Until <= v.GraceDeadline(p, u.RevokedTime))
}
