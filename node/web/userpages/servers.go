package userpages

import (
	"cmp"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp/clientsetup"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathServers is the catalogue. With ?name= it shows one server, and with ?setup=all the settings for all of the user's servers.
const PathServers = "/servers"

const (
	serversPerPage = 50
	maxSearchBytes = 200
)

// entry is what the catalogue tells a user about a server. It has neither the upstream's URL nor its description.
type entry struct {
	Name, Summary, Owner string
	IsUsable             bool
	// Account is the state of the user's own account. It is nil if the server needs none, or the user may not use the server.
	Account *state
	// Request is the link at which users ask for access, and RequestAt its host or mail address.
	Request, RequestAt string
}

// catalogue is the template data of servers.html.
type catalogue struct {
	Usable, Others []entry // on this page
	HasUsable      bool    // on any page, whatever the search
	Search         string
	Matches        int
	Page, Pages    int
	Previous, Next string
}

// setupPage is the template data of setup.html.
type setupPage struct {
	Server *entry // nil for all of the user's servers
	URL    string // empty if the user may not use the server
	// Apps have an install link, OtherApps have none, and Samples are programs for developers.
	Apps, OtherApps, Samples []app
}

type app struct {
	clientsetup.Named
	URL     string
	Install template.URL // html/template would block an app's URL scheme in a plain string
}

// entries returns the servers that a user may know of, usable ones first. Whatever the catalogue shows, counts or finds comes from here.
func (c *Handler) entries(v *viewer) []entry {
	view, usable := c.store.Read(), c.access.Usable(v.user.ID, raftfsm.AgentInteractive)
	teams := slices.Collect(view.Teams())
	var own, others []entry
	for u := range view.Upstreams() {
		e := entry{Name: u.Name, Summary: u.Listing.Summary, IsUsable: usable(u.Name), Request: u.Listing.Request}
		if !e.IsUsable && !u.IsListed() {
			continue
		}
		e.Owner, e.RequestAt = ownerOf(u, teams), destinationOf(e.Request)
		if !e.IsUsable {
			others = append(others, e)
			continue
		}
		if connectable(u) {
			e.Account = new(c.stateOf(v, u))
		}
		own = append(own, e)
	}
	return append(own, others...)
}

// ownerOf returns who runs an upstream, or "" if that is unknown.
func ownerOf(u *raftfsm.Upstream, teams []*raftfsm.Team) string {
	if u.Listing.Owner != "" {
		return u.Listing.Owner
	}
	for _, t := range teams {
		if slices.ContainsFunc(t.Owns, func(p raftfsm.NamePattern) bool { return p.Matches("upstream", u.Name) }) {
			return "the team " + t.Name
		}
	}
	return ""
}

// destinationOf returns the mail address or the host to which a request link leads.
func destinationOf(link string) string {
	if u, err := url.Parse(link); err == nil && u.Scheme == "mailto" {
		return u.Opaque
	}
	return hostOf(link)
}

// matches reports whether each of the lower-case words is in the entry's name, summary or owner.
func (e entry) matches(words []string) bool {
	text := strings.ToLower(e.Name + " " + e.Summary + " " + e.Owner)
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}

func (c *Handler) servers(w http.ResponseWriter, r *http.Request) {
	query := url.Values{}
	for _, key := range []string{"name", "setup", "q"} {
		if value := strings.TrimSpace(r.FormValue(key)); value != "" {
			query.Set(key, strings.ToValidUTF8(value[:min(len(value), maxSearchBytes)], ""))
		}
	}
	v := c.viewerOf(r)
	if v == nil {
		http.Redirect(w, r, PathLogin+"?return="+escape(strings.TrimSuffix(PathServers+"?"+query.Encode(), "?")), http.StatusSeeOther)
		return
	}
	entries := c.entries(v)
	switch i := slices.IndexFunc(entries, func(e entry) bool { return e.Name == query.Get("name") }); {
	case i >= 0:
		c.showSetup(w, r, &entries[i])
	case query.Has("name"):
		text := "The link is wrong, or this server is not offered to you."
		c.show(w, r, http.StatusNotFound, "message", "This server was not found", message{Text: text})
	case query.Has("setup"):
		c.showSetup(w, r, nil)
	default:
		page, _ := strconv.Atoi(r.FormValue("page")) // anything else leads to the first page
		c.show(w, r, http.StatusOK, "servers", "Servers", newCatalogue(entries, query.Get("q"), page))
	}
}

// newCatalogue returns one page of the entries that match a search.
func newCatalogue(entries []entry, search string, page int) catalogue {
	list := catalogue{Search: search, HasUsable: len(entries) > 0 && entries[0].IsUsable}
	words := strings.Fields(strings.ToLower(search))
	entries = slices.DeleteFunc(entries, func(e entry) bool { return !e.matches(words) })
	list.Matches, list.Pages = len(entries), (len(entries)+serversPerPage-1)/serversPerPage
	list.Page = max(1, min(page, list.Pages))
	for _, e := range entries[(list.Page-1)*serversPerPage : min(len(entries), list.Page*serversPerPage)] {
		if e.IsUsable {
			list.Usable = append(list.Usable, e)
		} else {
			list.Others = append(list.Others, e)
		}
	}
	link := func(page int) string { return PathServers + "?q=" + escape(search) + "&page=" + strconv.Itoa(page) }
	if list.Page > 1 {
		list.Previous = link(list.Page - 1)
	}
	if list.Page < list.Pages {
		list.Next = link(list.Page + 1)
	}
	return list
}

// showSetup shows how to add a server to an app, or how to ask for access to it. A nil server stands for all of the user's servers.
func (c *Handler) showSetup(w http.ResponseWriter, r *http.Request, server *entry) {
	if server != nil && !server.IsUsable {
		c.show(w, r, http.StatusOK, "setup", server.Name, setupPage{Server: server})
		return
	}
	g := clientsetup.Gateway{URL: "/mcp", Program: "sallyport", SignIn: true, Windows: strings.Contains(r.UserAgent(), "Windows")}
	if s, ok := c.store.Read().Settings(); ok {
		g.URL, g.Documents, g.Registration = cmp.Or(s.MCPURL, s.PublicURL)+g.URL, !s.NoClientDocuments, s.Registration
	}
	title := "Set up all your servers"
	if server != nil {
		title, g.URL = "Set up "+server.Name, g.URL+"/"+server.Name
	}
	clients, err := clientsetup.All(g)
	if err != nil {
		c.fail(w, r, err, PathServers)
		return
	}
	page := setupPage{Server: server, URL: g.URL}
	for _, client := range clients {
		switch a := (app{Named: client, URL: g.URL, Install: template.URL(client.Link)}); {
		case a.Link != "":
			page.Apps = append(page.Apps, a)
		case a.IsSample:
			page.Samples = append(page.Samples, a)
		default:
			page.OtherApps = append(page.OtherApps, a)
		}
	}
	c.show(w, r, http.StatusOK, "setup", title, page)
}

// home redirects administrators to the admin console, and other users to the catalogue.
func (c *Handler) home(w http.ResponseWriter, r *http.Request) {
	to := PathServers
	if v := c.viewerOf(r); v == nil {
		to = PathLogin + "?return=" + escape("/")
	} else if _, err := admins.SignInRole(c.store.Read(), v.user.ID, c.now()); err == nil && c.adminHome != "" {
		to = c.adminHome
	}
	http.Redirect(w, r, to, http.StatusSeeOther)
}
