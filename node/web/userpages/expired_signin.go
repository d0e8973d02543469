package userpages

import (
	"net/url"

	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// signInNeed says that calls to some servers fail until the user signs in again. The browser's own session can outlast the tokens that
// the gateway exchanges for those servers.
type signInNeed struct {
	// Cause is a clause.
	Cause string
	Path  string
}

// signInNeedOf returns nil unless the signed-in user must sign in again to use a server. returnTo is the page to which that leads back.
func (c *Handler) signInNeedOf(v *viewer, u *raftfsm.Upstream, returnTo string) *signInNeed {
	view := c.store.Read()
	cause := credential.WhyMustSignIn(view, u, v.user.ID, c.now())
	if cause == "" {
		return nil
	}
	query := url.Values{"idp": {v.user.IdP}, "return": {returnTo}}
	if signIn, ok := view.SignInOf(v.user); ok && signIn.Claims != "" {
		query.Set("claims", signIn.Claims)
	}
	return &signInNeed{Cause: cause, Path: PathLogin + "?" + query.Encode()}
}
