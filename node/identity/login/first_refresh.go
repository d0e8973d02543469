package login

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A refresh without the groups claim can mean that the user has left their last group, or that the provider sends groups only at a
// sign-in. An hour after the sign-in, the two cannot be told apart. So the first refresh is made at once, while the user still has their
// groups. If it carries them, a later refresh without them makes them unknown: they then give no access, and still restrict. If it does
// not, the groups of the sign-in hold until they expire. See refreshedClaims.groups.

// maxFirstRefreshWait is the longest that a sign-in waits for its first refresh, which goes on in the background afterwards.
const maxFirstRefreshWait = 2 * time.Second

// needsEarlyRefresh reports whether a new sign-in has groups that give access, and whose absence from a refresh would be ambiguous.
// A refresh token that is kept from an earlier sign-in does not count, because its refusal would sign the user out again at once.
func needsEarlyRefresh(view raftfsm.View, g Granted, u *raftfsm.User) bool {
	return !g.Refresh.Empty() && len(u.Groups) > 0 && !g.Provider.MissingGroupsAreEmpty && !view.ProvisionsGroups(g.Provider)
}

// awaitEarlyRefresh waits until the first refresh of a sign-in has been read, so that a removal right after the sign-in is noticed too.
// Most sign-ins do not wait, because another user's refresh has already shown that the provider repeats the claim.
func (l *Login) awaitEarlyRefresh(ctx context.Context, g Granted) {
	p := g.Provider
	ctx, cancel := context.WithTimeout(ctx, l.firstRefreshWait)
	defer cancel()
	for {
		view := l.store.Read()
		if !isEarlyRefreshPending(view, g) || view.RepeatsClaim(p.Name, p.GroupsClaim) || view.WatchAll().Wait(ctx) != nil {
			return
		}
	}
}

func isEarlyRefreshPending(view raftfsm.View, g Granted) bool {
	u, ok := view.User(g.User)
	if !ok || u.ClaimsTime != 0 {
		return false
	}
	signIn, ok := view.SignInOf(u)
	return ok && signIn.State == raftfsm.CredentialActive && signIn.Failures == 0 && needsEarlyRefresh(view, g, u)
}
