package server

import (
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/server/addresses"
	"github.com/sallyport-gateway/sallyport/node/web/adminconsole"
	"github.com/sallyport-gateway/sallyport/node/web/userpages"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// routeConsole serves the admin console next to the admin API, and a start page for browsers at the root.
func (n *Node) routeConsole() {
	n.publicMux.HandleFunc("GET /{$}", forBrowsers(func(w http.ResponseWriter, r *http.Request) {
		if path := publicConsolePath(n.cfg); path != "" && (adminconsole.HasSession(r) || !n.pages.users.OffersSignIn()) {
			http.Redirect(w, r, path, http.StatusSeeOther)
			return
		}
		n.pages.onLeader.ServeHTTP(w, r)
	}))
	if n.cfg.Console == config.ConsoleOff {
		return
	}
	console := adminconsole.New(adminconsole.Config{
		API: n.inTurn(n.adminMux), Gateway: n.publicMux, Sealer: n.cluster.Keys().Named(raftfsm.KeyringSession),
		ReadOnly: n.cfg.Console == config.ConsoleReadOnly, Version: n.version, Logger: n.log, RecordSubmission: n.pages.recordConsoleForm,
	})
	n.adminMux.Handle(adminconsole.Path, addresses.RedirectFromMCPURL(n.cluster.Read, console))
	if n.admin != nil {
		n.adminMux.Handle(userpages.PathStyle, n.pages.local)
		n.adminMux.HandleFunc("GET /{$}", forBrowsers(http.RedirectHandler(adminconsole.Path, http.StatusSeeOther).ServeHTTP))
	}
}

// ConsoleURL returns the address of the admin console, or "" if the console is off.
func (n *Node) ConsoleURL() string {
	switch {
	case n.cfg.Console == config.ConsoleOff:
		return ""
	case n.admin != nil:
		return n.adminURL + adminconsole.Path
	}
	return n.url + adminconsole.Path
}

// publicConsolePath returns the path of the admin console on the public listener, or "" if it is not served there.
func publicConsolePath(cfg config.Node) string {
	if cfg.AdminListen != "" || cfg.Console == config.ConsoleOff {
		return ""
	}
	return adminconsole.Path
}

// forBrowsers serves h to browsers only. Other clients get the 404 response that says where MCP is served.
func forBrowsers(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Add("Vary", "Accept")
		if strings.Contains(r.Header.Get("Accept"), "text/html") {
			h(w, r)
		} else {
			notFound(w, r)
		}
	}
}
