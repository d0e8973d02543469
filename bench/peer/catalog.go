package peer

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// Catalog has one upstream for each feature that can make an edge wait for another node. All have the tools of Upstream, and their servers
// run in this process.
//
// People may use only "account", which needs their own OAuth account. The agents of AddRound may use all the others: "plain",
// "confined", which only the voters' region serves, "stateful", which keeps sessions, and those that AddRound adds.
type Catalog struct {
	gateway       *Gateway
	server        *httptest.Server
	idp, accounts *provider
	mustRefuse    atomic.Bool
}

// CatalogTools is the number of tools of each upstream in a Catalog.
const CatalogTools = listedTools

// StartCatalog starts the servers, and configures g's cluster for them. Its public URL becomes g's origin.
func StartCatalog(ctx context.Context, g *Gateway, votersRegion string) (*Catalog, error) {
	c := &Catalog{
		gateway:  g,
		idp:      startProvider(g, oauthtest.OpenID, staff.Small, time.Hour),
		accounts: startProvider(g, oauthtest.OAuth, staff.Small, time.Hour),
	}
	tools := new(upstream)
	routes := http.NewServeMux()
	routes.Handle("/stateful", new(legacyUpstream))
	routes.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/account" && c.mustRefuse.Swap(false) {
			w.Header().Set("WWW-Authenticate", `Bearer error="invalid_token"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		tools.ServeHTTP(w, r)
	})
	c.server = httptest.NewServer(routes)
	var text documents
	text.addSignIn(g.Origin, c.idp, staff.Small)
	text.add("Upstream", "plain", "url: %q, credential: {grant: static, header: {name: X-Api-Key, value: %q}}", c.server.URL, upstreamKey)
	text.add("Upstream", "confined", "url: %q, regions: [%s]", c.server.URL, votersRegion)
	text.add("Upstream", "account", "url: %q, userData: true, credential: {grant: authorization_code, issuer: %q, %s}",
		c.server.URL+"/account", c.accounts.Issuer(), oauthClient())
	text.add("Upstream", "stateful", "url: %q", c.server.URL+"/stateful")
	text.add("Upstream", "marked", "url: %q", c.server.URL)
	text.add("Upstream", "guarded", "url: %q", c.server.URL)
	text.add("Policy", "after", "deny: [{everyone: true, tools: [guarded/*], after: {tools: [marked/*], within: 1h}}]")
	text.add("Policy", "catalog", "cedar: %q", `permit (principal in Role::"bench", action, resource);
		forbid (principal, action, resource) unless { principal in Role::"bench" || resource in Upstream::"account" };`)
	if err := g.apply(ctx, text.String()); err != nil {
		c.Close()
		return nil, fmt.Errorf("set up the catalog: %w", err)
	}
	return c, nil
}

// AddRound adds the resources whose first use costs more than later ones: the upstreams "pinned", "asserted" and "machine", and the agents
// "free" and "capped". Each name ends with suffix.
func (c *Catalog) AddRound(ctx context.Context, suffix string) error {
	var text documents
	text.add("Agent", "free"+suffix, "roles: [bench]")
	text.add("Agent", "capped"+suffix, "roles: [bench], limits: {perDay: 150}") // so small that a node reserves one call at a time
	text.add("Upstream", "pinned"+suffix, "url: %q, pin: true", c.server.URL)
	text.add("Upstream", "asserted"+suffix, "url: %q, credential: {grant: assertion}", c.server.URL)
	text.add("Upstream", "machine"+suffix, "url: %q, credential: {grant: client_credentials, issuer: %q, %s}",
		c.server.URL, c.accounts.Issuer(), oauthClient())
	return c.gateway.apply(ctx, text.String())
}

// RefuseNextToken makes "account" refuse the access token of its next request.
func (c *Catalog) RefuseNextToken() { c.mustRefuse.Store(true) }

// Refreshes returns how often the gateway has refreshed an account.
func (c *Catalog) Refreshes() int {
	c.accounts.mu.Lock()
	defer c.accounts.mu.Unlock()
	return len(c.accounts.spent)
}

// Close stops the servers.
func (c *Catalog) Close() {
	c.idp.Close()
	c.accounts.Close()
	_ = c.server.Config.Close() // httptest's Close would wait for the streams that the nodes keep open
	c.server.Close()
}
