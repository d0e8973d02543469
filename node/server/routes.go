package server

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/forward"
	"github.com/sallyport-gateway/sallyport/node/gateway"
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/server/addresses"
	"github.com/sallyport-gateway/sallyport/node/web/userpages"
)

// mcpPaths returns the paths of the gateway's MCP endpoints. Some clients add a trailing slash.
func mcpPaths() []string {
	return []string{"/mcp", "/mcp/{$}", "/mcp/{upstream}", "/mcp/{upstream}/{$}", "/mcp/sets/{set}", "/mcp/sets/{set}/{$}"}
}

func (n *Node) routePublic() {
	mux := n.publicMux
	for _, path := range mcpPaths() {
		mux.Handle(path, n.calls.guard(n.gateway.ServeHTTP))
	}
	mux.HandleFunc("GET "+gateway.PathWhoAmI, n.gateway.ServeWhoAmI)
	mux.Handle(userpages.PathStyle, n.pages.local)
	for _, path := range pagePaths() {
		mux.Handle(path, addresses.RedirectFromMCPURL(n.cluster.Read, n.pages.onLeader))
	}
	for _, path := range append([]string{""}, mcpPaths()...) {
		mux.Handle("GET "+downstream.PathMetadata+path, n.gateway.Metadata())
		mux.Handle("OPTIONS "+downstream.PathMetadata+path, n.gateway.Metadata())
	}
	mux.HandleFunc("GET "+credential.PathClientMetadata+"/{issuer}", clientMetadata(n.creds))
	mux.HandleFunc("GET "+credential.PathClientMetadata+".json", clientMetadata(n.creds))
	n.assertionKeys.Route(mux)
	routeHealth(mux, n.cluster)
	if n.admin != nil { // otherwise the admin API registers this route on the same mux
		mux.HandleFunc("GET "+wire.PathNodes, n.clusterAPI.ServeNodes)
	}
	mux.HandleFunc("/", notFound)
}

// clientMetadata serves the gateway's Client ID Metadata Document to upstreams' authorization servers.
func clientMetadata(creds *credential.Manager) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		document, err := creds.ClientMetadata(r.PathValue("issuer"))
		if err != nil {
			forward.WriteProblem(w, http.StatusNotFound, err.Error())
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "public, max-age=300")
		_, _ = w.Write(document)
	}
}

// routeHealth registers the health checks. /readyz tells load balancers whether to send calls to this node. With ?vote it also requires
// that a voter has been promoted, which tells a rolling restart that it may stop the next node.
func routeHealth(mux *http.ServeMux, c *cluster.Node) {
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		problems := c.Problems()
		if r.URL.Query().Has("vote") && c.AwaitsVote() {
			problems = append(problems, "the node has no vote yet")
		}
		if len(problems) > 0 {
			writeText(w, http.StatusServiceUnavailable, "not ready: "+problems[0])
			return
		}
		writeText(w, http.StatusOK, "ready")
	})
}

func writeText(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = fmt.Fprintln(w, text) // fails if the client has disconnected
}

func notFound(w http.ResponseWriter, _ *http.Request) {
	body, _ := json.Marshal(map[string]any{ // cannot fail
		"type": "urn:sallyport:problem:not_found", "title": "Not Found", "status": http.StatusNotFound,
		"detail": "there is nothing here: MCP is at /mcp/SERVER, and the admin API at /v1/, on the port of --admin-listen if that is set",
	})
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(http.StatusNotFound)
	_, _ = w.Write(body)
}
