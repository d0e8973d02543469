package client

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
)

// AccessQuery names an agent or a user, an upstream, or both.
type AccessQuery struct{ Agent, User, Upstream string }

// Access reads what an agent or user may use, or who may use an upstream.
func (c *Client) Access(ctx context.Context, q AccessQuery, p Page) (wire.AccessReport, error) {
	query := queryOf(map[string]string{
		"agent": q.Agent, "user": q.User, "upstream": q.Upstream, "limit": strconv.Itoa(p.Limit), "after": p.After,
	})
	return get[wire.AccessReport](ctx, c, wire.PathAccess, query)
}

// AccessMatrix reads a page of the access matrix. query holds the operation's parameters.
func (c *Client) AccessMatrix(ctx context.Context, query url.Values) (wire.AccessMatrix, error) {
	m, err := get[wire.AccessMatrix](ctx, c, wire.PathMatrix, query)
	if isRefusedAt(err, "query.sparse") { // 0.8.0 has only the full matrix, whose cells do not name their upstreams
		query = maps.Clone(query)
		query.Del("sparse")
		m, err = get[wire.AccessMatrix](ctx, c, wire.PathMatrix, query)
	}
	if query.Get("of") == "groups" && isRefusedAt(err, "query.of") {
		err = &wire.Error{Status: http.StatusNotImplemented, Detail: "this node or its voter runs 0.7.0 or older, and has no matrix of groups: " +
			"ask an upgraded voter"}
	}
	return m, err
}

// GiveAccess gives access, or previews that.
func (c *Client) GiveAccess(ctx context.Context, g wire.GrantRequest, dryRun bool) (wire.AccessAnswer, error) {
	answer, err := changeAccess(ctx, c, wire.PathGrant, g, dryRun)
	if IsNotFound(err) {
		err = errOlderLeader("0.5.0")
	} else if isFieldRefused(err, "readOnly") {
		err = errOlderLeader("0.6.0")
	}
	return answer, err
}

// RemoveAccess removes the access of one holder and nobody else's, or previews that.
func (c *Client) RemoveAccess(ctx context.Context, w wire.WithdrawalRequest, dryRun bool) (wire.AccessAnswer, error) {
	w.Method = wire.MethodOnly
	answer, err := changeAccess(ctx, c, wire.PathWithdrawal, w, dryRun)
	if isFieldRefused(err, "method") {
		err = errOlderLeader("0.5.0")
	} else if isFieldRefused(err, "exception") {
		err = errOlderLeader("0.6.0")
	}
	return answer, err
}

// SwitchTool switches a tool off for all callers or on again, or previews that.
func (c *Client) SwitchTool(ctx context.Context, s wire.SwitchRequest, dryRun bool) (wire.AccessAnswer, error) {
	answer, err := changeAccess(ctx, c, wire.PathSwitch, s, dryRun)
	if IsNotFound(err) {
		err = errOlderLeader("0.6.0")
	}
	return answer, err
}

// ResolveUntil turns a duration into the end of a rule: whole days into a last day in UTC, and others into a time. It returns any other
// text unchanged. Call it once, before the preview, so that the change which is confirmed has the same end.
func ResolveUntil(text string, now time.Time) string {
	d, err := timetext.Duration(text)
	switch {
	case err != nil || d <= 0:
		return text
	case strings.HasSuffix(text, "d"):
		return now.Add(d).UTC().Format(time.DateOnly)
	}
	return now.Add(d).UTC().Format(time.RFC3339)
}

func isFieldRefused(err error, field string) bool { return isRefusedAt(err, "body."+field) }

func isRefusedAt(err error, location string) bool {
	refused, ok := errors.AsType[*wire.Error](err)
	return ok && slices.ContainsFunc(refused.Details, func(d wire.Detail) bool { return d.Location == location })
}

func changeAccess[R wire.GrantRequest | wire.WithdrawalRequest | wire.SwitchRequest](
	ctx context.Context, c *Client, path string, r R, dryRun bool,
) (wire.AccessAnswer, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return wire.AccessAnswer{}, err
	}
	query := modeQuery(wire.ChangeMode{DryRun: dryRun})
	return fetch[wire.AccessAnswer](ctx, c, request{method: http.MethodPost, path: path, query: query, body: body})
}

func errOlderLeader(release string) error {
	return &wire.Error{Status: http.StatusNotImplemented, Detail: "nothing was changed, because this node or the leader runs " + release +
		" or older: finish the upgrade, or edit the policies and apply them"}
}

// AccessRules reads the permits and forbids that concern an upstream.
func (c *Client) AccessRules(ctx context.Context, upstream string) (wire.AccessRules, error) {
	return get[wire.AccessRules](ctx, c, wire.PathAccessRules, url.Values{"upstream": {upstream}})
}

// RuleUser finds the user whom a rule should name, by id, verified email address or provisioned login.
func (c *Client) RuleUser(ctx context.Context, name string) (wire.RuleUser, error) {
	return get[wire.RuleUser](ctx, c, wire.PathAccessUser, url.Values{"name": {name}})
}

// Entitlements reads a page of who may use which tools until when. after is the Next value of the previous page.
func (c *Client) Entitlements(ctx context.Context, after string) (wire.EntitlementList, error) {
	list, err := get[wire.EntitlementList](ctx, c, wire.PathEntitlements, queryOf(map[string]string{"after": after}))
	if IsNotFound(err) {
		err = &wire.Error{
			Status: http.StatusNotImplemented,
			Detail: "this node runs 0.6.0 or older, and cannot export access: ask an upgraded node",
		}
	}
	return list, err
}

// Overrides reads the limits and end dates of some policies that wider permits defeat. A node of 0.8.0 reports none.
func (c *Client) Overrides(ctx context.Context, policies ...string) ([]wire.Override, error) {
	list, err := get[wire.Overrides](ctx, c, wire.PathOverrides, url.Values{"policy": policies})
	if IsNotFound(err) {
		return nil, nil
	}
	return list.Items, err
}
