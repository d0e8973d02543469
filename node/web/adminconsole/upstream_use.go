package adminconsole

import (
	"cmp"
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

// recentUse holds the calls of each upstream in each period of the usage totals.
type recentUse struct{ Hour, Day, Week, Month usageView }

// readRecentUse asks for all periods together, so that an unreachable node delays the page only once.
func (q *request) readRecentUse() (use recentUse, err error) {
	ctx, cancel := context.WithTimeout(q.ctx, 3*time.Second)
	defer cancel()
	views := []*usageView{&use.Hour, &use.Day, &use.Week, &use.Month}
	errs := make([]error, len(views))
	var asking task.WaitGroup
	for i, period := range []string{"1h", "24h", "7d", "30d"} {
		v := views[i]
		v.Query = wire.UsageQuery{Period: period, By: "upstream"}
		asking.Go(func() { v.Usage, errs[i] = q.api.Usage(ctx, v.Query) })
	}
	asking.Wait()
	return use, cmp.Or(errs...)
}

// LastUse names the shortest period in which the upstream has had an allowed call. The totals do not keep the time of that call.
func (u recentUse) LastUse(upstream string, added time.Time) string {
	switch {
	case u.Hour.OfUpstream(upstream).Allowed > 0:
		return "in the last hour"
	case u.Day.OfUpstream(upstream).Allowed > 0:
		return "in the last day"
	case u.Week.OfUpstream(upstream).Allowed > 0:
		return "in the last 7 days"
	case u.Month.OfUpstream(upstream).Allowed > 0:
		return "in the last 30 days"
	case !u.Month.IsExact():
		return "unknown"
	case added.After(u.Month.Since):
		return "not yet"
	}
	return "not in 30 days"
}

// toolCount counts the tools that an upstream has listed.
type toolCount struct{ All, Changed, Off int }

// CountTools counts the known tools of an upstream.
func (q *request) CountTools(upstream string) (toolCount, error) {
	tools, err := q.api.ToolPage(q.ctx, client.ToolQuery{Upstream: upstream}, client.Page{})
	count := toolCount{All: len(tools.Items)}
	for _, t := range tools.Items {
		if !t.Approved {
			count.Changed++
		}
		if t.Off {
			count.Off++
		}
	}
	return count, err
}
