package client

import (
	"context"
	"net/http"
	"strconv"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

// Usage returns the cluster's totals of calls, denials, failures and latency.
func (c *Client) Usage(ctx context.Context, q wire.UsageQuery) (wire.Usage, error) {
	query := queryOf(map[string]string{
		"period": q.Period, "agent": q.Agent, "upstream": q.Upstream, "tool": q.Tool, "by": q.By, "limit": strconv.Itoa(q.Limit),
		"user": q.User, "group": q.Group,
	})
	if q.Unused {
		query.Set("unused", "true")
	}
	u, err := get[wire.Usage](ctx, c, wire.PathUsage, query)
	if err == nil && wasMisunderstood(q, u) {
		return wire.Usage{}, &wire.Error{
			Status: http.StatusNotImplemented, Detail: "the node's release cannot answer this question: ask an upgraded voter",
		}
	}
	return u, err
}

// wasMisunderstood reports whether an answer is empty only because a release up to 0.6.0 gave it. Those take every filter literally.
func wasMisunderstood(q wire.UsageQuery, u wire.Usage) bool {
	_, _, isQualified := toolname.Split(q.Tool)
	isLiteral := !toolname.IsPattern(q.Upstream+q.Tool) && (!isQualified || u.Total.Calls > 0)
	return u.Filter == nil && !isLiteral
}
