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
	w.tenant(w.issuer).followRefresh(u, w.prepareIDToken(s, object{"aud": "sallyport"}))
	w.refreshNow(u).expect(true)
	return true
}

// endSignIn makes the identity provider reject the refresh of a user's sign-in with invalid_grant. It returns false if the user has no
// sign-in that can be refreshed.
func (w *world) endSignIn(u *user, description string) bool {
	if !u.canRefresh {
		return false
	}
	w.outside.signIn.Store(&object{"error": "invalid_grant", "error_description": description})
	w.refreshNow(u)
	u.canRefresh = false
	return true
}

func (w *world) refuseSignIn(s step) bool {
	if !w.endSignIn(w.who(s), "grant does not exist") {
		return false
	}
	w.refuse(w.who(s).person)
	return true
}

func (w *world) expireSignIn(s step) bool {
	return w.endSignIn(w.who(s), "AADSTS70043: The refresh token has expired.")
}
