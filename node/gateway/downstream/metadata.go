package downstream

import (
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
)

// PathMetadata precedes the path of a resource in the URL of its metadata (RFC 9728, section 3.1).
const PathMetadata = "/.well-known/oauth-protected-resource"

// Metadata tells clients where to get a token. It serves the protected resource metadata (RFC 9728) of each MCP endpoint.
type Metadata struct{ State pipeline.State }

// issuer returns the URL of the gateway's own authorization server, or "" if users cannot sign in.
func (m *Metadata) issuer() string {
	view := m.State.Read()
	if settings, ok := view.Settings(); ok {
		for range view.IdentityProviders() {
			return settings.PublicURL
		}
	}
	return ""
}

// baseURL returns the gateway's base URL for the host name that the client used, because clients refuse metadata that names another host
// (RFC 9728, section 3.3). For a host that is not one of the cluster's addresses, it returns issuer.
func (m *Metadata) baseURL(host, issuer string) string {
	for address := range authserver.Addresses(m.State.Read(), issuer) {
		if _, own, _ := strings.Cut(address, "://"); strings.EqualFold(strings.TrimSuffix(own, ":443"), strings.TrimSuffix(host, ":443")) {
			return address
		}
	}
	return issuer
}

// ServeHTTP implements http.Handler.
func (m *Metadata) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Access-Control-Allow-Origin", "*")
	if r.Method == http.MethodOptions {
		answerPreflight(w, "GET")
		return
	}
	issuer, resource := m.issuer(), strings.TrimPrefix(r.URL.Path, PathMetadata)
	path := strings.TrimSuffix(resource, "/")
	if issuer == "" || (path != "" && !authserver.IsEndpoint(m.State.Read(), path)) {
		http.Error(w, "there is no such resource, or no identity provider is configured for it", http.StatusNotFound)
		return
	}
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "public, max-age=60")
	_, _ = w.Write(mcp.Object{
		{Name: "resource", Value: mcp.Quote(m.baseURL(r.Host, issuer) + resource)},
		{Name: "authorization_servers", Value: mcp.Texts([]string{issuer})},
		{Name: "scopes_supported", Value: mcp.Texts(authserver.Scopes())},
		{Name: "bearer_methods_supported", Value: mcp.Texts([]string{"header"})},
		{Name: "resource_name", Value: mcp.Quote(strings.TrimSpace("Sallyport " + strings.TrimPrefix(path, "/mcp/")))},
	}.JSON())
}

// challenge returns the value of a WWW-Authenticate header (RFC 6750, section 3; RFC 9728, section 5.1).
func (m *Metadata) challenge(client *pipeline.Client, c *pipeline.Challenge) string {
	var params []string
	if c.Error != "" {
		params = append(params, `error="`+c.Error+`"`)
	}
	if c.Claims != "" {
		params = append(params, `claims="`+c.Claims+`"`)
	}
	if issuer := m.issuer(); issuer != "" {
		scopes := c.Scopes
		if scopes == nil {
			scopes = authserver.Scopes()
		}
		metadataURL := m.baseURL(client.Host, issuer) + PathMetadata + client.URL.EscapedPath()
		params = append(params, `resource_metadata="`+metadataURL+`"`, `scope="`+strings.Join(scopes, " ")+`"`)
	}
	return strings.TrimSpace("Bearer " + strings.Join(params, ", "))
}
