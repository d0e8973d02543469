package client

import (
	"context"
	"net/url"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func groupPath(id string) string { return "/v1/groups/" + url.PathEscape(id) }

// Groups lists all groups by name.
func (c *Client) Groups(ctx context.Context) ([]*wire.Group, error) {
	return listAllPages[wire.Group](ctx, c, "/v1/groups", nil)
}

// GroupPage reads a page of groups, which are sorted by name.
func (c *Client) GroupPage(ctx context.Context, p Page) (wire.List[wire.Group], error) {
	return page[wire.Group](ctx, c, "/v1/groups", p, nil)
}

// Group returns the group with an id (IDP#NAME), or with a name that only one identity provider has.
func (c *Client) Group(ctx context.Context, id string) (wire.Group, error) {
	return get[wire.Group](ctx, c, groupPath(id), nil)
}

// GroupMembers lists all users in a group by name.
func (c *Client) GroupMembers(ctx context.Context, id string) ([]*wire.User, error) {
	return listAllPages[wire.User](ctx, c, groupPath(id)+"/members", nil)
}

// GroupMemberPage reads a page of the users in a group, who are sorted by name.
func (c *Client) GroupMemberPage(ctx context.Context, id string, p Page) (wire.List[wire.User], error) {
	return page[wire.User](ctx, c, groupPath(id)+"/members", p, nil)
}
