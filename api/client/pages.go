package client

import (
	"context"
	"maps"
	"strconv"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// Page selects one page of a list.
type Page struct {
	// Limit is the maximum number of items, or 0 for all.
	Limit int
	// After is the Next value of the previous page.
	After string
	// Search is a substring of the name. Only resources, users, groups and tools can be searched.
	Search string
}

func page[T any](ctx context.Context, c *Client, path string, p Page, filter map[string]string) (wire.List[T], error) {
	query := queryOf(map[string]string{"after": p.After, "search": p.Search})
	if p.Limit > 0 {
		query.Set("limit", strconv.Itoa(p.Limit))
	}
	maps.Copy(query, queryOf(filter))
	return get[wire.List[T]](ctx, c, path, query)
}

// ResourcePage reads a page of the resources of kind k. D is the kind's document type, or manifest.Envelope for metadata only.
func ResourcePage[D any](ctx context.Context, c *Client, k manifest.Kind, p Page) (wire.List[D], error) {
	return page[D](ctx, c, "/v1/"+k.Plural(), p, nil)
}

// TokenPage reads a page of gateway tokens.
func (c *Client) TokenPage(ctx context.Context, q TokenQuery, p Page) (wire.List[wire.Token], error) {
	return page[wire.Token](ctx, c, "/v1/tokens", p, map[string]string{"agent": q.Agent, "user": q.User})
}

// AdminTokenPage reads a page of admin tokens.
func (c *Client) AdminTokenPage(ctx context.Context, p Page) (wire.List[wire.AdminToken], error) {
	return page[wire.AdminToken](ctx, c, "/v1/admin-tokens", p, nil)
}

// UserPage reads a page of users.
func (c *Client) UserPage(ctx context.Context, p Page) (wire.List[wire.User], error) {
	return page[wire.User](ctx, c, "/v1/users", p, nil)
}

// UsersByName reads a page of users, who are sorted by name. The node reads all users for each page.
func (c *Client) UsersByName(ctx context.Context, p Page) (wire.List[wire.User], error) {
	return page[wire.User](ctx, c, "/v1/users", p, map[string]string{"sort": "name"})
}

// CredentialPage reads a page of credentials. needs, if set, keeps only those that need action by "user", "operator" or "anybody".
func (c *Client) CredentialPage(ctx context.Context, q CredentialQuery, needs string, p Page) (wire.List[wire.Credential], error) {
	return page[wire.Credential](ctx, c, "/v1/credentials", p, map[string]string{"upstream": q.Upstream, "user": q.User, "needs": needs})
}

// ToolQuery filters tools. Schemas adds their input schemas to the result.
type ToolQuery struct {
	Upstream         string
	Changed, Schemas bool
}

// ToolPage reads a page of tools.
func (c *Client) ToolPage(ctx context.Context, q ToolQuery, p Page) (wire.List[wire.Tool], error) {
	return page[wire.Tool](ctx, c, "/v1/tools", p, q.parameters())
}

func (q ToolQuery) parameters() map[string]string {
	return map[string]string{"upstream": q.Upstream, "changed": strconv.FormatBool(q.Changed), "schemas": strconv.FormatBool(q.Schemas)}
}

// ReachPage reads a page of agents or users with the upstreams that each may use. of is "agents" or "users".
func (c *Client) ReachPage(ctx context.Context, of string, p Page) (wire.List[wire.Reach], error) {
	return page[wire.Reach](ctx, c, "/v1/reach", p, map[string]string{"of": of})
}
