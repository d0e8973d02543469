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

// invitingAgent returns the agent for which the gateway made a link. It is nil unless the link is for the signed-in user, and the agent
// still has access.
func (c *Handler) invitingAgent(v *viewer, l link) *raftfsm.Agent {
	if v == nil {
		return nil
	}
	name, _ := c.access.OpenInvitation(v.user.ID, l.upstream, l.invitation)
	agent, ok := c.store.Read().Agent(name)
	if !ok || agent.IsBlocked() {
		return nil
	}
	return agent
}

// wayBack is the link to the app from which the user came. It is the zero value if there is none.
type wayBack struct{ Address, Host string }

func (c *Handler) wayBackOf(v *viewer, l link) wayBack {
	agent := c.invitingAgent(v, l)
	if agent == nil || agent.ReturnURL == "" {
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
	c.show(w, r, http.StatusOK, "connected", l.upstream+" is connected", l.upstream)
}

// returnAfterSignIn ends the sign-in for an upstream that needs no account of its own.
func (c *Handler) returnAfterSignIn(w http.ResponseWriter, r *http.Request) {
	l, err := readLink(r.PathValue("upstream"), r.URL.Query())
	if err != nil {
		c.fail(w, r, err, "")
		return
	}
	if back := c.wayBackOf(c.viewerOf(r), l); back.Address != "" {
		c.redirectExternal(w, r, back.Address, "You are signed in.")
		return
	}
	http.Redirect(w, r, PathConnect, http.StatusSeeOther)
}

// failLink is fail for a connect link. The page offers to start again, and to go back to the app.
func (c *Handler) failLink(w http.ResponseWriter, r *http.Request, err error, l link) {
	c.showFailure(w, r, err, l.path(), c.wayBackOf(c.viewerOf(r), l))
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
