package identity

import (
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// UnconfirmedUsers counts the users of an identity provider who have access again after a restore, although they may have left since the
// backup.
type UnconfirmedUsers struct {
	Provider string `json:"provider"`
	Pausing  int    `json:"pausing" doc:"Users whose agents pause within a day, unless the identity provider confirms them."`
	Staying  int    `json:"staying" doc:"Users who keep their access until SCIM or an operator ends it."`
}

// CountUnconfirmed counts the users for whom isUnconfirmed holds and who have access at now. It omits providers that have none.
func CountUnconfirmed(view raftfsm.View, now time.Time, isUnconfirmed func(*raftfsm.User) bool) []UnconfirmedUsers {
	list := []UnconfirmedUsers{}
	for u := range view.Users() { // sorted by id, and so by provider
		if u.HasOwnBlock() || u.RevokedIndex > u.GrantIndex || !isUnconfirmed(u) || IsPaused(view, u, now) {
			continue
		}
		pausesFully := !PauseTime(view, u).IsZero()
		lapses := !DailySignInDeadline(view, u).IsZero() && !hasIssuedToken(view, u, now)
		if lapses && MustSignIn(view, u, now) {
			continue
		}
		if len(list) == 0 || list[len(list)-1].Provider != u.IdP {
			list = append(list, UnconfirmedUsers{Provider: u.IdP})
		}
		if count := &list[len(list)-1]; pausesFully || lapses {
			count.Pausing++
		} else {
			count.Staying++
		}
	}
	return list
}

// hasIssuedToken reports whether an administrator has issued a token for a user. Such a token outlasts the user's daily sign-in.
func hasIssuedToken(view raftfsm.View, u *raftfsm.User, now time.Time) bool {
	for t := range view.GatewayTokensFor(u.ID) {
		if !t.SelfIssued && view.IsGatewayTokenLive(t, now.UnixMilli()) {
			return true
		}
	}
	return false
}
