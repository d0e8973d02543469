package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"github.com/sallyport-gateway/sallyport/node/api"
	"github.com/sallyport-gateway/sallyport/node/api/permissions"
)

// AccessQuery names an agent or a user, an upstream, or both.
type AccessQuery struct{ Agent, User, Upstream string }

// Access reads what an agent or user may use, or who may use an upstream.
func (c *Client) Access(ctx context.Context, q AccessQuery, p Page) (permissions.AccessReport, error) {
	query := queryOf(map[string]string{
		"agent": q.Agent, "user": q.User, "upstream": q.Upstream, "limit": strconv.Itoa(p.Limit), "after": p.After,
	})
	return get[permissions.AccessReport](ctx, c, api.PathAccess, query)
}

// AccessMatrix reads a page of the access matrix. query holds the operation's parameters.
func (c *Client) AccessMatrix(ctx context.Context, query url.Values) (permissions.AccessMatrix, error) {
	return get[permissions.AccessMatrix](ctx, c, api.PathMatrix, query)
}

// Withdraw takes a permit back, or previews that.
func (c *Client) Withdraw(ctx context.Context, w api.WithdrawalRequest, dryRun bool) (api.WithdrawalAnswer, error) {
	body, err := json.Marshal(w)
	if err != nil {
		return api.WithdrawalAnswer{}, err
	}
	query := modeQuery(api.ChangeMode{DryRun: dryRun})
	return fetch[api.WithdrawalAnswer](ctx, c, request{method: http.MethodPost, path: api.PathWithdrawal, query: query, body: body})
}

// AccessRules reads the permits and forbids that concern an upstream.
func (c *Client) AccessRules(ctx context.Context, upstream string) (permissions.AccessRules, error) {
	return get[permissions.AccessRules](ctx, c, api.PathAccessRules, url.Values{"upstream": {upstream}})
}

// RuleUser finds the user whom a rule should name, by id, verified email address or provisioned login.
func (c *Client) RuleUser(ctx context.Context, name string) (api.RuleUser, error) {
	return get[api.RuleUser](ctx, c, api.PathAccessUser, url.Values{"name": {name}})
}
