package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// The size of a Company. Each rule names two tools and limits an argument.
const (
	companyUpstreams, companyRules = 400, 500
	// CompanyTools is the number of tools that the user may call.
	CompanyTools = 2 * companyRules
)

// Company is a gateway with a large configuration and one user, to whose groups all the rules apply.
type Company struct {
	*Gateway
	// UserURL is the endpoint of the upstream at which the user has an OAuth account. UserToken is a JWT of their identity provider.
	UserURL, UserToken string
	servers            []*provider
}

// StartCompany starts a gateway as StartGateway does, adds the company's configuration, and connects the user's account.
func StartCompany(ctx context.Context, program string, upstream *Server, sizes staff.Sizes) (*Company, error) {
	g, err := StartGateway(ctx, program, upstream)
	if err != nil {
		return nil, err
	}
	c := &Company{Gateway: g, UserURL: g.Origin + "/mcp/u0"}
	idp, accounts := startProvider(g, oauthtest.OpenID, sizes, time.Hour), startProvider(g, oauthtest.OAuth, sizes, time.Hour)
	c.servers = []*provider{idp, accounts}
	groups := companyGroups(sizes)
	idp.Behave(oauthtest.Behaviour{Claims: func(claims map[string]any) { claims["groups"] = groups }})
	c.UserToken = idp.Sign("at+jwt", map[string]any{
		"iss": idp.Issuer(), "sub": "alice", "aud": g.Origin, "client_id": "editor", "groups": groups,
		"iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix(),
	})
	if err = c.apply(ctx, companyDocuments(g.Origin, idp.Issuer(), accounts.Issuer(), upstream.URL, groups)); err == nil {
		err = c.connectAccount(ctx)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up the company: %w", err), c.Close())
	}
	return c, nil
}

// Close stops the gateway and the authorization servers.
func (c *Company) Close() error {
	for _, s := range c.servers {
		s.Close()
	}
	return c.Gateway.Close()
}

func companyGroups(sizes staff.Sizes) (groups []string) {
	if sizes == staff.Company {
		return staff.Person("alice").GroupsClaim(sizes)
	}
	for i := range 20 {
		groups = append(groups, fmt.Sprint("group", i))
	}
	return groups
}

func companyDocuments(origin, idp, accounts, upstream string, groups []string) string {
	var text documents
	text.add("Cluster", "default", "publicURL: %q", origin)
	text.add("IdentityProvider", "corp", "issuer: %q, %s, claims: {groups: groups}", idp, oauthClient())
	text.add("Upstream", "u0", "url: %q, credential: {grant: authorization_code, issuer: %q, %s}", upstream, accounts, oauthClient())
	for i := 1; i < companyUpstreams; i++ {
		text.add("Upstream", fmt.Sprint("u", i), "url: %q", upstream)
	}
	for i := range companyRules {
		tools := [...]string{"[u%d/echo, u%[1]d/tool0]", "[u%d/tool1, u%[1]d/tool2]"}[i/companyUpstreams]
		text.add("Policy", fmt.Sprint("rule", i), `allow: [{groups: ["corp#%s"], tools: %s, arguments: {text: {like: "y*"}}}]`,
			groups[i%len(groups)], fmt.Sprintf(tools, i%companyUpstreams))
	}
	return text.String()
}

func (c *Company) connectAccount(ctx context.Context) error {
	network := c.transport()
	defer network.CloseIdleConnections()
	return NewBrowser(c.Origin, "alice", network).Connect(ctx, "u0")
}
