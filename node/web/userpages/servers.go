package userpages

import (
	"net/http"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp/clientsetup"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
)

// PathServers is the page that lists a user's upstreams and shows client settings for them.
const PathServers = "/servers"

// serverList is the template data of servers.html.
type serverList struct {
	Names   []string
	Chosen  string // the upstream whose client settings are shown; empty for all upstreams
	URL     string
	Clients []clientsetup.Named
}

func (c *Handler) servers(w http.ResponseWriter, r *http.Request) {
	v := c.viewerOf(r)
	if v == nil {
		http.Redirect(w, r, PathLogin+"?return="+escape(PathServers), http.StatusSeeOther)
		return
	}
	view, usable := c.store.Read(), c.access.Usable(v.user.ID)
	list := serverList{URL: c.publicURL() + "/mcp"}
	for u := range view.Upstreams() {
		if usable(u.Name) {
			list.Names = append(list.Names, u.Name)
		}
	}
	if name := r.FormValue("name"); slices.Contains(list.Names, name) {
		list.Chosen, list.URL = name, list.URL+"/"+name
	}
	g := clientsetup.Gateway{URL: list.URL, Program: "sallyport"}
	if s, ok := view.Settings(); ok {
		g.Documents, g.Registration = !s.NoClientDocuments, s.Registration
	}
	var err error
	if list.Clients, err = clientsetup.All(g); err != nil {
		c.fail(w, r, err, PathServers)
		return
	}
	c.show(w, r, http.StatusOK, "servers", "Your upstreams", list)
}

// home redirects administrators to the admin console, and other users to their connections.
func (c *Handler) home(w http.ResponseWriter, r *http.Request) {
	to := PathConnect
	if v := c.viewerOf(r); v == nil {
		to = PathLogin + "?return=" + escape("/")
	} else if _, err := admins.SignInRole(c.store.Read(), v.user.ID, c.now()); err == nil && c.adminHome != "" {
		to = c.adminHome
	}
	http.Redirect(w, r, to, http.StatusSeeOther)
}
