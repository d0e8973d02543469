package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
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

// GiveAccess gives access, or previews that.
func (c *Client) GiveAccess(ctx context.Context, g wire.GrantRequest, dryRun bool) (wire.AccessAnswer, error) {
	answer, err := changeAccess(ctx, c, wire.PathGrant, g, dryRun)
	if IsNotFound(err) {
		err = errOlderLeader()
	}
	return answer, err
}

// RemoveAccess removes the access of one holder and nobody else's, or previews that.
func (c *Client) RemoveAccess(ctx context.Context, w wire.WithdrawalRequest, dryRun bool) (wire.AccessAnswer, error) {
	w.Method = permissions.MethodOnly
	answer, err := changeAccess(ctx, c, wire.PathWithdrawal, w, dryRun)
	isAboutMethod := func(d Detail) bool { return d.Location == "body.method" }
	if refused, ok := errors.AsType[*Error](err); ok && slices.ContainsFunc(refused.Details, isAboutMethod) {
		err = errOlderLeader()
	}
	return answer, err
}

func changeAccess[R wire.GrantRequest | wire.WithdrawalRequest](
	ctx context.Context, c *Client, path string, r R, dryRun bool,
) (wire.AccessAnswer, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return wire.AccessAnswer{}, err
	}
	query := modeQuery(wire.ChangeMode{DryRun: dryRun})
	return fetch[wire.AccessAnswer](ctx, c, request{method: http.MethodPost, path: path, query: query, body: body})
}

func errOlderLeader() error {
	return &Error{Status: http.StatusNotImplemented, Detail: "nothing was changed, because this node or the leader runs 0.5.0 or older: " +
		"finish the upgrade, or edit the policies and apply them"}
}

// AccessRules reads the permits and forbids that concern an upstream.
func (c *Client) AccessRules(ctx context.Context, upstream string) (permissions.AccessRules, error) {
	return get[permissions.AccessRules](ctx, c, wire.PathAccessRules, url.Values{"upstream": {upstream}})
}

// RuleUser finds the user whom a rule should name, by id, verified email address or provisioned login.
func (c *Client) RuleUser(ctx context.Context, name string) (wire.RuleUser, error) {
	return get[wire.RuleUser](ctx, c, wire.PathAccessUser, url.Values{"name": {name}})
}
