package people

import (
	"net/url"
	"time"
)

// refreshNow makes the gateway refresh a user's sign-in at the identity provider now, instead of at the next hourly refresh.
func (w *world) refreshNow(u *user) response {
	r := w.admin("credentials/"+url.PathEscape("@corp:user/"+u.id())+"/refresh", object{})
	time.Sleep(2 * time.Second) // Give the node time to store the refreshed claims, which it does in the background.
	return r
}

func (w *world) refreshSignIn(s step) bool {
	u := w.who(s)
	if !u.canRefresh {
		return false
	}
	w.tenant(w.issuer).followRefresh(u, w.inRefresh(w.prepareIDToken(s, object{"aud": "sallyport"})))
	w.refreshNow(u).expect(true)
	return true
}

func (w *world) toggleGroupsInRefreshes(step) bool {
	w.groupsOnlyAtSignIn = !w.groupsOnlyAtSignIn
	return true
}

// failRefresh makes the identity provider give one of the listed answers to the refresh of a user's sign-in.
func (w *world) failRefresh(s step) bool {
	u := w.who(s)
	if !u.canRefresh {
		return false
	}
	name := s.arguments["answer"]
	w.outside.failure.Store(&name)
	w.refreshNow(u)
	u.canRefresh = false
	w.followFailedRefresh(u.person, answers[name].effect)
	return true
}
