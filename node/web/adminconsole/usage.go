package adminconsole

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

// usageRow holds figures with the filters and the times that select their audit records.
type usageRow struct {
	wire.UsageGroup
	Since, Until time.Time
	// IsPartial is set if calls may be missing, so that a zero means "unknown".
	IsPartial bool
}

// Records returns the address of the audit records behind a figure: calls, denied, failed or asked. It returns "" for a group,
// because records do not have their users' groups.
func (r usageRow) Records(figure string) string {
	if r.Group != "" && r.User == "" {
		return ""
	}
	const minute = "2006-01-02 15:04"
	pairs := []string{"agent", r.Agent, "upstream", r.Upstream, "item", r.Tool, "user", r.User, "since", r.Since.UTC().Format(minute)}
	if !r.Until.IsZero() {
		pairs = append(pairs, "until", r.Until.UTC().Format(minute))
	}
	switch figure {
	case "calls":
		pairs = append(pairs, "only", "calls")
	case "denied":
		pairs = append(pairs, "only", "calls", "decision", figure)
	case "failed":
		pairs = append(pairs, "only", "failures")
	default:
		pairs = append(pairs, "kind", "use", "decision", figure)
	}
	return link("audit", pairs...)
}

// linkedFigure is a count with the address of its audit records, if they have one.
type linkedFigure struct {
	Count     uint64
	Link      string
	IsUnknown bool
}

// Figure pairs a count with its Records.
func (r usageRow) Figure(figure string, count uint64) linkedFigure {
	return linkedFigure{Count: count, Link: r.Records(figure), IsUnknown: count == 0 && r.IsPartial}
}

// usageView is the result of a usage query, for display.
type usageView struct {
	wire.Usage
	Query wire.UsageQuery
	// Refusal says why the caller may not see a table of people, and Problem why it could not be read.
	Refusal, Problem string
}

// IsOfPeople reports whether the figures come from the counts per user, which have no latency.
func (v usageView) IsOfPeople() bool {
	return v.Query.User != "" || v.Query.Group != "" || v.Query.By == "user" || v.Query.By == "group"
}

// row returns the row of a group for the whole period. The query's filters fill in the names that the group lacks.
func (v usageView) row(g wire.UsageGroup) usageRow {
	if v.Filter != nil { // a team's link must name its server, which the reader may have typed as a part of the tool
		v.Query.Upstream, v.Query.Tool = v.Filter.Upstream, v.Filter.Tool
	}
	g.Agent = cmp.Or(g.Agent, v.Query.Agent)
	g.Upstream = cmp.Or(g.Upstream, v.Query.Upstream)
	g.Tool = cmp.Or(g.Tool, v.Query.Tool)
	g.User = cmp.Or(g.User, v.Query.User)
	g.Group = cmp.Or(g.Group, v.Query.Group)
	return usageRow{UsageGroup: g, Since: v.Since, IsPartial: !v.IsExact()}
}

// Whole returns the row of the totals.
func (v usageView) Whole() usageRow { return v.sumRow(v.Total) }

// sumRow returns a row for figures of all groups together. Without a filter, those include the calls whose names found no room.
func (v usageView) sumRow(f wire.UsageFigures) usageRow {
	if !v.IsOfPeople() && v.Query.Agent+v.Query.Upstream+v.Query.Tool == "" {
		v.Incomplete = false
	}
	return v.row(wire.UsageGroup{UsageFigures: f})
}

// Rows returns a row for each group.
func (v usageView) Rows() (rows []usageRow) {
	for _, g := range v.Groups {
		rows = append(rows, v.row(g))
	}
	return rows
}

// GapsBeyond returns the reasons for missing calls that the page has not already given for another view.
func (v usageView) GapsBeyond(shown usageView) wire.Usage {
	gaps := wire.Usage{Missing: maps.Clone(v.Missing), Incomplete: v.Incomplete && !shown.Incomplete}
	maps.DeleteFunc(gaps.Missing, func(node, why string) bool { return shown.Missing[node] == why })
	if v.GroupsUnknown != shown.GroupsUnknown {
		gaps.GroupsUnknown = v.GroupsUnknown
	}
	if !v.CountedSince.Equal(shown.CountedSince) {
		gaps.CountedSince = v.CountedSince
	}
	return gaps
}

// OfUpstream returns the row of an upstream, if the query groups by upstream.
func (v usageView) OfUpstream(name string) usageRow {
	if i := slices.IndexFunc(v.Groups, func(g wire.UsageGroup) bool { return g.Upstream == name }); i >= 0 {
		return v.row(v.Groups[i])
	}
	return v.row(wire.UsageGroup{Upstream: name})
}

// Intervals returns a row for each interval, the oldest first.
func (v usageView) Intervals() (rows []usageRow) {
	step := time.Duration(v.Step)
	for i, f := range v.Series {
		r := v.sumRow(f)
		r.Since = v.Since.Add(time.Duration(i) * step)
		r.Until = r.Since.Add(step)
		rows = append(rows, r)
	}
	return rows
}

// nodesByReason inverts a map from nodes to the reason that their data is missing, so that a page gives each reason once.
func nodesByReason(missing map[string]string) map[string]string {
	nodes := map[string]string{}
	for _, node := range slices.Sorted(maps.Keys(missing)) {
		nodes[missing[node]] = strings.TrimPrefix(nodes[missing[node]]+", "+node, ", ")
	}
	return nodes
}

const fewUsageRows, manyUsageRows = 10, 500

// usageQuery parses the filters that the pages of usage share.
func (q *request) usageQuery(defaultPeriod string) (wire.UsageQuery, error) {
	query := wire.UsageQuery{
		Period: cmp.Or(q.Value("period"), defaultPeriod), Agent: q.Value("agent"), Upstream: q.Value("upstream"), Tool: q.Value("tool"),
		User: q.Value("user"), Group: q.Value("group"), Limit: fewUsageRows,
	}
	if !slices.Contains(wire.UsagePeriods(), query.Period) {
		return query, invalid("%q is not a period. Choose one of %s.", query.Period, strings.Join(wire.UsagePeriods(), ", "))
	}
	return query, nil
}

// reportUnknownNames shows why a result is empty, if a filter names nothing known. Pages with a problem leave out their result.
func (q *request) reportUnknownNames(problems []string) {
	if len(problems) > 0 {
		q.Problem = describeUnknownNames(problems)
	}
}

func describeUnknownNames(problems []string) string {
	return "Check the filter: " + strings.Join(problems, ", and ") + "."
}

func usagePage(q *request) error {
	query, err := q.usageQuery("24h")
	if err != nil {
		return err
	}
	breakdowns := query.Breakdowns()
	if q.isLiveUpdate() { // a table of people makes every node go through all of its users
		breakdowns = slices.DeleteFunc(breakdowns, func(by string) bool { return by == "user" || by == "group" })
	}
	views, errs := make([]usageView, len(breakdowns)), make([]error, len(breakdowns))
	var asking task.WaitGroup
	for i, by := range breakdowns {
		v := &views[i]
		v.Query, v.Query.By = query, by
		if q.Value("more") == by {
			v.Query.Limit = manyUsageRows
		}
		v.Refusal = q.whyNotUsage(v.Query)
		if v.Refusal == "" {
			asking.Go(func() { v.Usage, errs[i] = q.api.Usage(q.ctx, v.Query) })
		}
	}
	asking.Wait()
	charted := slices.Index(breakdowns, "agent")
	if errs[charted] != nil {
		q.report(errs[charted])
	}
	q.reportUnknownNames(views[charted].UnknownNames)
	for i, err := range errs { // the page is of use without the other tables
		if err != nil {
			views[i].Problem = err.Error()
		}
	}
	return q.render("usage", "Usage", data{"Usage": views[charted], "Views": views})
}

// whyNotUsage returns the reason that the reader may not see a table of people, or "". Asking would leave a denial in the audit log.
func (q *request) whyNotUsage(query wire.UsageQuery) string {
	why := q.WhyNotAllRecords()
	mayReadCalls := q.Offered("audit", "agent", query.Agent, "upstream", query.Upstream) != ""
	needsSearch := (query.By == "user" && query.Tool != "") || (query.By == "tool" && query.User != "")
	if needsSearch && why != "" {
		return "seeing them by tool needs the role auditor"
	}
	if (query.By == "group" && why != "") || (query.By == "user" && !mayReadCalls) {
		return "seeing them " + why
	}
	return ""
}
