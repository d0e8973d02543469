//go:build interop

package interop

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// webAppResources is a configuration template that is filled in with the public URL, the identity provider's issuer
// and secret, and the URL of the upstream.
const webAppResources = `
{apiVersion: sallyport/v1, kind: Cluster, metadata: {name: default}, spec: {publicURL: %q, registration: true}}
---
{apiVersion: sallyport/v1, kind: IdentityProvider, metadata: {name: corp}, spec: {issuer: %q, clientID: sallyport, clientSecret: %q}}
---
{apiVersion: sallyport/v1, kind: Policy, metadata: {name: people}, spec: {cedar: "permit (principal is User, action, resource);"}}
---
{apiVersion: sallyport/v1, kind: Upstream, metadata: {name: handbook},
  spec: {url: %q, userData: true, credential: {grant: authorization_code, scopes: [read]}}}
`

// A web app on another origin runs the official MCP SDK in Chromium, and signs in and connects an account in popups. The browser talks
// only to an edge node, which must forward every page request to the leader.
func TestWebAppSignsInAndConnectsAnAccount(t *testing.T) {
	t.Parallel()
	chromium := findChromium(t)
	leader := launchNode(t, "start", "--bootstrap")
	leader.readAdmin(t)
	ticket := strings.TrimSpace(leader.sallyport(t, "node", "token", "create", "--role", "edge"))
	edge := launchNode(t, "join", "--token", ticket, leader.Cluster)
	address := testnode.FreeAddr()
	handbook := startResourceServer(t, "http://"+address, "read")
	idp := startProvider(t, address, nil, provided{
		Clients:   []map[string]any{gatewayClient(edge.url)},
		Resources: map[string]map[string]any{handbook.url: {"scope": "read", "audience": handbook.url, "accessTokenFormat": "jwt"}},
	})
	leader.apply(t, fmt.Sprintf(webAppResources, edge.url, idp.issuer, oddSecret, handbook.url))
	files := t.TempDir()
	site := httptest.NewTLSServer(http.FileServer(http.Dir(files)))
	t.Cleanup(site.Close)
	runBrowserScript(t, "webapp.mjs", "CHROMIUM="+chromium, "GATEWAY="+edge.url, "LEADER="+leader.url, "ADMIN_TOKEN="+leader.admin,
		"SITE_ADDRESS="+site.Listener.Addr().String(), "SITE_FILES="+files)
}
