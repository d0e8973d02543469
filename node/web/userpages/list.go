package userpages

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// connection is one upstream's row in list.html.
type connection struct {
	Name, Host, Path string
	state
	FormToken string
}

// state describes the signed-in user's account at an upstream.
type state struct {
	Text string
	// Held is set if there is a credential that the user can disconnect.
	Held bool
	// Works is set if the user has no reason to connect again.
	Works bool
	// IsKeyRejected is set if the server has rejected the key that the user entered.
	IsKeyRejected bool
	Scopes        []string
}

// Badge returns the state with its colour.
func (s state) Badge() badge {
	if s.Works {
		return badge{Text: s.Text}
	}
	return badge{s.Text, "warn"}
}

// overview is the template data of list.html.
type overview struct {
	Connections []connection
	// SignIn is nil unless the user must sign in again to use the servers in NeedSignIn.
	SignIn     *signInNeed
	NeedSignIn []string
	// Search is the user's search text. More counts the matches that do not fit on the page.
	Search     string
	Searchable bool
	More       int
	Actors     []actor
	Offers     []tokenOffer
	FormToken  string
}

const (
	searchThreshold = 10  // number of upstreams at which the search box appears
	maxListed       = 100 // upstreams per page
)

// list shows the upstreams that the signed-in user can use, connected ones first, and the agents and apps that act for that user.
func (c *Handler) list(w http.ResponseWriter, r *http.Request) {
	v := c.viewerOf(r)
	if v == nil {
		http.Redirect(w, r, PathLogin+"?return="+escape(PathConnect), http.StatusSeeOther)
		return
	}
	page := overview{Search: strings.TrimSpace(r.FormValue("q")), Actors: c.actors(r.Context(), v), FormToken: v.FormToken}
	page.Offers = c.tokenOffers(v)
	var held, others []connection
	agentFor := c.access.OwnAgent(v.user.ID)
	for u := range c.store.Read().Upstreams() {
		if need := c.signInNeedOf(v, u, PathConnect); need != nil && agentFor(u.Name) != "" {
			page.SignIn = need
			page.NeedSignIn = append(page.NeedSignIn, u.Name)
		}
		if !connectable(u) {
			continue
		}
		row := connection{Name: u.Name, Host: hostOf(u.URL), Path: PathConnect + "/" + u.Name, state: c.stateOf(v, u), FormToken: v.FormToken}
		switch {
		case row.Held:
			held = append(held, row)
		case agentFor(u.Name) != "":
			others = append(others, row)
		}
	}
	all := append(held, others...)
	page.Searchable = len(all) >= searchThreshold
	all = slices.DeleteFunc(all, func(c connection) bool {
		return !strings.Contains(strings.ToLower(c.Name+" "+c.Host), strings.ToLower(page.Search))
	})
	page.Connections = all[:min(len(all), maxListed)]
	page.More = len(all) - len(page.Connections)
	c.show(w, r, http.StatusOK, "list", "Your connections", page)
}

func (c *Handler) stateOf(v *viewer, u *raftfsm.Upstream) state {
	view := c.store.Read()
	cred, ok := view.Credential(raftfsm.CredentialID(u.Name, raftfsm.UserSubject(v.user.ID)))
	if !ok {
		return state{Text: "Not connected."}
	}
	s := state{Held: true, Scopes: strings.Fields(cred.Scope)}
	over := cred.ExpireTime != 0 && cred.ExpireTime <= c.now().UnixMilli()
	switch {
	case cred.State == raftfsm.CredentialRevoked, view.Revoked(raftfsm.RevokeCredential, cred.ID, raftfsm.Now):
		return state{Text: "Disconnected."}
	case cred.State == raftfsm.CredentialAside: // without details, because the subject may have been another person's
		return state{Text: "Not in use: the settings have changed. Reconnect, or wait until they are changed back.", Held: true}
	case cred.State == raftfsm.CredentialEmpty:
		return state{Text: "Not connected: the server's settings have changed. You must reconnect."}
	case cred.State == raftfsm.CredentialEnded:
		return state{Text: "The server has ended the access: you must reconnect."}
	case cred.IsRejected() && u.EachUser:
		s.Text = "The server rejected your key on " + formatTime(cred.RejectTime) + ": you must replace it."
		s.IsKeyRejected = true
	case cred.IsRejected():
		s.Text = "The server rejected your account on " + formatTime(cred.RejectTime) + ": you must reconnect."
	case cred.State == raftfsm.CredentialUncertain && over:
		s.Text = "The access could not be renewed: you must reconnect."
	case cred.State == raftfsm.CredentialUncertain:
		s.Text = "Connected until " + formatTime(cred.ExpireTime) + ", but the access cannot be renewed: you must reconnect."
	case over && len(cred.RefreshHash) == 0:
		s.Text = "The access has expired: you must reconnect."
	case cred.ExpireTime != 0 && len(cred.RefreshHash) == 0:
		s.Text, s.Works = "Connected until "+formatTime(cred.ExpireTime)+".", true
	default:
		s.Text, s.Works = "Connected.", true
	}
	return s
}

func formatTime(unixMilli int64) string {
	if unixMilli == 0 {
		return "an unknown time"
	}
	return time.UnixMilli(unixMilli).UTC().Format("2 January 2006, 15:04 UTC")
}
