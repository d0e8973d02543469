package userpages

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An app that sends its user to a connect link gets them back at its agent's returnURL. The agent is sealed in the link's invitation, so a
// request can never choose the address.

// SuffixReturn follows /connect/{upstream} in the path that leads back to the app after a sign-in.
const SuffixReturn = "/return"

// invitationOf opens a link's invitation. v is nil if the browser is not signed in.
func (c *Handler) invitationOf(v *viewer, l link) Invitation {
	var user string
	if v != nil {
		user = v.user.ID
	}
	return c.access.OpenInvitation(user, l.upstream, l.invitation)
}

// invitingAgent returns the agent for which the gateway made an invitation, or nil if that agent no longer has access.
func (c *Handler) invitingAgent(i Invitation) *raftfsm.Agent {
	agent, ok := c.store.Read().Agent(i.Agent)
	if !ok || agent.IsBlocked() {
		return nil
	}
	return agent
}

// wayBack is the link to the app from which the user came. It is the zero value if there is none.
type wayBack struct{ Address, Host string }

// wayBackOf returns the way back unless another user is signed in. It grants nothing, so it outlasts the invitation, and is also offered
// after a failed sign-in, when the user is unknown.
func (c *Handler) wayBackOf(v *viewer, l link) wayBack {
	invitation := c.invitationOf(v, l)
	agent := c.invitingAgent(invitation)
	if agent == nil || agent.ReturnURL == "" || (v != nil && !invitation.IsForUser) {
		return wayBack{}
	}
	separator := "?"
	if strings.Contains(agent.ReturnURL, "?") {
		separator = "&"
	}
	return wayBack{Address: agent.ReturnURL + separator + "upstream=" + escape(l.upstream), Host: hostOf(agent.ReturnURL)}
}

// showConnected ends the connecting of an account, at the app if there is one.
func (c *Handler) showConnected(w http.ResponseWriter, r *http.Request, v *viewer, l link) {
	if back := c.wayBackOf(v, l); back.Address != "" {
		c.redirectExternal(w, r, back.Address, l.upstream+" is connected.")
		return
	}
	page := connectedPage{Upstream: l.upstream}
	if u, ok := c.store.Read().Upstream(l.upstream); ok {
		page.IsKey = u.Grant == raftfsm.GrantStatic
	}
	c.show(w, r, http.StatusOK, "connected", l.upstream+" is connected", page)
}

// connectedPage is the template data of connected.html.
type connectedPage struct {
	Upstream string
	// IsKey is set if the user has typed a key, which the upstream has not seen yet.
	IsKey bool
}

// returnAfterSignIn ends the sign-in for an upstream that needs no account of its own.
func (c *Handler) returnAfterSignIn(w http.ResponseWriter, r *http.Request) {
	l, err := readLink(r.PathValue("upstream"), r.URL.Query())
	if err != nil {
		c.fail(w, r, err, "")
		return
	}
	v := c.viewerOf(r)
	if back := c.wayBackOf(v, l); v != nil && back.Address != "" {
		c.redirectExternal(w, r, back.Address, "You are signed in.")
		return
	}
	http.Redirect(w, r, PathConnect, http.StatusSeeOther)
}

// failLink is fail for a connect link. The page offers to start again, and to go back to the app.
func (c *Handler) failLink(w http.ResponseWriter, r *http.Request, err error, l link) {
	c.showFailure(w, r, err, l.path(), c.wayBackOf(c.viewerOf(r), l))
}

// failSignIn is fail for a sign-in that was to end at the path returnTo. If that is a connect link, the page leads back to the app.
func (c *Handler) failSignIn(w http.ResponseWriter, r *http.Request, err error, again, returnTo string) {
	l, _ := linkAt(returnTo) // the zero link has no way back
	c.showFailure(w, r, err, again, c.wayBackOf(c.viewerOf(r), l))
}

// linkAt returns the link in the path that a sign-in or a flow has stored. The path is validated again instead of being trusted.
func linkAt(path string) (_ link, ok bool) {
	u, err := url.Parse(path)
	if err != nil {
		return link{}, false
	}
	upstream, ok := strings.CutPrefix(u.Path, PathConnect+"/")
	l, err := readLink(strings.TrimSuffix(upstream, SuffixReturn), u.Query())
	return l, ok && err == nil
}

// linkOfFlow returns the link at which the user began to connect an account.
func linkOfFlow(flow *raftfsm.Flow) link {
	if l, ok := linkAt(flow.Return); ok && l.upstream == flow.Upstream {
		return l
	}
	return link{upstream: flow.Upstream}
}
