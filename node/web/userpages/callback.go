package userpages

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// finishLogin completes a sign-in and redirects to the page that required it.
func (c *Handler) finishLogin(w http.ResponseWriter, r *http.Request) {
	returnTo, err := c.signIn.Finish(w, r)
	if err != nil {
		if outcomeOf(err) == Refused {
			c.declineSignIn(r)
		}
		c.failSignIn(w, r, err, PathLogin+"?return="+escape(returnTo), returnTo)
		return
	}
	http.Redirect(w, r, returnTo, http.StatusSeeOther)
}

// finishConnect completes the connecting of an upstream account, provided that the user who started it is still signed in.
func (c *Handler) finishConnect(w http.ResponseWriter, r *http.Request, flow *raftfsm.Flow, answer url.Values) {
	l, v := linkOfFlow(flow), c.viewerOf(r)
	switch {
	case v == nil:
		c.failLink(w, r, &Error{Kind: signedOut, Err: errors.New("finish a connection: the browser is not signed in")}, l)
		return
	case v.user.ID != flow.User:
		c.failLink(
			w, r, &Error{Kind: otherUser, Err: fmt.Errorf("finish a connection of user %q: user %q is signed in", flow.User, v.user.ID)}, l,
		)
		return
	}
	if flow.Shared && !c.admitToShare(w, r, v, flow.Upstream, time.UnixMilli(flow.CreateTime)) {
		return
	}
	switch err := c.connections.Finish(r.Context(), flow, answer); {
	case errors.Is(err, credential.ErrAccountKept):
		c.showAccountKept(w, r, flow.Upstream)
	case err != nil && flow.Shared:
		c.failLink(w, r, err, l)
	case err != nil:
		if answer.Has("error") { // vendors report a user's refusal with several codes besides access_denied
			c.endWaits(raftfsm.CredentialID(flow.Upstream, flow.Subject()))
		}
		c.recordFailure(v, flow.Upstream, err)
		c.failLink(w, r, err, l)
	case flow.Shared: // Finish has written the audit record
		c.showShared(w, r, flow.Upstream)
	default:
		c.access.Connected(r.Context(), flow.User, raftfsm.CredentialID(flow.Upstream, flow.Subject()))
		c.showConnected(w, r, v, l)
	}
}
