package userpages

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// finishLogin completes a sign-in and redirects to the page that required it.
func (c *Handler) finishLogin(w http.ResponseWriter, r *http.Request) {
	returnTo, err := c.signIn.Finish(w, r)
	if err != nil {
		c.fail(w, r, err, PathLogin+"?return="+escape(returnTo))
		return
	}
	http.Redirect(w, r, returnTo, http.StatusSeeOther)
}

// finishConnect completes the connecting of an upstream account, provided that the user who started it is still signed in.
func (c *Handler) finishConnect(w http.ResponseWriter, r *http.Request, flow *raftfsm.Flow, answer url.Values) {
	again := PathConnect + "/" + flow.Upstream
	if l, err := returnLink(flow); err == nil {
		again = l.path()
	}
	v := c.viewerOf(r)
	switch {
	case v == nil:
		c.fail(w, r, &Error{Kind: signedOut, Err: errors.New("finish a connection: the browser is not signed in")}, again)
		return
	case v.user.ID != flow.User:
		c.fail(
			w, r, &Error{Kind: otherUser, Err: fmt.Errorf("finish a connection of user %q: user %q is signed in", flow.User, v.user.ID)}, again,
		)
		return
	}
	if err := c.connections.Finish(r.Context(), flow, answer); err != nil {
		c.fail(w, r, err, again)
		return
	}
	c.access.Connected(r.Context(), flow.User, flow.Upstream)
	c.show(w, r, http.StatusOK, "connected", flow.Upstream+" is connected", flow.Upstream)
}

// returnLink returns the page at which the user began to connect an account, for the retry button. The stored path is validated again
// instead of being trusted.
func returnLink(flow *raftfsm.Flow) (link, error) {
	u, err := url.Parse(flow.Return)
	if err != nil {
		return link{}, err
	}
	return readLink(flow.Upstream, u.Query())
}
