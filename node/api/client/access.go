package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"github.com/sallyport-gateway/sallyport/node/api/permissions"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

// AccessQuery names an agent or a user, an upstream, or both.
type AccessQuery struct{ Agent, User, Upstream string }

// Access reads what an agent or user may use, or who may use an upstream.
func (c *Client) Access(ctx context.Context, q AccessQuery, p Page) (permissions.AccessReport, error) {
	query := queryOf(map[string]string{
		"agent": q.Agent, "user": q.User, "upstream": q.Upstream, "limit": strconv.Itoa(p.Limit), "after": p.After,
	})
	return get[permissions.AccessReport](ctx, c, wire.PathAccess, query)
}

// AccessMatrix reads a page of the access matrix. query holds the operation's parameters.
func (c *Client) AccessMatrix(ctx context.Context, query url.Values) (permissions.AccessMatrix, error) {
	return get[permissions.AccessMatrix](ctx, c, wire.PathMatrix, query)
}

// Withdraw takes a permit back, or previews that.
func (c *Client) Withdraw(ctx context.Context, w wire.WithdrawalRequest, dryRun bool) (wire.WithdrawalAnswer, error) {
	body, err := json.Marshal(w)
	if err != nil {
		return wire.WithdrawalAnswer{}, err
	}
	query := modeQuery(wire.ChangeMode{DryRun: dryRun})
	return fetch[wire.WithdrawalAnswer](ctx, c, request{method: http.MethodPost, path: wire.PathWithdrawal, query: query, body: body})
}

// AccessRules reads the permits and forbids that concern an upstream.
func (c *Client) AccessRules(ctx context.Context, upstream string) (permissions.AccessRules, error) {
	return get[permissions.AccessRules](ctx, c, wire.PathAccessRules, url.Values{"upstream": {upstream}})
}

// RuleUser finds the user whom a rule should name, by id, verified email address or provisioned login.
func (c *Client) RuleUser(ctx context.Context, name string) (wire.RuleUser, error) {
	return get[wire.RuleUser](ctx, c, wire.PathAccessUser, url.Values{"name": {name}})
}
