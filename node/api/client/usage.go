package client

import (
	"context"
	"strconv"

	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

// UsageQuery selects and groups calls. An empty filter matches all.
type UsageQuery struct {
	Period                string // one of wire.UsagePeriods; empty for a day
	Agent, Upstream, Tool string
	User, Group           string
	By                    string // one of Breakdowns, or several with commas
	Limit                 int    // the maximum number of groups; 0 for all
}

// Breakdowns returns the values of By that go with the query's filters. Users' calls are not counted by tool.
func (q UsageQuery) Breakdowns() []string {
	switch {
	case q.Tool != "":
		return []string{"agent", "upstream", "tool"}
	case q.User != "" || q.Group != "":
		return []string{"user", "agent", "upstream"}
	}
	return []string{"user", "group", "agent", "upstream", "tool"}
}

// Usage returns the cluster's totals of calls, denials, failures and latency.
func (c *Client) Usage(ctx context.Context, q UsageQuery) (wire.Usage, error) {
	return get[wire.Usage](ctx, c, wire.PathUsage, queryOf(map[string]string{
		"period": q.Period, "agent": q.Agent, "upstream": q.Upstream, "tool": q.Tool, "by": q.By, "limit": strconv.Itoa(q.Limit),
		"user": q.User, "group": q.Group,
	}))
}
